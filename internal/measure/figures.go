// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
)

// Sheet takes the results of a run of figures. A caller passes it to bench.Figures as the writer,
// and the text table goes to its Writer.
type Sheet struct {
	io.Writer `json:"-"`
	Scale     float64 `json:"scale"` // multiplies the numbers of files and the sizes of data
	Machine   Machine `json:"machine"`
	Load      float64 `json:"loadavg"` // of the minute before the run
	Parts     []Part  `json:"parts"`   // those that ran to their end
}

// Part is one table.
type Part struct {
	Name    string `json:"name"`
	Rounds  int    `json:"rounds"`
	Sizes   string `json:"sizes"`   // a phrase, such as "10,000 files"
	Partial bool   `json:"partial"` // it gets no table, as when only some rows were selected
	Rows    []Row  `json:"rows"`
}

// Row is one figure and its goal.
type Row struct {
	What    string    `json:"what"`
	Value   float64   `json:"value"`
	Unit    string    `json:"unit"`             // such as "ms" or "times the rate of ext4"
	Detail  string    `json:"detail,omitempty"` // such as the two sides of a ratio
	Rounds  []float64 `json:"rounds,omitempty"` // the value of each round
	Goal    float64   `json:"goal"`
	AtLeast bool      `json:"at_least"` // the goal is the least, otherwise the greatest value
}

// Met reports whether the figure reaches its goal.
func (r *Row) Met() bool {
	if r.AtLeast {
		return r.Value >= r.Goal
	}
	return r.Value <= r.Goal
}

// WriteFigures returns the page with new tables for the parts of the sheet. It leaves out a partial
// part, whose table would lose rows, and returns the names of the parts that it has written.
func WriteFigures(page string, s *Sheet, commit string) (_ string, written []string, _ error) {
	for _, p := range s.Parts {
		if p.Partial {
			continue
		}
		before, _, after, err := split(page, p.Name)
		if err != nil {
			return "", nil, err
		}
		table := wrap(
			fmt.Sprintf("Commit %s was measured in %s on %s. The load average before the run was %.1f. Sizes: %s.",
				commit, count(p.Rounds, "round"), s.Machine, s.Load, p.Sizes))
		table += "\n" + tableHead("measurement", "result", "range of the rounds", "goal")
		for _, r := range p.Rows {
			table += tableRow(r.What, r.result(), r.spread(), r.goal())
		}
		page, written = before+"\n"+table+"\n"+after, append(written, p.Name)
	}
	return page, written, nil
}

func (r *Row) result() string {
	value := Rounded(r.Value)
	if !r.Met() && value == Rounded(r.Goal) { // the figure must not look as if it reached the goal
		value = strconv.FormatFloat(r.Value, 'f', 4, 64)
	}
	if r.Detail == "" {
		return value + " " + r.Unit
	}
	return fmt.Sprintf("%s %s (%s)", value, r.Unit, r.Detail)
}

func (r *Row) spread() string {
	if len(r.Rounds) < 2 {
		return "measured once"
	}
	low, high := math.Inf(1), math.Inf(-1)
	for _, v := range r.Rounds {
		low, high = min(low, v), max(high, v)
	}
	return Rounded(low) + " to " + Rounded(high)
}

func (r *Row) goal() string {
	if r.AtLeast && r.Goal == 0 {
		return "none"
	}
	text := Rounded(r.Goal)
	if strings.Contains(text, ".") {
		text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	if r.AtLeast {
		text = "at least " + text
	} else {
		text = "at most " + text
	}
	if !r.Met() {
		text += ": **missed**"
	}
	return text
}

// Rounded prints three significant digits, but at most two decimals.
func Rounded(v float64) string {
	switch size := math.Abs(v); {
	case size >= 100:
		step := math.Pow(10, math.Floor(math.Log10(size))-2)
		return Grouped(int(math.Round(v/step) * step))
	case size >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}
