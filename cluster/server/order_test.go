// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"testing"
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
)

// writeSeqs has a mount locked for writing so many times and returns the last sequence number.
func (m *mount) writeSeqs(n int) uint64 {
	m.t.Helper()
	var last uint64
	for i := range n {
		req := format.NetLock{Key: lock.InodeGroup(format.Ino(i) * format.LockGroup).Start(), NewMode: format.LockWrite}
		resp, err := m.l.Call(m.t.Context(), format.CmdLock, format.Bytes(&req))
		must(m.t, err)
		l, _ := format.Load[format.NetLock](resp)
		last = l.WriteSeq
	}
	return last
}

// TestLastSeqOutlivesItsServer: the next server opens no transaction with a number up to which
// an earlier one said that nothing would change any more.
func TestLastSeqOutlivesItsServer(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start()
	m := v.mount(s, 7, 0, nil)
	must(t, m.open(t.Context()))
	must(t, m.commit(t.Context(), 1))
	m.writeSeqs(20)
	last, err := m.l.GetLastSeq(t.Context())
	must(t, err)
	s.Stop()
	m = v.mount(v.start(), 8, 0, nil)
	must(t, m.open(t.Context()))
	if m.lt.GetTransSeq <= last {
		t.Errorf("transaction %d, but nothing was to change up to %d", m.lt.GetTransSeq, last)
	}
}

// TestMergeBeforeLocksAreKnown commits an item with the number of a lock that the new server has
// not heard of yet. What is written later must be newer than what is merged.
func TestMergeBeforeLocksAreKnown(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start()
	m := v.mount(s, 7, 0, nil)
	must(t, m.open(t.Context()))
	m.lt.MaxItemSeq = m.writeSeqs(20)
	seq := m.lt.MaxItemSeq
	must(t, m.write(1, 0))
	s.Stop()

	var now mergeNow
	s = v.start(now.options(time.Second))
	m.l = v.mount(s, 7, 0, map[format.NetCmd]rpc.Handler{
		format.CmdLockRecover: func(uint64, []byte, func([]byte, error)) {}, // takes its time
	}).l
	must(t, m.commit(t.Context(), 1))
	now.Store(true)
	must(t, m.open(t.Context()))
	st, running := v.mergeStatus()
	if !running || st.Seq <= seq || m.lt.GetTransSeq <= st.Seq {
		t.Errorf("items up to %d are merged by %+v, later ones have %d", seq, st, m.lt.GetTransSeq)
	}
}
