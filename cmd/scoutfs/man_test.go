// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"scoutfs/cmd/cmdline"
	"scoutfs/mount"
)

// TestMan: each command and subcommand has a complete page, with an example of itself.
func TestMan(t *testing.T) {
	dir := t.TempDir()
	scoutfs("man", dir, "../../doc/reference/policy.md").check(t, 0, "", "")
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
	for _, c := range cmdline.Documented(newRootCommand()) {
		has(cmdline.PageName(c)+".8", sections...)
		has(cmdline.PageName(c.Parent())+".8", cmdline.PageName(c))
		if !strings.Contains(c.Example, c.CommandPath()) {
			t.Errorf("%s has no Example", c.CommandPath())
		}
	}
	has("scoutfs.8", sections...)
	has("mount.scoutfs.8", sections...)
	has("scoutfs-archive-run.8", "--once")
	has("scoutfs-policy.5", ".SH RULES\n", ".SS Tiering\n", ".TP\n\\fB[release]\\fR \\fBmin_age\\fR\ndefault: ")
	has("scoutfs-mount.8", `\fIauto|`, `\fIDIR\fP`)
	if page, _ := os.ReadFile(filepath.Join(dir, "scoutfs-quota-del.8")); !strings.Contains(string(page),
		`\-r \(aq1 7,L,\- `) {
		t.Errorf("quotes and dashes of an example are typographic:\n%s", page)
	}
	has("scoutfs-check.8", ".SH EXIT STATUS\n.TP\n\\fB0\\fP\nclean, or only known oddities")
	for line := range strings.Lines(mount.OptionsHelp()) {
		has("scoutfs.5", ".TP\n\\fB"+strings.Fields(line)[0])
	}
	scoutfs("man", dir+"/none").check(t, 1, "", "open "+dir+"/none/scoutfs.8: no such file or directory\n")
}

// TestExamples runs each example in a shell whose programs only record their arguments. Those of
// scoutfs must be accepted.
func TestExamples(t *testing.T) {
	dir := t.TempDir()
	for name, script := range map[string]string{"scoutfs": `printf '%s\t' "$@" >>calls; echo >>calls; echo 1`,
		"blockdev": "echo 1", "cp": "", "jq": "", "lvextend": "", "mkfs.xfs": "", "rules": "", "ssh": `shift; "$@"`,
		"sync": "", "systemctl": "", "tee": "", "touch": "", "truncate": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	outputToHost := regexp.MustCompile(`>\s*/(\S*/)?`)
	commands := cmdline.Documented(newRootCommand())
	for _, c := range commands {
		sh := exec.Command("/bin/sh", "-ec", outputToHost.ReplaceAllString(c.Example, ">"))
		sh.Dir, sh.Env = dir, []string{"PATH=" + dir}
		if out, err := sh.CombinedOutput(); err != nil {
			t.Errorf("example of %s: %v: %s", c.CommandPath(), err, out)
		}
	}
	calls, err := os.ReadFile(filepath.Join(dir, "calls"))
	if n := strings.Count(string(calls), "\n"); err != nil || n < len(commands) {
		t.Fatalf("%d calls for %d commands: %v", n, len(commands), err)
	}
	for call := range strings.Lines(string(calls)) {
		c, args, err := newRootCommand().Find(strings.Split(strings.TrimSuffix(call, "\t\n"), "\t"))
		if err == nil {
			err = cmp.Or(c.ParseFlags(args), c.ValidateArgs(c.Flags().Args()))
		}
		if err != nil || !c.HasParent() {
			t.Errorf("scoutfs %q: %v", call, err)
		}
	}
}
