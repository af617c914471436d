// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"os"
	"sync"
	"sync/atomic"
	"testing"

	. "scoutfs/tests/harness"
)

// A daemon that starts makes requests of its own for the root directory. They keep no lock, also if
// another mount changes the mode of the root meanwhile.
func TestMountWhileRootChanges(t *testing.T) {
	a := NewVolume(t)
	b := a.FurtherMount()
	a.Options, b.Options = NoTurns, NoTurns
	a.Mount()
	Within(t, []*Volume{a, b}, CoherenceLimit, func() {
		for range 10 {
			var mounted atomic.Bool
			var wg sync.WaitGroup
			wg.Go(func() {
				for mode := os.FileMode(0); !mounted.Load() && !t.Failed(); mode++ {
					NoError(t, "chmod", os.Chmod(a.Mnt, 0o700|mode&0o77))
				}
			})
			out, err := b.Scoutfs(b.MountArgs()...)
			NoError(t, "mount: "+out, err)
			mounted.Store(true)
			wg.Wait()
			NoError(t, "chmod", os.Chmod(a.Mnt, 0o755))
			HasMode(t, b.Mnt, 0o755)
			out, err = b.Scoutfs("umount", b.Mnt)
			if !NoError(t, "umount: "+out, err) {
				return
			}
		}
	})
}
