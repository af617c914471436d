// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Campaign is one run of a campaign.
type Campaign struct {
	Name     string
	Settings string         // the variables that set its size and seeds
	Output   string         // of go test -v
	Status   int            // exit status of the command
	Report   *regexp.Regexp // selects the "campaign:" lines for the table; nil for none
	Commit   string
	Machine  Machine
}

var (
	verdictLine = regexp.MustCompile(`(?m)^( *)--- (PASS|FAIL|SKIP): (\S+)`)
	failedLine  = regexp.MustCompile(`(?m)^(FAIL\b|panic: )`)
	reportLine  = regexp.MustCompile(`(?m)^\s*\w+_test\.go:\d+: campaign: (.*?)\r?$`)

	// speed is the rate of a test itself, which says nothing about the product.
	speed = regexp.MustCompile(`, [\d.]+ (seeds )?a second$`)
)

// maxReports bounds the lines of a report, since some tests print one for each seed.
const maxReports = 8

// ErrNotRun says that a campaign has tested nothing, for instance because it needs root.
var ErrNotRun = errors.New("no test has run to its end")

// Judge returns the cells that say what the campaign did and how it ended. An exit status of 0 is
// not enough for a pass: go test also exits with 0 if it skips all tests or finds none.
func (c *Campaign) Judge() (report, result string, passed bool, err error) {
	tests := map[string][]string{}
	for _, m := range verdictLine.FindAllStringSubmatch(c.Output, -1) {
		if m[1] == "" || m[2] != "PASS" { // subtests count only if they fail or are skipped
			tests[m[2]] = append(tests[m[2]], m[3])
		}
	}
	report = c.report()
	switch failed := tests["FAIL"]; {
	case len(failed) > 0:
		return report, "**failed**: " + strings.Join(failed[:min(len(failed), 3)], ", "), false, nil
	case c.Status != 0 || failedLine.MatchString(c.Output):
		return report, "**failed**", false, nil
	case len(tests["PASS"]) == 0 || c.Report != nil && report == "":
		return "", "", false, ErrNotRun
	}
	result = count(len(tests["PASS"]), "test") + " passed"
	if n := len(tests["SKIP"]); n > 0 {
		result += fmt.Sprintf(", %d skipped", n)
	}
	return report, result, true, nil
}

func (c *Campaign) report() string {
	var lines []string
	for _, m := range reportLine.FindAllStringSubmatch(c.Output, -1) {
		if c.Report != nil && c.Report.MatchString(m[1]) {
			lines = append(lines, speed.ReplaceAllString(m[1], ""))
		}
	}
	if more := len(lines) - maxReports; more > 0 {
		lines = append(lines[:maxReports], "and "+count(more, "more run"))
	}
	return strings.Join(lines, "<br>")
}

// WriteCampaign returns the page with a new row for the campaign, in place of its earlier row.
func WriteCampaign(page string, c *Campaign) (string, error) {
	report, result, _, err := c.Judge()
	if err != nil {
		return "", err
	}
	before, table, after, err := split(page, "long runs")
	if err != nil {
		return "", err
	}
	name, settings := "`"+c.Name+"`", "`"+c.Settings+"`"
	if c.Settings == "" {
		settings = "none"
	}
	rows := []string{tableRow(name, settings, report, result, c.Commit, c.Machine.String())}
	for line := range strings.Lines(table) {
		if strings.HasPrefix(line, "| `") && !strings.HasPrefix(line, "| "+name+" |") {
			rows = append(rows, line)
		}
	}
	nameOf := func(row string) string { return strings.Split(row, "`")[1] }
	slices.SortFunc(rows, func(a, b string) int { return strings.Compare(nameOf(a), nameOf(b)) })
	head := tableHead("campaign", "settings", "what the tests report", "result", "commit", "machine")
	return before + "\n" + head + strings.Join(rows, "") + "\n" + after, nil
}
