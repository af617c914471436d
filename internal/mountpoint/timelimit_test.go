// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Mounts that begin at the same time see the time limits switched off, and leave them as they were.
func TestTimeLimits(t *testing.T) {
	dir := t.TempDir()
	defer func(old []string) { timeLimits = old }(timeLimits)
	timeLimits = []string{filepath.Join(dir, "default"), filepath.Join(dir, "max"), filepath.Join(dir, "none")}
	want := []string{"0\n", "60\n"}
	for i, v := range want {
		if err := os.WriteFile(timeLimits[i], []byte(v), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			set, err := OpenTimeLimits()
			if err != nil || len(set) != 1 {
				t.Errorf("%d limits are set, want 1: %v", len(set), err)
				return
			}
			LiftTimeLimits(set)
			if v, err := os.ReadFile(timeLimits[1]); err != nil || !strings.HasPrefix(string(v), "0\n") {
				t.Errorf("the limit for the moment of a mount is %q: %v", v, err)
			}
			RestoreTimeLimits(set)
		})
	}
	wg.Wait()
	for i, v := range want {
		if got, err := os.ReadFile(timeLimits[i]); err != nil || string(got) != v {
			t.Errorf("limit %d is %q afterwards, want %q: %v", i, got, v, err)
		}
	}
	if err := CheckTimeLimits(); err != nil {
		t.Error(err)
	}
	timeLimits[1] = "/proc/version" // which is read-only
	if err := CheckTimeLimits(); err == nil || !strings.Contains(err.Error(), "set it to 0") {
		t.Errorf("a limit that cannot be switched off: %v", err)
	}
}
