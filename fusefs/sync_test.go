// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// SYNCFS touches no device without changes.
func TestSyncfsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := testvolume.New(t, testvolume.Options{})
		must(t, disks.Mount().Use(func(v *volume.Volume) error {
			h, le := New(v, Options{}).Handler(), binary.LittleEndian
			const relay = 0
			syncfs := func(node uint64) syscall.Errno {
				in, out := make([]byte, inHeaderSize+8), make([]byte, 64)
				le.PutUint32(in, uint32(len(in)))
				le.PutUint32(in[4:], opSyncfs)
				le.PutUint64(in[8:], 2)
				le.PutUint64(in[16:], node)
				h.HandleRequest([][]byte{in}, [][]byte{out})
				synctest.Wait()
				return syscall.Errno(-int32(le.Uint32(out[4:])))
			}
			root := new(volume.Caller)
			_, err := v.Create(root, format.RootIno, "f", 0o644)
			must(t, err)
			ops := func() int64 { return disks.Meta.Counters().Ops + disks.Data.Counters().Ops }
			for _, changed := range []bool{true, false} {
				synctest.Wait()
				if before, errno := ops(), syncfs(relay); errno != 0 || (ops() > before) != changed {
					t.Errorf("with changes %v: error %v, %d operations", changed, errno, ops()-before)
				}
			}
			return nil
		}))
	})
}
