// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"fmt"
	"math"
)

// Sheet has the results of a run of figures.
type Sheet struct {
	Scale   float64 `json:"scale"` // multiplies the numbers of files and the sizes of data
	Machine Machine `json:"machine"`
	Load    float64 `json:"loadavg"` // the load average of the minute before the run
	Parts   []Part  `json:"parts"`   // the parts that ran to their end
}

// Machine is the machine of a run.
type Machine struct {
	CPU    string `json:"cpu"`
	Cores  int    `json:"cores"`
	Kernel string `json:"kernel"` // release
}

// Part is a group of figures that are measured together.
type Part struct {
	Name    string `json:"name"`
	Rounds  int    `json:"rounds"`
	Sizes   string `json:"sizes"`   // a phrase, such as "10,000 files"
	Partial bool   `json:"partial"` // rows are missing, as when only some were selected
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

// Grouped prints a number with commas between the thousands.
func Grouped(n int) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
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
