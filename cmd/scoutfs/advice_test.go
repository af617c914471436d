// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// advisedCommand finds a command of this program that a message tells its reader to use.
var advisedCommand = regexp.MustCompile("(?:^|['`(]|\\b(?:run|see|with|use|try|then|or):? )" +
	"scoutfs ([a-z][a-z-]*(?: +-*[A-Za-z%][A-Za-z-]*)*)")

// TestAdvisedCommandsExist looks up each command and long option that a string of the program
// names.
func TestAdvisedCommandsExist(t *testing.T) {
	root := newRootCommand()
	root.InitDefaultHelpCmd()
	found := 0
	eachString(t, func(file, text string) {
		for _, match := range advisedCommand.FindAllStringSubmatch(text, -1) {
			found++
			words := strings.Fields(match[1])
			c, _, err := root.Find(words)
			if err != nil || c == root {
				t.Errorf("%s: no such command: scoutfs %s", file, match[1])
				continue
			}
			for _, word := range words {
				if name, isOption := strings.CutPrefix(word, "--"); isOption && name != "help" && c.Flag(name) == nil {
					t.Errorf("%s: no option %s: scoutfs %s", file, word, match[1])
				}
			}
		}
	})
	if found < 100 {
		t.Errorf("only %d commands were found", found)
	}
}

// eachString calls fn for the quoted strings of all packages, without those of tests.
func eachString(t *testing.T, fn func(file, text string)) {
	joint := regexp.MustCompile(`" ?\+\s+"`)
	quoted := regexp.MustCompile(`"((?:[^"\\\n]|\\.)*)"`)
	err := filepath.WalkDir("../..", func(file string, d fs.DirEntry, err error) error {
		if err == nil && (d.Name() == "scratch" || d.Name() == ".git") && d.IsDir() {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return err
		}
		source, err := os.ReadFile(file)
		if bytes.Contains(source, []byte("scoutfs ")) {
			for _, match := range quoted.FindAllSubmatch(joint.ReplaceAll(source, nil), -1) {
				fn(file, string(match[1]))
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
