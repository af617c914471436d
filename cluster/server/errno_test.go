// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// TestLostPath lets the server's device report what disks say that lost their path, or
// anything else: every request is answered, the next commit works, and a leader for which
// that goes on makes room for another member.
func TestLostPath(t *testing.T) {
	for _, errno := range []syscall.Errno{
		syscall.ENOLINK, syscall.ENODEV, syscall.ESHUTDOWN, syscall.ENOENT, syscall.EINVAL,
	} {
		synctest.Test(t, func(t *testing.T) {
			v := newVolume(t, 3)
			s := v.start()
			m := v.mount(s, 7, 0, nil)
			v.mount(s, 8, format.NetGreetingQuorum, nil)
			v.mount(s, 9, format.NetGreetingQuorum, nil)
			for _, part := range []func(simdisk.FaultOp) bool{
				func(op simdisk.FaultOp) bool { return op.Write },
				func(op simdisk.FaultOp) bool { return op.Flush },
			} {
				v.meta.SetFault(func(op simdisk.FaultOp) error {
					if part(op) {
						return errno
					}
					return nil
				})
				if _, err := m.l.AllocInodes(t.Context(), 1); !errors.Is(err, syscall.EIO) {
					t.Errorf("request while the device says %v: %v", errno, err)
				}
				v.meta.SetFault(nil)
				if _, err := m.l.AllocInodes(t.Context(), 1); err != nil {
					t.Errorf("request after that: %v", err)
				}
			}
			v.meta.SetFault(func(op simdisk.FaultOp) error {
				if op.Flush {
					return errno
				}
				return nil
			})
			for began := time.Now(); time.Since(began) < 25*time.Second; time.Sleep(time.Second) {
				_, _ = m.l.AllocInodes(t.Context(), 1)
			}
			if s.Err() == nil {
				t.Errorf("it still leads with a device that says %v", errno)
			}
			v.meta.SetFault(nil)
			s.Stop()
			v.audit()
		})
	}
}
