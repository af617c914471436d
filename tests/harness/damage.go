// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"os"
	"strings"
	"testing"
	"time"
)

// Refused runs a command that must fail soon with one clear line, which contains all of the
// words; a second line may have the errno.
func Refused(t *testing.T, words []string, args ...string) {
	t.Helper()
	start := time.Now()
	out, err := Command(Limit, Bin, args...)
	if err == nil {
		t.Errorf("scoutfs %s: succeeded", strings.Join(args, " "))
		return
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) > 2 || strings.Contains(out, "panic") || strings.Contains(out, "goroutine ") {
		t.Errorf("scoutfs %s: not one clear line:\n%s", strings.Join(args, " "), out)
	}
	for _, w := range words {
		if !strings.Contains(strings.ToLower(out), strings.ToLower(w)) {
			t.Errorf("scoutfs %s: %q does not say %q", strings.Join(args, " "), strings.TrimSpace(out), w)
		}
	}
	if d := time.Since(start); d > time.Minute {
		t.Errorf("scoutfs %s: took %v", strings.Join(args, " "), d)
	}
}

// MountWith returns the arguments of a mount command with the options o.
func MountWith(o, data, dir string) []string { return []string{"mount", "-o", o, data, dir} }

// Poke overwrites bytes of a device.
func Poke(t *testing.T, path string, off int64, b []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(b, off); err != nil {
		t.Fatal(err)
	}
}

// Peek returns n bytes of a file.
func Peek(t *testing.T, path string, off int64, n int) []byte {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, n)
	if _, err := f.ReadAt(b, off); err != nil {
		t.Fatal(err)
	}
	return b
}

const SuperOff = 64 << 10
