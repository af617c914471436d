// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/filelock"
	"scoutfs/format"
	"scoutfs/tests/rig/testcluster"
)

// lockingMount is a mount with file locks. It is their link.
type lockingMount struct {
	conn  *testcluster.Client
	locks *filelock.Client
}

func (m *lockingMount) Withdraw() { m.conn.Withdraw(format.CmdFileLock) }

func (m *lockingMount) HasLease() bool { return true }

func (m *lockingMount) Send(request []byte, reply func([]byte)) {
	m.conn.Send(format.CmdFileLock, request, func(answer []byte, err error) {
		if err == nil {
			reply(answer)
		}
	})
}

func (v *volume) lockingMount(rid format.Rid) *lockingMount {
	m, ready := new(lockingMount), make(chan struct{})
	m.locks = filelock.NewClient(m)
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

// wantGranted checks a call after some time.
func wantGranted(t *testing.T, d time.Duration, what string, call *filelock.Call, want bool) {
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

// A file lock stays over a change of the server, and until its mount is fenced or has left.
func TestFileLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		a, b, c := v.lockingMount(7), v.lockingMount(8), v.lockingMount(9)
		old := v.stayer(10).l
		_, err := old.GetLastSeq(t.Context())
		must(t, err)
		wantGranted(t, time.Second, "a free lock", a.lock(1), true)
		waiter := b.lock(1)

		a.conn.Cut()
		s.Stop()
		s = v.start()
		free := b.lock(2)
		wantGranted(t, 5*time.Second, "before all mounts have reported", free, false)
		a.conn.Heal()
		wantGranted(t, time.Second, "after the recovery", free, true)
		wantGranted(t, 0, "a lock that was reported", waiter, false)

		a.conn.Close()
		wantGranted(t, 25*time.Second, "before the fence", waiter, false)
		must(t, s.Fences().MarkFenced(7))
		wantGranted(t, time.Second, "after the fence", waiter, true)

		waiter = c.lock(1)
		wantGranted(t, time.Second, "before the farewell", waiter, false)
		must(t, b.conn.Farewell(t.Context()))
		wantGranted(t, time.Second, "after the farewell", waiter, true)
		s.Stop()
		v.audit()
	})
}

// A recall reaches a mount whose connection was broken, although the mount repeats its watch.
func TestRecallOverBrokenConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		a := v.lockingMount(7)
		b := v.lockingMount(8)
		for range 2 {
			wantGranted(t, time.Second, "a free lock", a.lock(1), true)
			a.locks.Released(1, 0)
		}
		a.conn.Cut()
		a.conn.Heal()
		time.Sleep(time.Second)
		a.conn.Cut()
		waiter := b.lock(1)
		wantGranted(t, time.Second, "before the recall arrives", waiter, false)
		wantGranted(t, 0, "under the delegation", a.lock(1), true)
		a.conn.Heal()
		wantGranted(t, time.Second, "while the lock is held", waiter, false)
		a.locks.Released(1, 0)
		wantGranted(t, time.Second, "after the release", waiter, true)
		s.Stop()
		v.audit()
	})
}
