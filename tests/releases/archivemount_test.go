// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/released"
)

// TestReleasedArchivesMount compares the archives of earlier releases with their manifests.
func TestReleasedArchivesMount(t *testing.T) {
	released.Each(t, released.Archive, func(t *testing.T, s released.Set) {
		v := unpackReleased(t, s)
		top := filepath.Dir(v.Mnt)
		m := s.Manifest(t)
		from := []string{"--from", top + "/sealed", "--key", top + "/archive.key"}
		if !s.Has(released.Sealed) {
			from = []string{"--from", top + "/copies"}
		}
		v.Must(append([]string{"archive", "mount", v.Mnt}, from...)...)
		t.Cleanup(func() { NoError(t, "unmount", syscall.Unmount(v.Mnt, 0)) })
		for _, tree := range []string{"released", "online"} {
			for i, line := range m[tree] { // a directory has one link
				fields := strings.Split(line, " ")
				if fields[1][0] == 'd' {
					fields[5] = "1"
				}
				m[tree][i] = strings.Join(fields, " ")
			}
			expectTree(v, filepath.Join(v.Mnt, "latest", tree), m[tree])
		}
	})
}
