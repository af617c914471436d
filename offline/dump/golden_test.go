// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package dump_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"scoutfs/offline/check/checktest"
	"scoutfs/offline/dump"
)

// TestGolden compares the output with that of the original for its own volume, which lacks only
// the bloom blocks at the end.
func TestGolden(t *testing.T) {
	dev, _ := checktest.Golden(t)
	want, err := os.ReadFile(filepath.Join(checktest.GoldenDir, "original-v2", "print.txt"))
	if err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	if err := dump.Print(&got, dev, dump.Options{}); err != nil {
		t.Error(err)
	}
	compareLines(t, string(want), withoutBlooms(t, got.String()))

	got.Reset()
	if err := dump.Print(&got, dev, dump.Options{SkipLarge: true}); err != nil {
		t.Error(err)
	}
	compareLines(t, withoutLarge(string(want)), withoutBlooms(t, got.String()))
}

func withoutBlooms(t *testing.T, text string) string {
	t.Helper()
	text, blooms, ok := strings.Cut(text, "bloom blkno ")
	if !ok || strings.Count(blooms, "\n") != 3*strings.Count(blooms, "total_set") {
		t.Errorf("bloom blocks are missing, or more follows: %q", blooms)
	}
	return text
}

// withoutLarge removes the structures that the original marks as large.
func withoutLarge(text string) string {
	var out strings.Builder
	large := false
	for _, line := range strings.SplitAfter(text, "\n") {
		if len(line) > 1 && line[0] != ' ' || strings.HasPrefix(line, " btree") {
			large = false
			for _, prefix := range []string{"meta_alloc[", "data_alloc ", "fs_root ", "srch block "} {
				large = large || strings.HasPrefix(line, prefix)
			}
		}
		if !large {
			out.WriteString(line)
		}
	}
	return out.String()
}

func compareLines(t *testing.T, want, got string) {
	t.Helper()
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	for i := range min(len(w), len(g)) {
		if w[i] != g[i] {
			t.Errorf("line %d:\n%q, want\n%q", i+1, g[i], w[i])
			return
		}
	}
	if len(w) != len(g) {
		t.Errorf("%d lines, want %d", len(g), len(w))
	}
}
