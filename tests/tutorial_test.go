// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// pageStep is a command of a page, and the output that the page shows for it.
type pageStep struct{ command, output string }

// consoleSteps returns the commands in the console blocks of a page.
func consoleSteps(page string) (steps []pageStep) {
	inside := false
	for line := range strings.Lines(page) {
		switch {
		case strings.HasPrefix(line, "```"):
			inside = line == "```console\n"
		case inside && strings.HasPrefix(line, "$ "):
			steps = append(steps, pageStep{command: strings.TrimSpace(line[2:])})
		case inside:
			steps[len(steps)-1].output += line
		}
	}
	return steps
}

// varying matches the parts of the output that differ between runs. Its first group stays.
var varying = []*regexp.Regexp{
	regexp.MustCompile(`(fsid: +)[0-9a-f]+`), // mkfs prints no leading zeros
	regexp.MustCompile(`(uuid: +)[0-9a-f-]{36}`),
	regexp.MustCompile(`(objects/)\d{8}/[\w-]+`),
	regexp.MustCompile(`(?m)^(request )\w+`),
	regexp.MustCompile(`(next: copy to \w+ in )\w+`),
	// What the checker counts depends on when the mount has committed and merged.
	regexp.MustCompile(`(: clean), (?:\d+ known oddit\w+, )?\d+ inodes, \d+ of 1048576 metadata blocks used, \d+`),
}

// slowNotice is what mount and umount print on a busy machine after some seconds.
var slowNotice = regexp.MustCompile(`(?m)^\S*mnt: .*waiting .*\n`)

func withoutVarying(output string) string {
	for _, re := range varying {
		output = re.ReplaceAllString(output, "$1*")
	}
	return slowNotice.ReplaceAllString(output, "")
}

// TestTutorial types the commands of doc/start/tutorial.md into one shell. Each must succeed, and
// print what the page shows. The page itself checks the volume at its end.
func TestTutorial(t *testing.T) {
	dir := filepath.Join(openDir(t), "tutorial")
	t.Cleanup((&volume{t: t, mnt: dir + "/mnt", run: runDir}).end)
	runPage(t, "../doc/start/tutorial.md", "/var/tmp/tutorial", dir)
}

// runPage runs a page with some of its paths replaced.
func runPage(t *testing.T, name string, oldNew ...string) {
	page, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	steps := consoleSteps(strings.NewReplacer(oldNew...).Replace(string(page)))
	if len(steps) == 0 {
		t.Fatal("the page has no commands")
	}

	const separator = "--- next command\n"
	script := strictBash
	for _, step := range steps {
		script += step.command + "\nprintf -- '" + separator + "'\n"
	}
	path := filepath.Dir(bin) + ":" + os.Getenv("PATH")
	out, err := command(5*limit, "env", "LC_ALL=C", "PATH="+path, "bash", "-c", script)
	outputs := strings.Split(out, separator)
	for i, step := range steps {
		if i == len(outputs)-1 {
			t.Fatalf("%s: %v\n%s", step.command, err, outputs[i])
		}
		if withoutVarying(outputs[i]) != withoutVarying(step.output) {
			t.Errorf("%s prints\n%sbut the page shows\n%s", step.command, outputs[i], step.output)
		}
	}
}
