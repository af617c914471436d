// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"fmt"
	"strings"
)

// This file holds the results of measurements and campaigns, and writes them as tables into
// the pages below doc. A page marks the place of each table:
//
//	<!-- begin NAME -->
//	<!-- end NAME -->
//
// The scripts figures and campaign call it through the program in the directory tables.

// Machine is what a table says about the machine that it was measured on.
type Machine struct {
	CPU    string `json:"cpu"`
	Cores  int    `json:"cores"`
	Kernel string `json:"kernel"` // release
}

// String is a phrase for a table or a sentence.
func (m Machine) String() string {
	return fmt.Sprintf("%s, %s, Linux %s", m.CPU, count(m.Cores, "core"), m.Kernel)
}

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return Grouped(n) + " " + noun
}

// Grouped prints a number with commas between the thousands.
func Grouped(n int) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// split cuts a page at the markers of a table. The markers are part of before and after.
func split(page, name string) (before, table, after string, err error) {
	begin, end := "<!-- begin "+name+" -->\n", "<!-- end "+name+" -->"
	before, rest, _ := strings.Cut(page, begin)
	table, after, ordered := strings.Cut(rest, end)
	if !ordered || strings.Count(page, begin) != 1 || strings.Count(page, end) != 1 {
		return "", "", "", fmt.Errorf("the page needs one line %q and, after it, one line %q",
			strings.TrimSpace(begin), end)
	}
	return before + begin, table, end + after, nil
}

// tableRow is a line of a Markdown table.
func tableRow(cells ...string) string {
	escape := strings.NewReplacer("|", `\|`, "\n", " ")
	line := "|"
	for _, c := range cells {
		line += " " + escape.Replace(c) + " |"
	}
	return line + "\n"
}

func tableHead(cells ...string) string {
	return tableRow(cells...) + strings.Repeat("|---", len(cells)) + "|\n"
}

// wrap breaks a paragraph into lines of at most 100 columns.
func wrap(text string) string {
	var done, line string
	for word := range strings.FieldsSeq(text) {
		switch {
		case line == "":
			line = word
		case len(line)+1+len(word) > 100:
			done, line = done+line+"\n", word
		default:
			line += " " + word
		}
	}
	return done + line + "\n"
}
