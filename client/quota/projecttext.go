// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"syscall"
	"text/tabwriter"
	"time"

	"scoutfs/base/text"
	"scoutfs/format"
)

// Limit is the value of an option: a number with an optional unit, or none, which is 0.
type Limit struct {
	Value *uint64 // nil if the option is not given
	Least uint64
}

// Set implements pflag.Value.
func (l *Limit) Set(s string) error {
	var n uint64
	if s != "none" {
		var err error
		if n, err = text.ParseSize(s); err != nil {
			return err
		}
	}
	if n != 0 && n < l.Least {
		return fmt.Errorf("it is less than %d: add a unit, as in %sG: %w", l.Least, s, syscall.EINVAL)
	}
	l.Value = &n
	return nil
}

// String implements pflag.Value.
func (l *Limit) String() string { return "" }

// Type implements pflag.Value.
func (l *Limit) Type() string { return "limit" }

// LeastBytes is the smallest limit under which a file can have data.
const LeastBytes = format.SmallSize

// ProgressOn returns a [Tree].Progress that keeps a line of a terminal up to date.
func ProgressOn(terminal io.Writer) func(changed int) {
	total, last := 0, time.Now()
	return func(changed int) {
		total += changed
		if time.Since(last) >= time.Second {
			last = time.Now()
			fmt.Fprintf(terminal, "%d inodes counted\r", total) // the table is wider, and covers it
		}
	}
}

// Run calls change, and then prints what show returns. Either may be nil.
func (t *Tree) Run(out io.Writer, asJSON bool, change func(*Tree) error, show func(*Tree) ([]Status, error)) error {
	if change != nil {
		if err := change(t); err != nil || show == nil {
			return err
		}
	}
	list, err := show(t)
	if err != nil {
		return err
	}
	return Print(out, list, asJSON)
}

// Print prints a table of projects, or a JSON object for each.
func Print(out io.Writer, list []Status, asJSON bool) error {
	if asJSON {
		for _, s := range list {
			if err := json.NewEncoder(out).Encode(s); err != nil {
				return err
			}
		}
		return nil
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "PROJECT\tONLINE\tLIMIT\tTOTAL\tLIMIT\tINODES\tLIMIT\tSTATE\tPATH")
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	limit := func(n uint64, format func(uint64) string) string {
		if n == 0 {
			return "none"
		}
		return format(n)
	}
	for _, s := range list {
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%d\t%s\t%s\t%s\n", s.Project, text.Size(s.Bytes),
			limit(s.Limit, text.Size), text.Size(s.Total), limit(s.TotalLimit, text.Size),
			s.Inodes, limit(s.InodeLimit, number), s.State, cmp.Or(text.SafeLine(s.Path), "(removed)"))
	}
	return w.Flush()
}
