// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/format"
)

const day = 24 * time.Hour

// stamp is a time of a file. Unlike a time.Time it holds all that a file can have.
type stamp struct{ sec, nsec int64 }

func stampOf(t time.Time) stamp { return stamp{t.Unix(), int64(t.Nanosecond())} }

func (t stamp) compare(u stamp) int {
	return cmp.Or(cmp.Compare(t.sec, u.sec), cmp.Compare(t.nsec, u.nsec))
}

// timeOf returns the time of a file that one of the letters a, B, c and m stands for.
func (s *subject) timeOf(letter byte) stamp {
	var t format.Timespec
	switch letter {
	case 'a':
		t = s.Atime
	case 'B':
		t = s.Crtime
	case 'c':
		t = s.Ctime
	default:
		t = s.Mtime
	}
	return stamp{int64(t.Sec), int64(t.Nsec)}
}

// timeTest returns the maker of a word that compares times, or nil.
func (p *parser) timeTest(word string) maker {
	switch word {
	case "-atime", "-ctime", "-mtime":
		return func(arg string) (test, error) { return p.age(word[1], day, arg) }
	case "-amin", "-cmin", "-mmin":
		return func(arg string) (test, error) { return p.age(word[1], time.Minute, arg) }
	case "-newer":
		word = "-newermm"
	case "-anewer", "-cnewer":
		word = "-newer" + word[1:2] + "m"
	}
	xy, ok := strings.CutPrefix(word, "-newer")
	if !ok || len(xy) != 2 || !strings.Contains("aBcm", xy[:1]) || !strings.Contains("aBcmt", xy[1:]) {
		return nil
	}
	return func(arg string) (test, error) {
		limit, err := p.reference(xy[1], arg)
		return func(s *subject) bool { return s.timeOf(xy[0]).compare(limit) > 0 }, err
	}
}

// age rounds as GNU find does: days down, and minutes up.
func (p *parser) age(letter byte, unit time.Duration, arg string) (test, error) {
	sign, digits := cutSign(arg)
	n, err := strconv.ParseFloat(digits, 64)
	if err != nil || !(n >= 0 && n < 1e12) {
		return nil, errNumber
	}
	from := p.today
	switch {
	case unit == day && sign < 0:
		from = from.Add(-time.Second)
	case unit == day:
		from = from.Add(-day)
	}
	whole, fraction := math.Modf(n * unit.Seconds())
	from = time.Unix(from.Unix()-int64(whole), int64(from.Nanosecond())-int64(fraction*1e9))
	first, last := stampOf(from), stampOf(from.Add(unit))
	return func(s *subject) bool {
		t := s.timeOf(letter)
		if sign == 0 {
			return t.compare(first) > 0 && t.compare(last) <= 0
		}
		return first.compare(t) == sign
	}, nil
}

// reference returns a time of a file, or with the letter t the time that arg spells.
func (p *parser) reference(letter byte, arg string) (stamp, error) {
	if letter == 't' {
		t, err := parseDate(arg, p.o.Now)
		return stampOf(t), err
	}
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, arg, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st)
	if err == nil && letter == 'B' && st.Mask&unix.STATX_BTIME == 0 {
		err = errors.New("the kernel does not tell when the file was created")
	}
	t := map[byte]unix.StatxTimestamp{'a': st.Atime, 'B': st.Btime, 'c': st.Ctime, 'm': st.Mtime}[letter]
	return stamp{t.Sec, int64(t.Nsec)}, err
}

// parseDate reads the common forms of the dates of date(1).
func parseDate(arg string, now time.Time) (time.Time, error) {
	if back, ok := map[string]int{"now": 0, "today": 0, "yesterday": 1}[arg]; ok {
		return now.AddDate(0, 0, -back), nil
	}
	if span, ok := strings.CutSuffix(arg, " ago"); ok {
		if t, ok := ago(span, now); ok {
			return t, nil
		}
	}
	if seconds, ok := strings.CutPrefix(arg, "@"); ok {
		if d, err := time.ParseDuration(seconds + "s"); err == nil && strings.Trim(seconds, "-.0123456789") == "" {
			return time.Unix(0, 0).Add(d), nil
		}
	}
	if t, err := new(text.DateParser).Parse(arg, now.Location()); err == nil || errors.Is(err, text.ErrTwoReadings) {
		return t, err
	}
	return now, errors.New("it must be a date such as 2026-01-31, '2026-01-31 14:30', @1769869800 or '3 days ago'")
}

// ago counts days and longer units by the calendar.
func ago(span string, now time.Time) (_ time.Time, ok bool) {
	number, unit, _ := strings.Cut(span, " ")
	step, isDate := map[string][3]int{
		"year": {1, 0, 0}, "month": {0, 1, 0}, "week": {0, 0, 7}, "day": {0, 0, 1},
	}[strings.TrimSuffix(unit, "s")]
	if n, err := strconv.ParseUint(number, 10, 20); err == nil && isDate {
		return now.AddDate(-int(n)*step[0], -int(n)*step[1], -int(n)*step[2]), true
	}
	d, err := text.ParseDuration(span)
	return now.Add(-d), err == nil
}
