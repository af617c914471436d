// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/policy"
	"scoutfs/base/text"
)

func newArchiveCheck() *cobra.Command {
	c := &cobra.Command{
		Use:   "check [--policy FILE] [--summary] [--files] [PATH...]",
		Short: "say what the policy does with files, and why",
		Long: `Check the policy file, then print the rule and the next steps for the files at and below
each PATH. Nothing is copied or released.

With --policy, sum up what FILE would copy, release and expire, and how many files each rule
has. A line for each file is then printed only with --files or --json, or if each PATH is a
file. With --json the first object has the sums as 'summary'. With --summary the sums
are all that is printed, which is much faster.

Warnings, and mistakes that leave files unprotected, are printed on standard error. With
--json the first object also has them, as 'findings' with severity and message. The
command exits with 1 if there is a mistake. A note for each bucket says how many bytes a
year the policy reads from it, which --json has as 'yearly_downloads'.`,
		Example: `  scoutfs archive check --policy new.toml /mnt/archive/projects
  scoutfs archive check --policy new.toml --summary --json /mnt/archive`,
	}
	file := c.Flags().String("policy", "", "try `FILE` instead of the volume's policy")
	summary := c.Flags().Bool("summary", false, "print the sums, and no line for each file")
	files := c.Flags().Bool("files", false, "print a line for each file beside the sums")
	c.RunE = onArchive(func(a *archiveCall) error {
		inForce := a.Dir.Policy()
		if err := a.UsePolicy(*file); err != nil {
			return err
		}
		if *file == "" && !*summary {
			return a.checkPolicy(nil, true)
		}
		return a.checkPolicy(inForce, *files || !*summary && (wantsJSON(c) || areFiles(a.args)))
	})
	return c
}

func areFiles(paths []string) bool {
	return !slices.ContainsFunc(paths, func(path string) bool {
		st, err := os.Stat(path)
		return err != nil || st.IsDir()
	})
}

// checkPolicy prints the sums too, unless inForce is nil.
func (a *archiveCall) checkPolicy(inForce *policy.Policy, listsFiles bool) error {
	review, reviewErr := a.Review(a.ctx)
	var first listedFile
	mistakes := int64(0)
	for _, r := range review {
		f := policyFinding{"warning", r.Text}
		if !r.Warning {
			f.Severity, mistakes = "mistake", mistakes+1
		}
		first.Findings = append(first.Findings, f)
		fmt.Fprintf(a.c.ErrOrStderr(), "%s: %s\n", f.Severity, text.SafeName(f.Message))
	}
	var err error
	first.Downloads, err = a.reportDownloads()
	reviewErr = cmp.Or(reviewErr, err)
	var unread archive.Report
	if inForce != nil {
		first.Summary, unread, err = a.Foresee(a.ctx, inForce, a.args)
		if err != nil {
			return err
		}
	}
	err = failures(unread, nil)
	if listsFiles {
		err = cmp.Or(a.list(first, describeSteps), err)
	}
	if inForce != nil && !(listsFiles && wantsJSON(a.c)) {
		a.print(first, "%s", describeForecast(first.Summary))
	}
	switch {
	case err != nil:
		return err
	case mistakes > 0 && reviewErr == nil:
		return fmt.Errorf("the policy has %s: correct what the lines above name", plural(mistakes, "mistake"))
	}
	return reviewErr
}

func describeSteps(s *archive.FileStatus) []string {
	return []string{fmt.Sprintf("%s: %s by %s: %s", text.SafeName(s.Path), s.State, s.Rule, strings.Join(s.Next, "; "))}
}

func describeForecast(f *archive.Forecast) string {
	var lines []string
	row := func(s archive.Sum, what string) {
		lines = append(lines, fmt.Sprintf("%10d %9s  %s", s.Files, text.Size(s.Bytes), what))
	}
	rowIfAny := func(s archive.Sum, what string) {
		if s.Files > 0 {
			row(s, what)
		}
	}
	const heading = "     FILES     BYTES  "
	lines = append(lines, heading+"THE POLICY WOULD")
	for _, d := range f.Destinations {
		row(d.Copy, "copy to "+d.Name)
		rowIfAny(d.CopyLater, "copy to "+d.Name+" at their age")
	}
	row(f.Release, "release")
	rowIfAny(f.ReleaseOnceCopied, "release once they have their copies")
	for _, d := range f.Destinations {
		row(d.Expire, "expire in "+d.Name)
	}
	lines = append(lines, "", heading+"KEEP_DELETED  RULE")
	var warnings []string
	for _, r := range f.Rules {
		keep := describeKeep(r.KeepDeleted)
		row(r.Sum, fmt.Sprintf("%-12s  %s", keep, cell(r.Rule, tableWidth-len(heading)-14)))
		if title, _, _ := strings.Cut(r.Rule, " ("); r.Former > 0 {
			warnings = append(warnings, "", fmt.Sprintf("keep_deleted falls from %s to %s for %s.",
				describeKeep(r.Former), keep, title),
				"The next repack gives up older deleted files and versions, unless they are held.")
		}
	}
	row(f.Sum, fmt.Sprintf("%-12s  all rules", ""))
	return strings.Join(append(lines, warnings...), "\n")
}

// describeKeep spells a time as a policy does.
func describeKeep(seconds int64) string {
	const day = 24 * 60 * 60
	switch d := time.Duration(seconds) * time.Second; {
	case d >= policy.Forever:
		return "forever"
	case seconds > 0 && seconds%day == 0:
		return fmt.Sprint(seconds/day, "d")
	default:
		return d.String()
	}
}
