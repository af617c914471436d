// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testvolume

import (
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/volume"
)

func TestOnlyCommitsSurvive(t *testing.T) {
	for name, blow := range map[string]func(*Mount){
		"kill": (*Mount).Kill, "power cut": func(m *Mount) { m.Of.PowerCut() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v, root := New(t, Options{}), new(volume.Caller)
				m := v.Mount()
				v.Mount()
				v.must("create", m.Use(func(vol *volume.Volume) error {
					_, err := vol.Mkdir(root, format.RootIno, "kept", 0o755)
					v.must("mkdir", err)
					v.must("commit", vol.Fsync(root, 0))
					_, err = vol.Mkdir(root, format.RootIno, "lost", 0o755)
					return err
				}))
				blow(m)
				if err := m.Use(nil); err != ErrNotMounted {
					t.Errorf("use of a dead mount: %v", err)
				}
				for name, want := range map[string]error{"kept": nil, "lost": syscall.ENOENT} {
					err := v.Mount().Use(func(vol *volume.Volume) error {
						_, err := vol.Lookup(root, format.RootIno, name)
						return err
					})
					if err != want {
						t.Errorf("lookup of %s: %v, want %v", name, err, want)
					}
				}
			})
		})
	}
}
