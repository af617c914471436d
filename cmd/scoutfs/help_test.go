// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"scoutfs/cmd/cmdline"
)

func TestHelpFitsTerminal(t *testing.T) {
	pages := map[string]string{"all": scoutfs("help", "all").out}
	for _, c := range cmdline.Documented(newRootCommand()) {
		name := commandName(c)
		pages[name] = scoutfs(append([]string{"help"}, strings.Fields(name)...)...).out
		if !c.HasAvailableSubCommands() && !strings.Contains(pages["all"], "\n  "+name) {
			t.Errorf("help all lacks %s", name)
		}
		if !hasWords(pages[name], cmdline.Description(c)) {
			t.Errorf("the help of %s has lost words:\n%s", name, pages[name])
		}
	}
	for name, page := range pages {
		for line := range strings.Lines(page) {
			if len(line) > cmdline.HelpWidth+1 || strings.Contains(line, "[=true") {
				t.Errorf("the help of %s has the line %q", name, line)
			}
		}
	}
}

func hasWords(page, text string) bool {
	words := slices.DeleteFunc(strings.Fields(page), func(word string) bool { return word == `\` })
	want := strings.Fields(strings.ReplaceAll(text, " \\\n", " "))
	return len(words) >= len(want) && slices.Equal(words[:len(want)], want)
}

// A shell must read a folded example as it reads the original one.
func TestFoldedExamples(t *testing.T) {
	parsed := func(example string) string {
		out, err := exec.Command("bash", "-c", "f() {\n"+example+"\n}\ndeclare -f f").CombinedOutput()
		if err != nil {
			t.Errorf("bash cannot read %s: %s", example, out)
		}
		return string(out)
	}
	for _, c := range cmdline.Documented(newRootCommand()) {
		_, rest, _ := strings.Cut(cmdline.HelpPage(c), "\nExamples:\n")
		shown := regexp.MustCompile(`\n\n\S`).Split(rest, 2)[0]
		if shown != c.Example && parsed(shown) != parsed(c.Example) {
			t.Errorf("the example of %s has become\n%s", commandName(c), shown)
		}
	}
}

func TestCompletion(t *testing.T) {
	for line, want := range map[string]string{
		"archive log --kind re":       "recall release resume :4",
		"archive log --by month,p":    "month,project :4",
		"du --by s":                   "size state :4",
		"mount -o ro,metad":           "ro,metadev_path= :6",
		"mount -o noexpo":             "noexport :4",
		"archive pause /proc --dest ": ":4",
	} {
		got := scoutfs(append([]string{"__complete"}, strings.Split(line, " ")...)...).out
		if strings.Join(strings.Fields(got), " ") != want {
			t.Errorf("%s is completed with %q, want %q", line, got, want)
		}
	}
}
