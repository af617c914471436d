// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// firstGroups returns the first group of each match of a pattern.
func firstGroups(pattern, text string) (groups []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		groups = append(groups, m[1])
	}
	return groups
}

// listedTargets runs make, and returns its output and the targets that it describes.
func listedTargets(t *testing.T, args ...string) (text string, targets []string) {
	t.Helper()
	cmd := exec.Command("make", args...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out), firstGroups(`(?m)^  make (\S+) +\S`, string(out))
}

func TestListsOfTargets(t *testing.T) {
	makefile, err := os.ReadFile(root + "/Makefile")
	if err != nil {
		t.Fatal(err)
	}
	text, first := listedTargets(t)
	want := []string{"up", "cluster", "down", "test", "build", "install", "uninstall"}
	if !slices.Equal(first, want) || !strings.Contains(text, "`make help`") {
		t.Errorf("plain make must describe %q and name make help, but prints:\n%s", want, text)
	}
	help, all := listedTargets(t, "help")
	suites, _ := listedTargets(t, "--no-print-directory", "suite")
	if strings.Count(help, "\n") > 23 || regexp.MustCompile(`.{81}`).MatchString(help+suites) {
		t.Errorf("a list does not fit on a screen of 80 by 24:\n%s%s", help, suites)
	}
	described := firstGroups(`(?m)^([^\s:]+):.*## `, string(makefile))
	slices.Sort(all)
	slices.Sort(described)
	if !slices.Equal(all, described) {
		t.Errorf("make help lists %q, want %q", all, described)
	}
}
