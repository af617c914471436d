// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/tests/rig/simdisk"
)

// Stop does not wait for the server's test of a data device that hangs.
func TestStopWithHungDataDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := keep(t, func() time.Duration { return time.Hour })
		entered, back := make(chan struct{}, 1), make(chan struct{})
		k.v.data.SetFault(func(simdisk.FaultOp) error {
			entered <- struct{}{}
			<-back
			return nil
		})
		<-entered
		k.s.Stop()
		<-k.s.Done()
		k.v.data.SetFault(nil)
		close(back)
		k.v.audit()
	})
}

// stalling is a device that reports a hang.
type stalling struct{ block.Device }

func (stalling) Stalled() time.Duration { return time.Minute }

// Stop returns while a commit hangs, but the server is not done before that write has ended.
func TestStopWithHungCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start(func(o *server.Options) { o.Meta = stalling{v.meta} })
		m := v.mount(s, 7, 0, nil)
		synctest.Wait() // a loop that starts late would wait for the commit's mutex, which stops fake time
		back := make(chan struct{})
		v.meta.SetFault(func(simdisk.FaultOp) error {
			<-back
			return nil
		})
		go func() { _, _ = m.l.AllocInodes(t.Context(), 1) }()
		synctest.Wait()
		s.Stop()
		select {
		case <-s.Done():
			t.Error("the server is done while its write hangs")
		default:
		}
		close(back)
		<-s.Done()
		v.audit()
	})
}
