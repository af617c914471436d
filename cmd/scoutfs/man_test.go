// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestMan: each command of the list has a page, and no line of a text reads as a macro.
func TestMan(t *testing.T) {
	dir := t.TempDir()
	scoutfs("man", dir).check(t, 0, "", "")
	macro := regexp.MustCompile(`^(\.(TH|SH|nf|fi)\b|[^.'])`)
	for _, e := range commands {
		c := e.make()
		page, err := os.ReadFile(filepath.Join(dir, "scoutfs-"+c.Name()+".8"))
		if err != nil {
			t.Error(err)
			continue
		}
		for line := range strings.Lines(string(page)) {
			if !macro.MatchString(line) {
				t.Errorf("%s: %q", c.Name(), line)
			}
		}
	}
	if page, err := os.ReadFile(filepath.Join(dir, "scoutfs.8")); err != nil || !strings.Contains(string(page), `change\-quorum\-config`) {
		t.Errorf("scoutfs(8): %v\n%s", err, page)
	}
	scoutfs("man", dir+"/none").check(t, 1, "", "open "+dir+"/none/scoutfs.8: no such file or directory\nscoutfs: man failed: No such file or directory (2)\n")
}
