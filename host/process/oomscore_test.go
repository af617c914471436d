// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"os"
	"path/filepath"
	"testing"
)

// A daemon has a low score, and programs that it starts have the default.
func TestOOMScore(t *testing.T) {
	defer func(old string) { oomFile = old }(oomFile)
	if _, err := oomScore(); err != nil {
		t.Error(err)
	}
	oomFile = filepath.Join(t.TempDir(), "score")
	if err := os.WriteFile(oomFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expect := func(what string, want int) {
		t.Helper()
		if got, err := oomScore(); got != want || err != nil {
			t.Errorf("%s: score %d, should be %d: %v", what, got, want, err)
		}
	}
	for from, want := range map[int]int{0: oomDaemon, 200: oomDaemon, -500: -500} {
		if err := setOOMScore(from); err != nil {
			t.Fatal(err)
		}
		if err := ProtectFromOOM(); err != nil {
			t.Fatal(err)
		}
		expect("daemon", want)
		if err := Unprotected(func() error { expect("program", oomDefault); return nil }); err != nil {
			t.Fatal(err)
		}
		expect("after starting a program", want)
	}
}
