// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testenv

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Rewrites reports whether REWRITE=1 asks the tests to update the manual instead of comparing it.
func Rewrites() bool { return os.Getenv("REWRITE") == "1" }

// Table compares the first table below a heading of the manual with rows that come from the code.
// A column beyond those of the rows has links, which the page keeps by the first cell of each row.
func Table(t testing.TB, page, heading string, rows [][]string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile(`(?ms)^#+ ` + regexp.QuoteMeta(heading) + `\n.*?^(\|---[^\n]*\n)((?:\|[^\n]*\n)*)`)
	at := table.FindSubmatchIndex(text)
	if at == nil || len(rows) == 0 {
		t.Fatalf("%s has no table below %q, or the code has no rows", page, heading)
	}
	columns, old := strings.Count(string(text[at[2]:at[3]]), "---"), string(text[at[4]:at[5]])
	links := make(map[string]string)
	for line := range strings.Lines(old) {
		cells := strings.Split(line, "|")
		links[strings.TrimSpace(cells[1])] = strings.TrimSpace(cells[len(cells)-2])
	}
	var want strings.Builder
	for _, row := range rows {
		if len(row) < columns {
			row = append(slices.Clip(row), links[row[0]])
		}
		line := "| " + strings.Join(row, " | ") + " |\n"
		want.WriteString(strings.ReplaceAll(line, "|  ", "| "))
	}
	switch {
	case want.String() == old:
	case Rewrites():
		text = slices.Concat(text[:at[4]], []byte(want.String()), text[at[5]:])
		if err := os.WriteFile(page, text, 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("the table %q of %s is out of date: run this test with REWRITE=1, which gives\n%s",
			heading, page, want.String())
	}
}

// MetricRows returns the name, the type, the labels and the help of our metrics in a scrape.
// It leaves out the labels that all metrics, or all histograms, have.
func MetricRows(scraped string) (rows [][]string) {
	family := regexp.MustCompile(`(?m)^# HELP (scoutfs_\w+) (.*)\n# TYPE \w+ (\w+)\n((?:scoutfs_.*\n)+)`)
	label := regexp.MustCompile(`[{,](\w+)="`)
	for _, m := range family.FindAllStringSubmatch(scraped, -1) {
		labels := make(map[string]bool)
		for _, l := range label.FindAllStringSubmatch(m[4], -1) {
			labels["`"+l[1]+"`"] = true
		}
		delete(labels, "`fsid`")
		delete(labels, "`le`")
		name, help, kind := "`"+m[1]+"`", m[2], m[3]
		rows = append(rows, []string{name, kind, strings.Join(slices.Sorted(maps.Keys(labels)), ", "), help})
	}
	return rows
}
