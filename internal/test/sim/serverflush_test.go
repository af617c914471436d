// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/internal/test/simdisk"
	"scoutfs/mount"
	"scoutfs/volume"
)

// TestServerFlushFails: a member's device hangs, so the server tests its own devices. That flush
// fails, and loses data that the leader's mount has just written. The next fsync has to say so.
func TestServerFlushFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hang = 20 * time.Second
		s := newScene(t, seeds(t, 1, 1)[0], "member")
		leader := s.others[slices.IndexFunc(s.others, func(m *mount.Mount) bool { return leads(t, m) })]
		v := leader.Volume()
		file := s.put(v, 1, "lost")
		s.must("sync", v.Fsync(root, file))

		var hasWritten, failsFlush atomic.Bool
		fault := func(op simdisk.FaultOp) error {
			isTest := op.Write && op.Off == int64(format.FirstDataBlkno-1)<<format.SmallShift
			if isTest && !hasWritten.Swap(true) {
				_, _, err := v.Write(root, file, format.SmallSize, make([]byte, format.SmallSize), volume.WriteDirect)
				s.must("write", err)
				failsFlush.Store(true)
			}
			if op.Flush && failsFlush.Swap(false) {
				s.work.Go(func() {
					if err := v.Fsync(root, file); !errors.Is(err, syscall.EIO) {
						t.Errorf("fsync after the failed flush: %v, want EIO", err)
					}
				})
				return simdisk.ErrInjected
			}
			return nil
		}
		s.processOf(leader).devs[dataDisk].fault.Store(&fault)
		all := badness{hangs: true, hits: func(simdisk.FaultOp) bool { return true }}
		s.processOf(s.holder).spoil(dataDisk, all, hang)
		s.expect(v, s.dir, "dirty")
		if !hasWritten.Load() || failsFlush.Load() {
			t.Error("the server has not tested its data device")
		}
		if err := v.Fsync(root, 0); !errors.Is(err, syscall.EIO) {
			t.Errorf("sync of the volume: %v, want EIO", err)
		}
		s.load()
		s.finish()
	})
}
