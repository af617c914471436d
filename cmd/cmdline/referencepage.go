// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	link       = regexp.MustCompile(`\[([^][]+)\]\([^) ]+\)`)
	tableBlock = regexp.MustCompile(`(?m)^(\|.*\n)+`)
	heading    = regexp.MustCompile(`(?m)^##+ .*`)
)

// FromReference turns a page of doc/reference into the sections of a manual page. It drops the
// title and the targets of links, and makes a list of each table, which would be too wide.
func FromReference(page string) string {
	_, text, _ := strings.Cut(page, "\n")
	text = link.ReplaceAllString(text, "$1")
	text = heading.ReplaceAllStringFunc(text, func(line string) string {
		if title, isTop := strings.CutPrefix(line, "## "); isTop {
			return "# " + strings.ToUpper(title)
		}
		return line
	})
	return tableBlock.ReplaceAllStringFunc(text, listOf)
}

// listOf returns a definition for each row of a table. The columns up to the first that is called
// "key" name it, or else the first column does. An empty cell there repeats the one above.
func listOf(table string) string {
	var rows [][]string
	for line := range strings.Lines(table) {
		cells := strings.Split(strings.TrimSpace(line), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		rows = append(rows, cells[1:len(cells)-1])
	}
	titles, names := rows[0], 1
	if titles[1] == "key" {
		names = 2
	}
	var list strings.Builder
	for i, row := range rows[2:] {
		if row[0] == "" {
			row[0] = rows[i+1][0]
		}
		var parts []string
		for column, cell := range row[names:] {
			if len(row) > names+1 {
				cell = fmt.Sprintf("%s: %s", titles[names+column], cell)
			}
			parts = append(parts, cell)
		}
		fmt.Fprintf(&list, "%s\n: %s\n\n", strings.Join(row[:names], " "), strings.Join(parts, "; "))
	}
	return list.String()
}
