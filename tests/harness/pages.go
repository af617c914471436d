// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// pageStep is a command of a page, and the output that the page shows for it.
type pageStep struct {
	command, output string
	at              int // the offset of the output in the page
}

// consoleSteps returns the commands in the console blocks of a page.
func consoleSteps(page string) (steps []pageStep) {
	inside, end := false, 0
	for line := range strings.Lines(page) {
		end += len(line)
		switch {
		case strings.HasPrefix(line, "```"):
			inside = line == "```console\n"
		case inside && strings.HasPrefix(line, "$ "):
			steps = append(steps, pageStep{command: strings.TrimSpace(line[2:]), at: end})
		case inside:
			steps[len(steps)-1].output += line
		}
	}
	return steps
}

// varying matches the parts of the output that differ between runs. Its first group stays.
var varying = []*regexp.Regexp{
	regexp.MustCompile(`(fsid: +|volume )[0-9a-f]{8,}`), // without leading zeros
	regexp.MustCompile(`(uuid: +)[0-9a-f-]{36}`),
	regexp.MustCompile(`(objects/)\d{8}/[\w-]+`),
	regexp.MustCompile(`(?m)^(request )\w+`),
	regexp.MustCompile(`(copy to \w+ in )\w+`),
	regexp.MustCompile(`()\b[0-9a-f]{16}\b`),                  // a rid
	regexp.MustCompile(`()\d{4}-\d\d(-\d\d[ T][\d:.]+Z?|\b)`), // a time, or a month
	// What the checker counts depends on when the mount has committed and merged.
	regexp.MustCompile(`(: clean), (?:\d+ known oddit\w+, )?\d+ inodes, \d+ of 1048576 metadata blocks used, \d+`),
}

// slowNotice is what mount and umount print on a busy machine after some seconds.
var slowNotice = regexp.MustCompile(`(?m)^\S*(mnt|archive): .*waiting .*\n`)

// figures matches numbers with their units.
var figures = regexp.MustCompile(`[+-]?\d[\d.]*(?:[a-zA-Z]{1,3}\d*s?\b)?`)

// Cue says what a test does about one command of a page.
type Cue struct {
	Command   string // a part of the command; the cue is for the first such command after the last cue
	Before    string // a script whose output does not count
	Until     string // the command is repeated until its whole output matches this expression of bash
	Exit      int
	AnyNumber bool   // the figures in the output differ between runs
	Ignore    string // a regular expression for further parts that differ
}

// watched matches the commands that print another form on a terminal. The pages show that form.
var watched = regexp.MustCompile(`^scoutfs archive (ls|init) [^'|>$]*$`)

// erased matches the carriage returns of a terminal, and the progress that it shows no longer.
var erased = regexp.MustCompile(`(?m)^.*\r\x1b\[K|\r$`)

// wrap returns the script that runs a command, and fails unless that has the right exit code.
func (c Cue) wrap(command string) string {
	if watched.MatchString(command) {
		command = fmt.Sprintf("script -qec '%s' /dev/null </dev/null", command)
	}
	switch {
	case c.Until != "":
		return fmt.Sprintf(`wanted=$'%s'
			for _ in {1..1200}; do
				code=0; output=$(%s 2>&1) || code=$?
				if [[ $output =~ $wanted ]]; then break; fi
				sleep 0.1
			done
			echo "$output"; test $code = %d`, c.Until, command, c.Exit)
	case c.Exit != 0:
		return fmt.Sprintf("code=0; %s || code=$?; test $code = %d", command, c.Exit)
	}
	return command
}

func (c Cue) comparable(output string) string {
	output = slowNotice.ReplaceAllString(output, "")
	if c.Ignore != "" {
		output = regexp.MustCompile(c.Ignore).ReplaceAllString(output, "")
	}
	for _, re := range varying {
		output = re.ReplaceAllString(output, "$1*")
	}
	if c.AnyNumber {
		output = strings.Join(strings.Fields(figures.ReplaceAllString(output, " ")), " ")
	}
	return output
}

// Transcript runs the console blocks of a page in one shell, and compares the output with the page.
// With REWRITE=1, it puts the output that differs into the page.
type Transcript struct {
	Page        string
	oldNew      []string // paths of the page, each with its replacement
	First, Last string   // scripts whose output does not count
	Cues        []Cue
}

// RunPage runs a page with some of its paths replaced.
func RunPage(t *testing.T, name string, oldNew ...string) {
	Transcript{Page: name, oldNew: oldNew}.Run(t)
}

// separator stands before and after the output of each command.
const separator = "--- next command\n"

// script returns the script for some steps, and the cue of each.
func (tr Transcript) script(t *testing.T, steps []pageStep) (string, []Cue) {
	script := fmt.Sprintf("%sexport LC_ALL=C PATH=%s:$PATH\n%s\n", StrictBash, filepath.Dir(Bin), tr.First)
	cues, left := make([]Cue, len(steps)), tr.Cues
	for i, step := range steps {
		if len(left) > 0 && strings.Contains(step.command, left[0].Command) {
			cues[i], left = left[0], left[1:]
		}
		script += fmt.Sprintf("%s\nprintf -- '%s'\n%s\nprintf -- '%[2]s'\n", cues[i].Before, separator,
			cues[i].wrap(step.command))
	}
	if len(steps) == 0 || len(left) > 0 {
		t.Fatalf("the page has no commands, or none for the cues %v", left)
	}
	return script + tr.Last, cues
}

// Run runs the commands of the page, and compares their output with it.
func (tr Transcript) Run(t *testing.T) {
	text, err := os.ReadFile(tr.Page)
	NoError(t, "read the page", err)
	page := strings.NewReplacer(tr.oldNew...).Replace(string(text))
	steps := consoleSteps(page)
	script, cues := tr.script(t, steps)
	out, err := Command(5*Limit*Slowness, "bash", "-c", script)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	outputs, rewritten := strings.Split(out, separator), page
	for i := len(steps) - 1; i >= 0; i-- { // backwards, so that the offsets stay right
		step, got := steps[i], erased.ReplaceAllString(outputs[2*i+1], "")
		switch {
		case cues[i].comparable(got) == cues[i].comparable(step.output):
		case testenv.Rewrites() && tr.oldNew == nil:
			rewritten = rewritten[:step.at] + got + rewritten[step.at+len(step.output):]
		default:
			t.Errorf("%s prints\n%sbut the page shows\n%s", step.command, got, step.output)
		}
	}
	if rewritten != page {
		NoError(t, "allow writes", AllowWrites(filepath.Dir(tr.Page)))
		NoError(t, "rewrite the page", os.WriteFile(tr.Page, []byte(rewritten), 0o644))
	}
}
