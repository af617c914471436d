// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/internal/cluster/filelock"
	"scoutfs/internal/test/testcluster"
)

// lockingMount is a mount with file locks. It is their link.
type lockingMount struct {
	conn  *testcluster.Client
	locks *filelock.Client
}

func (m *lockingMount) Withdraw() { m.conn.Withdraw(format.CmdFileLock) }

func (m *lockingMount) Send(request []byte, reply func([]byte)) {
	m.conn.Send(format.CmdFileLock, request, func(answer []byte, err error) {
		if err == nil {
			reply(answer)
		}
	})
}

func (v *volume) lockingMount(rid format.Rid) *lockingMount {
	m, ready := new(lockingMount), make(chan struct{})
	m.locks = filelock.NewClient(m, true)
	m.conn = v.cluster.Dial(testcluster.ClientOptions{Rid: rid, OnFileLocks: func(offered bool) {
		<-ready
		m.locks.NewLeader(offered)
	}})
	close(ready)
	_, err := m.conn.GetLogTrees(v.t.Context())
	must(v.t, err)
	return m
}

func (m *lockingMount) lock(ino format.Ino) *filelock.Call {
	l := filelock.Lock{Ino: ino, Range: filelock.WholeFile, Mode: filelock.Exclusive}
	return m.locks.Set(filelock.Request{Lock: l, Wait: true})
}

// A file lock stays over a change of the server, and until its mount is fenced or has left.
func TestFileLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		after := func(d time.Duration, what string, call *filelock.Call, want bool) {
			t.Helper()
			time.Sleep(d)
			granted := false
			select {
			case <-call.Done():
				_, err := call.Result()
				must(t, err)
				granted = true
			default:
			}
			if granted != want {
				t.Fatalf("%s: granted is %v", what, granted)
			}
		}
		v := newVolume(t, 1)
		s := v.start()
		a, b, c := v.lockingMount(7), v.lockingMount(8), v.lockingMount(9)
		old := v.stayer(10).l
		_, err := old.GetLastSeq(t.Context())
		must(t, err)
		after(time.Second, "a free lock", a.lock(1), true)
		waiter := b.lock(1)

		a.conn.Cut()
		s.Stop()
		s = v.start()
		free := b.lock(2)
		after(5*time.Second, "before all mounts have reported", free, false)
		a.conn.Heal()
		after(time.Second, "after the recovery", free, true)
		after(0, "a lock that was reported", waiter, false)

		a.conn.Close()
		after(25*time.Second, "before the fence", waiter, false)
		must(t, s.Fences().MarkFenced(7))
		after(time.Second, "after the fence", waiter, true)

		waiter = c.lock(1)
		after(time.Second, "before the farewell", waiter, false)
		must(t, b.conn.Farewell(t.Context()))
		after(time.Second, "after the farewell", waiter, true)
		s.Stop()
		v.audit()
	})
}
