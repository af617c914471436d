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

	"scoutfs/base/text"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// rate is read or write in [limits]: one rate, or a timetable in the form of rclone's --bwlimit,
// such as "08:00,10M 18:00,off" or "Mon-08:00,10M Sat-00:00,off".
type rate struct {
	changes     []rateChange // sorted; none if the rate is not set
	isTimetable bool
}

// rateChange is a rate that holds until the next change, also over the end of the week.
type rateChange struct {
	at    time.Duration // since the start of Sunday
	bytes int64         // a second; 0 for no limit
	// word is the rate as the file has it, in lower case.
	word string
}

// pause in a timetable pauses the destination.
const pause = "pause"

// fixedRate is a rate in bytes a second that cannot be a timetable.
type fixedRate Size

// UnmarshalText implements encoding.TextUnmarshaler. It leaves two readings to [findUnclear].
func (r *fixedRate) UnmarshalText(b []byte) (err error) {
	r.Bytes, err = text.ParseRate(string(b))
	if errors.Is(err, text.ErrTwoReadings) {
		return nil
	}
	return err
}

// entriesOf splits a timetable. A word without a time belongs to the entry before it, as in
// "08:00,10 MiB/s".
func entriesOf(timetable string) (entries []string) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(timetable, ";", " ")) {
		if len(entries) == 0 || strings.Contains(word, ":") {
			entries = append(entries, word)
		} else {
			entries[len(entries)-1] += " " + word
		}
	}
	return entries
}

var changeSyntax = regexp.MustCompile(`^(?:([A-Za-z]+)-)?([01]?\d|2[0-3]):([0-5]\d),([^,:]+)$`)

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *rate) UnmarshalText(b []byte) error {
	*r = rate{isTimetable: strings.Contains(string(b), ":")}
	if !r.isTimetable {
		c, err := newChange(string(b))
		r.changes = []rateChange{c}
		return err
	}
	for _, entry := range entriesOf(string(b)) {
		if err := r.add(entry); err != nil {
			return fmt.Errorf("%.40q in the timetable: %w", entry, err)
		}
	}
	slices.Reverse(r.changes) // of two entries for the same time, the later one stays
	slices.SortStableFunc(r.changes, func(x, y rateChange) int { return cmp.Compare(x.at, y.at) })
	r.changes = slices.CompactFunc(r.changes, func(x, y rateChange) bool { return x.at == y.at })
	// A command that ignores the pause gets the lowest rate of the timetable.
	lowest := int64(0)
	for _, c := range r.changes {
		if c.bytes != 0 && (lowest == 0 || c.bytes < lowest) {
			lowest = c.bytes
		}
	}
	for i, c := range r.changes {
		if c.isPause() {
			r.changes[i].bytes = lowest
		}
	}
	return nil
}

func newChange(value string) (c rateChange, err error) {
	var size fixedRate
	c.word = strings.ToLower(strings.TrimSpace(value))
	if !c.isPause() {
		err = size.UnmarshalText([]byte(value))
	}
	c.bytes = size.Bytes
	return c, err
}

func (c rateChange) isPause() bool { return c.word == pause }

func (r *rate) add(entry string) error {
	m := changeSyntax.FindStringSubmatch(entry)
	if m == nil {
		return errors.New("write a time and one rate, such as 08:00,10M or Sat-00:00,off")
	}
	c, err := newChange(m[4])
	if err != nil {
		return err
	}
	// rclone would take a bare number for KiB, and the other settings take it for bytes.
	if c.bytes != 0 && strings.Trim(c.word, "0123456789.") == "" {
		return errors.New("give the rate a unit, such as K or M")
	}
	hours, _ := strconv.Atoi(m[2])
	minutes, _ := strconv.Atoi(m[3])
	clock := time.Duration(hours)*time.Hour + time.Duration(minutes)*time.Minute
	before := len(r.changes)
	for d := time.Sunday; d <= time.Saturday; d++ {
		if name := m[1]; name == "" || strings.EqualFold(name, d.String()) || strings.EqualFold(name, d.String()[:3]) {
			c.at = time.Duration(d)*day + clock
			r.changes = append(r.changes, c)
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
	return r.changes[r.indexAt(t)].bytes
}

// indexAt returns the index of the change that holds at a time. There must be a change.
func (r rate) indexAt(t time.Time) int {
	now := time.Duration(t.Weekday())*day + time.Duration(t.Hour())*time.Hour + time.Duration(t.Minute())*time.Minute
	next := slices.IndexFunc(r.changes, func(c rateChange) bool { return c.at > now })
	return (max(next, 0) + len(r.changes) - 1) % len(r.changes)
}

func (r rate) hasPause() bool { return slices.ContainsFunc(r.changes, rateChange.isPause) }

func (r rate) isAlwaysPaused() bool {
	return !slices.ContainsFunc(r.changes, func(c rateChange) bool { return !c.isPause() })
}

// PausedUntil returns the end of the pause that the timetable of a destination has at t, by the
// clock of t's zone. It returns the zero time if there is no such pause.
func (p *Policy) PausedUntil(destination string, t time.Time) time.Time {
	r := p.rates[destination].Write
	if !r.hasPause() || !r.changes[r.indexAt(t)].isPause() {
		return time.Time{}
	}
	i := r.indexAt(t)
	for r.changes[i].isPause() { // validate has found another entry
		i = (i + 1) % len(r.changes)
	}
	minutes := int(r.changes[i].at / time.Minute)
	if minutes <= (int(t.Weekday())*24+t.Hour())*60+t.Minute() {
		minutes += int(week / time.Minute)
	}
	return time.Date(t.Year(), t.Month(), t.Day()-int(t.Weekday()), 0, minutes, 0, 0, t.Location())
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
		if c.bytes == 0 {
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
func (r rate) hasZero() bool {
	return slices.ContainsFunc(r.changes, func(c rateChange) bool {
		return c.bytes == 0 && strings.Contains(c.word, "0")
	})
}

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
				f.warn(`limits.%s.%s: a rate of 0 means no limit, and stops nothing: write "off", or stop the copies `+
					`with "08:00,pause 18:00,off" or 'scoutfs archive pause'`, name, []string{"read", "write"}[i])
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
