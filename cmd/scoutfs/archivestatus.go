// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/recall"
	"scoutfs/base/text"
	"scoutfs/daemon/health"
)

func newArchiveStatus() *cobra.Command {
	c := &cobra.Command{
		Use: "status [MOUNT]", Short: "show totals, agents, queues and maintenance", Args: cobra.MaximumNArgs(1),
		Example: "  scoutfs archive status /mnt/archive",
	}
	faults := c.Flags().Bool(health.FaultsFlag, false, "print what a daemon needs to judge the archive's health")
	_ = c.Flags().MarkHidden(health.FaultsFlag)
	c.RunE = func(c *cobra.Command, args []string) error {
		if *faults && len(args) == 1 {
			return printJSON(c.OutOrStdout(), health.SurveyArchive(args[0]))
		}
		return onWholeVolume(func(a *archiveCall) error {
			s, err := a.Status()
			if err != nil {
				return err
			}
			sources, err := a.Sources()
			if err == nil {
				page := describeArchive(s, health.AgentUnit(a.args[0])) + describeSources(sources)
				page = fold(page, foldWidth(c.OutOrStdout()), fmt.Sprintf("%12s", ""))
				a.print(struct {
					*archive.Status
					Sources []archive.SourceStatus `json:"sources,omitempty"`
				}{s, sources}, "%s", strings.TrimSuffix(page, "\n"))
			}
			return err
		})(c, args)
	}
	return c
}

func describeArchive(s *archive.Status, unit string) string {
	var page strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&page, "%-11s %s\n", name, text.SafeLine(fmt.Sprintf(format, args...)))
	}
	clock := func(t time.Time) string { return t.Local().Format(time.DateTime) }
	if s.PolicyError != "" {
		line("policy", "FAULTY, the last good one is in force: %s", s.PolicyError)
	}
	if s.Agents == 0 {
		line("agent", "NONE runs, so nothing is copied or recalled: start '%s'", cmp.Or(unit, "scoutfs archive run"))
	}
	for _, m := range s.Members {
		line(m.Role, "%s:%s, process %d", m.Host, m.Mount, m.PID)
		for name, err := range m.Failing {
			line("", "%s FAILS: %s", name, err)
		}
	}
	line("space", "%s of %s used, %.0f%%; release from %v%% down to %v%%", text.Size(s.UsedBytes),
		text.Size(s.TotalBytes), 100*float64(s.UsedBytes)/float64(s.TotalBytes), s.High, s.Low)
	for _, t := range s.States {
		line(t.State, "%s", describeTotal(t, s.IsUncounted))
	}
	if s.Agents == 0 {
		line("", "these totals follow the changes only while an agent runs")
	}
	if s.UncheckedFiles > 0 {
		line("unchecked", "%s, %s, without read checksums: see 'scoutfs archive ls --unchecked', and scrub them",
			plural(s.UncheckedFiles, "file"), text.Size(s.UncheckedBytes))
	}
	for _, o := range s.Owners {
		line(fmt.Sprint(o.Kind, " ", o.ID), "%s in files, whose online blocks take %s", text.Size(o.Bytes),
			text.Size(o.OnlineBytes))
	}
	for _, d := range s.Destinations {
		if d.Counted.IsZero() {
			line("destination", "%s is counted by the next dump", d.Name)
		} else {
			line("destination", "%s holds %s, of which the present files need %s, as of %s", d.Name,
				text.Size(d.Bytes), text.Size(d.NeededBytes), clock(d.Counted))
		}
	}
	if s.Queued > 0 { // that sum counts a file once for each of its jobs
		line("queue", "the first job is due at %s", clock(s.OldestDue))
	}
	line("waiting", "programs of this mount wait for %s", plural(int64(s.Waiting), "file"))
	for _, t := range s.Transfers {
		line("transfer", "%s", describeTransfer(&t))
	}
	if s.MoreTransfers > 0 {
		line("", "and %d more: see 'scoutfs archive top'", s.MoreTransfers)
	}
	for _, p := range s.Pauses {
		line("paused", "%v", p)
	}
	for _, q := range s.Requests {
		files := strings.TrimSpace(plural(q.Files, "file") + " left " + recall.Purpose(q.ID))
		line("request", "%s: %s, position %d", q.ID, files, q.Position)
	}
	for _, t := range s.Tasks {
		last, next := "not yet", "switched off"
		if r := t.Last; r.Error != "" {
			last = fmt.Sprintf("FAILED at %s: %s", clock(r.Time), text.SafeName(r.Error))
		} else if !r.Time.IsZero() {
			done := plural(r.Files, "file")
			if t.Name == "verify" || t.Name == "drill" { // they read each destination
				done = text.Counted(int(r.Files), "copy", "copies")
			}
			last = fmt.Sprintf("%s at %s", done, clock(r.Time))
		}
		if !t.Due.IsZero() {
			next = "next at " + clock(t.Due)
		}
		line(t.Name, "%s; %s", last, next)
	}
	return page.String()
}

