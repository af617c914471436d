// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// rate is read or write in [limits]: a size, or a timetable in the form of rclone's --bwlimit, such
// as "08:00,10M 18:00,off" or "Mon-08:00,10M Sat-00:00,off".
type rate struct {
	changes     []rateChange // sorted; none if the rate is not set
	isTimetable bool
}

// rateChange is a rate that holds until the next change, also over the end of the week.
type rateChange struct {
	at    time.Duration // since the start of Sunday
	bytes int64         // a second; 0 for no limit
}

var changeSyntax = regexp.MustCompile(`^(?:([A-Za-z]+)-)?([01]?\d|2[0-3]):([0-5]\d),([^,:]+)$`)

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *rate) UnmarshalText(b []byte) error {
	*r = rate{isTimetable: strings.Contains(string(b), ":")}
	if !r.isTimetable {
		var size Size
		err := size.UnmarshalText(b)
		r.changes = []rateChange{{0, size.Bytes}}
		return err
	}
	for entry := range strings.FieldsSeq(strings.ReplaceAll(string(b), ";", " ")) {
		if err := r.add(entry); err != nil {
			return fmt.Errorf("%.40q in the timetable: %w", entry, err)
		}
	}
	slices.SortStableFunc(r.changes, func(x, y rateChange) int { return cmp.Compare(x.at, y.at) })
	return nil
}

func (r *rate) add(entry string) error {
	m := changeSyntax.FindStringSubmatch(entry)
	if m == nil {
		return errors.New("write a time and one rate, such as 08:00,10M or Sat-00:00,off")
	}
	var size Size
	if value := m[4]; !strings.EqualFold(value, "off") {
		if err := size.UnmarshalText([]byte(value)); err != nil {
			return err
		}
		// rclone would take a bare number for KiB, and the other settings take it for bytes.
		if size.Bytes != 0 && strings.Trim(value, "0123456789.") == "" {
			return errors.New("give the rate a unit, such as K or M")
		}
	}
	hours, _ := strconv.Atoi(m[2])
	minutes, _ := strconv.Atoi(m[3])
	clock := time.Duration(hours)*time.Hour + time.Duration(minutes)*time.Minute
	before := len(r.changes)
	for d := time.Sunday; d <= time.Saturday; d++ {
		if name := m[1]; name == "" || strings.EqualFold(name, d.String()) || strings.EqualFold(name, d.String()[:3]) {
			r.changes = append(r.changes, rateChange{time.Duration(d)*day + clock, size.Bytes})
		}
	}
	if len(r.changes) == before {
		return errors.New("the day must be one of Mon, Tue, Wed, Thu, Fri, Sat and Sun")
	}
	return nil
}

// at returns the rate at a time, by the clock of that time's zone.
func (r rate) at(t time.Time) int64 {
	if len(r.changes) == 0 {
		return 0
	}
	now := time.Duration(t.Weekday())*day + time.Duration(t.Hour())*time.Hour + time.Duration(t.Minute())*time.Minute
	bytes := r.changes[len(r.changes)-1].bytes
	for _, c := range r.changes {
		if c.at <= now {
			bytes = c.bytes
		}
	}
	return bytes
}

// mean returns the average over a week, or 0 if some hours have no limit.
func (r rate) mean() Size {
	if !r.isTimetable {
		return Size{r.at(time.Time{})}
	}
	sum := 0.0
	for i, c := range r.changes {
		end := r.changes[0].at + week
		if i+1 < len(r.changes) {
			end = r.changes[i+1].at
		}
		if c.bytes == 0 && end > c.at {
			return Size{}
		}
		sum += float64(c.bytes) * float64(end-c.at) / float64(week)
	}
	return Size{int64(min(sum, 1<<62))}
}

func (r rate) isTooLow() bool {
	return slices.ContainsFunc(r.changes, func(c rateChange) bool { return c.bytes != 0 && c.bytes < minRate })
}

// hasZero reports whether the file says "0", and not "off" or nothing.
func (r rate) hasZero() bool { return len(r.changes) == 1 && !r.isTimetable && r.changes[0].bytes == 0 }

// rates are the limits of one destination.
type rates struct{ Read, Write rate }

// RatesAt returns the limits of a destination at a time, in bytes a second. 0 is no limit.
func (p *Policy) RatesAt(destination string, t time.Time) (read, write int64) {
	r := p.rates[destination]
	return r.Read.at(t), r.Write.at(t)
}

// HasTimetable reports whether a rate of a destination depends on the time.
func (p *Policy) HasTimetable(destination string) bool {
	return p.rates[destination].Read.isTimetable || p.rates[destination].Write.isTimetable
}

func (f *findings) reviewRates(p *Policy) {
	for _, name := range p.Names() {
		for i, r := range []rate{p.rates[name].Read, p.rates[name].Write} {
			if r.hasZero() {
				f.warn(`limits.%s.%s = "0" means no limit, and stops nothing: leave the setting out, or stop `+
					`the copies with 'scoutfs archive pause'`, name, []string{"read", "write"}[i])
			}
		}
	}
}

// Essence returns the settings without the rates, in a form that does not depend on comments or on
// the order of keys. A restore loses nothing by getting another policy with the same essence.
func (p *Policy) Essence() string {
	var settings map[string]any
	if toml.Unmarshal([]byte(p.Text), &settings) != nil {
		return p.Text
	}
	dropRates(settings, "")
	essence, err := json.Marshal(settings)
	if err != nil {
		return p.Text
	}
	return string(essence)
}

var rateKey = regexp.MustCompile(`(?i)^\.(limits\.[^.]+\.(read|write|streams)|maintenance\.(verify|scrub)_rate)$`)

// dropRates also drops the tables that it leaves empty.
func dropRates(table map[string]any, path string) {
	maps.DeleteFunc(table, func(key string, value any) bool {
		if inner, isTable := value.(map[string]any); isTable {
			dropRates(inner, path+"."+key)
			return len(inner) == 0
		}
		return rateKey.MatchString(path + "." + key)
	})
}
