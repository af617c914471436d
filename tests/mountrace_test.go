// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"sync"
	"sync/atomic"
	"testing"
)

// A daemon that starts makes requests of its own for the root directory. They keep no lock, also if
// another mount changes the mode of the root meanwhile.
func TestMountWhileRootChanges(t *testing.T) {
	a := newVolume(t)
	b := a.furtherMount()
	a.options, b.options = noTurns, noTurns
	a.mount()
	within(t, []*volume{a, b}, coherenceLimit, func() {
		for range 10 {
			var mounted atomic.Bool
			var wg sync.WaitGroup
			wg.Go(func() {
				for mode := os.FileMode(0); !mounted.Load() && !t.Failed(); mode++ {
					noError(t, "chmod", os.Chmod(a.mnt, 0o700|mode&0o77))
				}
			})
			out, err := b.scoutfs(b.mountArgs()...)
			noError(t, "mount: "+out, err)
			mounted.Store(true)
			wg.Wait()
			noError(t, "chmod", os.Chmod(a.mnt, 0o755))
			hasMode(t, b.mnt, 0o755)
			out, err = b.scoutfs("umount", b.mnt)
			if !noError(t, "umount: "+out, err) {
				return
			}
		}
	})
}

// hasMode checks the permissions of a file without ending the goroutine.
func hasMode(t *testing.T, path string, want os.FileMode) {
	t.Helper()
	if st, err := os.Stat(path); noError(t, "stat", err) && st.Mode().Perm() != want {
		t.Errorf("%s has the mode %v, want %v", path, st.Mode().Perm(), want)
	}
}
