// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// fraction stands for the ten digits with which GNU find prints the fraction of a second.
const fraction = ".000000000\x00"

// layouts are the letters of strftime(3) in the locale C, and + of GNU find.
var layouts = map[byte]string{
	'a': "Mon", 'A': "Monday", 'b': "Jan", 'h': "Jan", 'B': "January", 'c': time.ANSIC, 'd': "02", 'e': "_2",
	'D': "01/02/06", 'x': "01/02/06", 'F': time.DateOnly, 'H': "15", 'I': "03", 'j': "002", 'm': "01", 'M': "04",
	'p': "PM", 'r': "03:04:05 PM", 'R': "15:04", 'y': "06", 'Y': "2006", 'z': "-0700", 'Z': "MST",
	'S': "05" + fraction, 'T': time.TimeOnly + fraction, 'X': time.TimeOnly + fraction,
	'+': "2006-01-02+15:04:05" + fraction,
}

// timeField returns the field of a directive such as t or TY, or nil.
func (c *Command) timeField(name string) field {
	if name == "" || !strings.Contains("actABCT", name[:1]) {
		return nil
	}
	letter := map[byte]byte{'a': 'a', 'A': 'a', 'B': 'B', 'c': 'c', 'C': 'c'}[name[0]]
	var layout string
	switch {
	case name[1:] == "s":
		return func(b []byte, s *subject) []byte { return strconv.AppendInt(b, s.timeOf(letter).sec, 10) }
	case name[1:] == "@":
		return func(b []byte, s *subject) []byte { return appendSeconds(b, s.timeOf(letter)) }
	case len(name) == 2:
		layout = layouts[name[1]]
	case name[0] >= 'a':
		layout = "Mon Jan _2 15:04:05" + fraction + " 2006"
	}
	if layout == "" {
		return nil
	}
	before, after, hasFraction := strings.Cut(layout, "\x00")
	return func(b []byte, s *subject) []byte {
		st := s.timeOf(letter)
		if st.sec < -1<<55 || st.sec > 1<<55 { // the year would not fit
			return appendSeconds(b, st)
		}
		t := time.Unix(st.sec, st.nsec).In(c.o.Now.Location())
		b = t.AppendFormat(b, before)
		if hasFraction {
			b = t.AppendFormat(append(b, '0'), after)
		}
		return b
	}
}

func appendSeconds(b []byte, t stamp) []byte { return fmt.Appendf(b, "%d.%09d0", t.sec, t.nsec) }
