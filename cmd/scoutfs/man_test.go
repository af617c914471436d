// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"scoutfs/mount"
)

// TestMan: each command and subcommand has a complete page, with an example of itself.
func TestMan(t *testing.T) {
	dir := t.TempDir()
	scoutfs("man", dir).check(t, 0, "", "")
	has := func(name string, words ...string) {
		t.Helper()
		page, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Error(err)
		}
		for _, w := range words {
			if !strings.Contains(strings.ReplaceAll(string(page), `\-`, "-"), w) {
				t.Errorf("%s lacks %q", name, w)
			}
		}
	}
	sections := []string{".SH SYNOPSIS\n", ".SH DESCRIPTION\n", ".SH OPTIONS\n", ".SH EXIT STATUS\n", ".SH EXAMPLE\n"}
	for _, c := range documented(newRootCommand()) {
		has(pageName(c)+".8", sections...)
		has(pageName(c.Parent())+".8", pageName(c))
		if !strings.Contains(c.Example, c.CommandPath()) {
			t.Errorf("%s has no Example", c.CommandPath())
		}
	}
	has("scoutfs.8", sections...)
	has("mount.scoutfs.8", sections...)
	has("scoutfs-archive-run.8", "--once")
	has("scoutfs-check.8", ".SH EXIT STATUS\n.TP\n\\fB0\\fP\nclean, or only known oddities")
	for line := range strings.Lines(mount.OptionsHelp()) {
		has("scoutfs.5", ".TP\n\\fB"+strings.Fields(line)[0])
	}
	scoutfs("man", dir+"/none").check(t, 1, "", "open "+dir+"/none/scoutfs.8: no such file or directory\nscoutfs: man failed: No such file or directory (2)\n")
}
