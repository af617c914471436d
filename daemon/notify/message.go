// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package notify

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"scoutfs/base/text"
)

// Report is the output of `scoutfs health --json`.
type Report struct {
	Findings []Finding `json:"findings"`
	Error    string    `json:"error"` // why the health is unknown
}

// Finding is one thing that is wrong.
type Finding struct {
	Code     string `json:"code"`
	Severity string `json:"severity"`
	Dir      string `json:"dir"`
	Subject  string `json:"subject,omitempty"`
	Message  string `json:"message"`
	Command  string `json:"command"`
}

// unknownCode stands for a check that has failed.
const unknownCode = "health_unknown"

func (f Finding) isCritical() bool { return f.Severity == "critical" }

// hides reports whether health cannot see another finding while it has this one.
func (f Finding) hides(other Finding) bool {
	switch {
	case f.Code == unknownCode:
		return true
	case f.Dir != other.Dir:
		return false
	case f.Code == "archive_unchecked":
		return strings.HasPrefix(other.Code, "archive_")
	}
	return slices.Contains([]string{"dead_mount", "not_mounted", "daemon_unresponsive"}, f.Code)
}

// findings returns the findings of the report. It adds the known ones that health cannot see now,
// since those have not gone.
func (r Report) findings(known []Finding) []Finding {
	seen := slices.Clone(r.Findings)
	if r.Error != "" {
		unknown := Finding{Code: unknownCode, Severity: "critical", Message: r.Error, Command: "scoutfs health"}
		seen = append(seen, unknown)
	}
	all := seen
	for _, old := range known {
		isHidden := slices.ContainsFunc(seen, func(f Finding) bool { return f.hides(old) })
		if isHidden && !has(seen, old) {
			all = append(all, old)
		}
	}
	return all
}

// has compares no messages, because they have figures that change all the time.
func has(list []Finding, f Finding) bool {
	return slices.ContainsFunc(list, func(other Finding) bool {
		return other.Code == f.Code && other.Dir == f.Dir && other.Subject == f.Subject
	})
}

func without(list, others []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(list), func(f Finding) bool { return has(others, f) })
}

func sameFindings(a, b []Finding) bool { return len(without(a, b)) == 0 && len(without(b, a)) == 0 }

// Message is what the site's program gets.
type Message struct {
	Status  string `json:"status"`  // ok, warning or critical
	Subject string `json:"subject"` // one line
	Body    string `json:"body"`
}

// Chat services refuse messages from 2,000 characters on.
const (
	maxOfCode  = 3 // findings of one code in each part of a message
	maxSubject = 200
	maxBody    = 1700
)

// shortened returns at most about limit bytes of a text.
func shortened(s string, limit int, end string) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit-len(end)], "") + end
}

// compose describes the step from the known findings to the present ones.
func compose(host string, known, now []Finding) Message {
	m := Message{Status: "ok"}
	if slices.ContainsFunc(now, Finding.isCritical) {
		m.Status = "critical"
	} else if len(now) > 0 {
		m.Status = "warning"
	}
	appeared := without(now, known)
	var summary []string
	var body strings.Builder
	fmt.Fprintf(&body, "The health of %s at %s is %s.\n", text.SafeName(host),
		time.Now().Format(time.DateTime+" MST"), m.Status)
	for _, part := range []struct {
		title    string
		findings []Finding
	}{{"new", appeared}, {"gone", without(known, now)}, {"still", without(now, appeared)}} {
		var codes []string
		counts := make(map[string]int)
		for _, f := range part.findings {
			codes = append(codes, f.Code)
			counts[f.Code]++
			if counts[f.Code] == maxOfCode+1 {
				fmt.Fprintf(&body, "\n%s: more of %s, which scoutfs health lists\n", part.title, f.Code)
			}
			if counts[f.Code] > maxOfCode {
				continue
			}
			dir := text.SafeName(f.Dir)
			heading := strings.TrimSpace(fmt.Sprintf("%s: %s %s %s", part.title, f.Severity, f.Code, dir))
			fmt.Fprintf(&body, "\n%s\n  %s\n", heading, text.SafeLine(f.Message))
			if part.title != "gone" {
				fmt.Fprintf(&body, "  run: %s\n", text.SafeLine(f.Command))
			}
		}
		if len(codes) > 0 {
			summary = append(summary, part.title+" "+strings.Join(slices.Compact(codes), ", "))
		}
	}
	m.Subject = fmt.Sprintf("ScoutFS %s on %s", strings.ToUpper(m.Status), host)
	if len(summary) > 0 {
		m.Subject += ": " + strings.Join(summary, "; ")
	}
	m.Subject = shortened(text.SafeLine(m.Subject), maxSubject, "...")
	m.Body = shortened(body.String(), maxBody, "...\n\nscoutfs health lists all findings.\n")
	return m
}
