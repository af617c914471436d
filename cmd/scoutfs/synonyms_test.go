// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestSynonyms(t *testing.T) {
	for synonym, name := range map[string]string{
		"archive recall": "archive stage", "archive list": "archive ls", "tape list": "tape ls",
		"block ls": "block list", "project ls": "project list", "quota-ls": "quota-list",
		"ls-hidden-xattrs": "list-hidden-xattrs",
	} {
		r := scoutfs(append(strings.Fields(synonym), "--usage")...)
		if r.code != 0 || !strings.HasPrefix(r.out, "Usage: scoutfs "+name+" ") {
			t.Errorf("%s: %+v", synonym, r)
		}
	}
}

func TestErrorsNameTheCommandThatWasMeant(t *testing.T) {
	for _, c := range []struct {
		line, hint string
		code       int
	}{
		{"recall /proc/f", "Did you mean archive stage", exitFailure},
		{"undelete -n /proc/f", "Did you mean archive undelete", exitFailure},
		{"repack", "Did you mean archive repack", exitFailure},
		{"eject", "Did you mean tape eject", exitFailure},
		{"stage /proc/f", "'scoutfs archive stage PATH'", exitUsage},
		{"stage /proc/f /proc/g", "'scoutfs archive stage PATH'", exitUsage},
		{"release /proc/f", "'scoutfs archive release PATH'", exitUsage},
		{"release /proc/f /proc/g", "'scoutfs archive release PATH'", exitUsage},
		{"release --dry-run /proc/f", "'scoutfs archive release PATH'", exitUsage},
		{"stage -V 1 /proc/f", "", exitUsage},
		{"release -V 1 /proc/f", "", exitFailure},
		{"archive stage", "", exitUsage},
	} {
		r := scoutfs(strings.Fields(c.line)...)
		hasWrongHint := c.hint == "" && strings.Contains(r.errOut, "own archive")
		if r.code != c.code || !strings.Contains(r.errOut, c.hint) || hasWrongHint {
			t.Errorf("%s: %+v, want the code %d and %q", c.line, r, c.code, c.hint)
		}
	}
}