func describeTotal(t archive.Total, isUncounted bool) string {
	amount := plural(t.Files, "file") + ", " + text.Size(t.Bytes)
	switch {
	case !isUncounted:
		return amount
	case t.Files == 0:
		return "not counted yet"
	}
	return amount + " counted so far"
}

// listedFile is a line of --json. Programs expect a file on each line, so the findings of a check
// are a field of the first one.
type listedFile struct {
	*archive.FileStatus
	Raw       []byte              `json:"path_base64,omitempty"`
	Findings  []policyFinding     `json:"findings,omitempty"`
	Downloads []archive.Downloads `json:"yearly_downloads,omitempty"`
	Summary   *archive.Forecast   `json:"summary,omitempty"`
}

type policyFinding struct {
	Severity string `json:"severity"` // mistake or warning
	Message  string `json:"message"`
}

func isMistake(f policyFinding) bool { return f.Severity == "mistake" }

// list prints each file of the arguments, in the lines that describe returns.
func (a *archiveCall) list(first listedFile, describe func(*archive.FileStatus) []string) error {
	onlyUnchecked, _ := a.c.Flags().GetBool("unchecked") // only ls has the option
	width := foldWidth(a.c.OutOrStdout())
	err := failures(a.files.List(a.ctx, a.args, func(s *archive.FileStatus) error {
		if onlyUnchecked && !s.IsUnchecked {
			return nil
		}
		lines := describe(s)
		for i, line := range lines {
			lines[i] = text.SafeLine(line)
			if isRow := i == 0 && a.c.Name() == "ls"; !isRow {
				lines[i] = strings.TrimSuffix(fold(lines[i], width, "    "), "\n")
			}
		}
		file := listedFile{s, notText([]byte(s.Path)), first.Findings, first.Downloads, first.Summary}
		a.print(file, "%s", strings.Join(lines, "\n"))
		first = listedFile{}
		return nil
	}))
	if wantsJSON(a.c) && slices.ContainsFunc(first.Findings, isMistake) { // there is no file, and the command fails
		a.print(first, "")
	}
	return err
}

func newArchiveLs() *cobra.Command {
	c := &cobra.Command{
		Use: "ls [--unchecked] [--files-from FILE] [PATH...]", Short: "show the state and the copies of files",
		Example: "  scoutfs archive ls /mnt/archive/projects",
		Long: `Print the state, the size, the copies and the path of the files at and below each PATH,
their position in the queue of recalls, and when a pending file gets its copies. The option
--json adds the object, offset and checksum of each copy.`,
		RunE: onFiles(func(a *archiveCall) error {
			isWatched := isTerminal(a.c.OutOrStdout())
			return a.list(listedFile{}, func(s *archive.FileStatus) []string { return describeFile(s, isWatched) })
		}),
	}
	c.Flags().Bool("unchecked", false, "list only online files that have a copy but no read checksums")
	return withFilesFrom(c)
}

// describeFile returns one line for a pipe. A terminal gets each next step in a line of its own.
func describeFile(s *archive.FileStatus, isWatched bool) []string {
	var copies []string
	for _, c := range s.Copies {
		isStale := c.Version != s.Version
		if isStale {
			c.Destination += "(stale)"
		}
		if c.IsMixed {
			c.Destination += "(mixed)"
		}
		if c.Damaged {
			c.Destination += "(damaged)"
		} else if c.Verified == 0 && !isStale && !strings.HasPrefix(c.Destination, "source:") {
			c.Destination += "(unverified)"
		}
		copies = append(copies, c.Destination)
	}
	line := fmt.Sprintf("%-10s %9s  %-11s  %s", s.State, text.Size(s.Size), cmp.Or(strings.Join(copies, ","), "-"),
		text.SafeName(s.Path))
	if s.Position > 0 {
		line += fmt.Sprintf("  (position %d in the queue)", s.Position)
	}
	var below []string
	if steps := pendingSteps(s); isWatched {
		for _, step := range steps {
			below = append(below, "  next: "+step)
		}
	} else if len(steps) > 0 {
		line += "  (next: " + strings.Join(steps, "; ") + ")"
	}
	if s.Error != "" {
		line += "  (last recall: " + s.Error + ")"
	}
	return append([]string{line}, below...)
}

// pendingSteps returns what keeps a file pending. The last step is always about its release or
// recall.
func pendingSteps(s *archive.FileStatus) []string {
	if s.State != archive.Pending.String() || len(s.Next) == 0 {
		return nil
	}
	return s.Next[:len(s.Next)-1]
}
