// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/quorum"
)

// TestLease: the writes of a mount without a server wait; they continue with the next server, or
// fail when the mount ends.
func TestLease(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	a := v.open(v.options(0))
	b := v.open(v.options(mountstate.NoSlot))
	must(t, b.RewriteData())
	write := func() chan error {
		b.ExpireLease()
		done := make(chan error, 1)
		go func() { done <- b.RewriteData() }()
		select {
		case err := <-done:
			t.Fatalf("wrote without a server: %v", err)
		case <-time.After(50 * time.Millisecond):
		}
		return done
	}
	a.Abort()
	done := write()
	a = v.open(v.options(0))
	must(t, <-done)
	b.ExpireLease()
	must(t, b.RewriteData()) // the server is asked at once

	a.Abort()
	done = write()
	b.Abort()
	if err := <-done; !errors.Is(err, syscall.ENOLINK) {
		t.Errorf("write of an aborted mount: %v", err)
	}
	select {
	case <-b.Fenced():
		t.Error("a mount that was only cut off says that it was fenced")
	default:
	}
	v.close(v.open(v.options(0)))
}

// replaceLeader records the election of another leader, in the quorum block of slot 1.
func (v *vol) replaceLeader(m *mount.Mount) {
	v.recordInSlot1(clusterStatus(v.t, m).Term+1, format.QuorumElect)
}

// recordInSlot1 writes events of another mount into the quorum block of slot 1.
func (v *vol) recordInSlot1(term format.Term, events ...int) {
	t := v.t
	dev, err := block.Open(v.meta, block.OpenOptions{NoRing: true})
	must(t, err)
	defer dev.Close()
	super, err := block.ReadSuper(dev)
	must(t, err)
	qb, err := quorum.ReadSlot(dev, super.Hdr.Fsid, 1)
	must(t, err)
	for _, event := range events {
		qb.Events[event] = format.QuorumEvent{WriteNr: 1, Rid: 1, Term: term}
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	copy(buf, format.Bytes(&qb))
	format.SetChecksum(buf)
	must(t, block.WriteAt(dev, buf, int64(format.QuorumBlkno+1)<<format.SmallShift))
}

// TestLeaseOfLeader: a leader does not rely on answers of its own server. Its writes wait as soon
// as another leader was elected, before it receives a heartbeat of that one.
func TestLeaseOfLeader(t *testing.T) {
	t.Parallel()
	v := newVol(t, 2)
	m := v.open(v.options(0))
	must(t, m.RewriteData())

	v.replaceLeader(m)
	time.Sleep(300 * time.Millisecond) // the other one asks for m to be fenced

	done := make(chan error, 1)
	go func() { done <- m.RewriteData() }()
	select {
	case err := <-done:
		t.Fatalf("a leader that was replaced wrote: %v", err)
	case <-time.After(time.Second):
	}
	m.Abort()
	if err := <-done; !errors.Is(err, syscall.ENOLINK) {
		t.Errorf("write of an aborted mount: %v", err)
	}
}

// TestReplacedLeaderCommitsNothing: a server that was replaced, and neither stopped nor fenced,
// writes no super block from the moment at which the next leader may write.
func TestReplacedLeaderCommitsNothing(t *testing.T) {
	t.Parallel()
	v := newVol(t, 2)
	m := v.open(v.options(0))
	a, err := m.Volume().Create(&root, format.RootIno, "f", 0o644)
	must(t, err)
	must(t, m.Volume().Fsync(&root, a.Ino))
	var synced atomic.Int64
	go func() {
		for { // until the mount is aborted
			_, _, err := m.Volume().Write(&root, a.Ino, 0, make([]byte, format.SmallSize), 0)
			if err != nil || m.Volume().Fsync(&root, a.Ino) != nil {
				return
			}
			synced.Add(1)
		}
	}()
	super := func() uint64 {
		dev, err := block.Open(v.meta, block.OpenOptions{NoRing: true})
		must(t, err)
		defer dev.Close()
		s, err := block.ReadSuper(dev)
		must(t, err)
		return s.Hdr.Seq
	}
	for synced.Load() < 10 {
		time.Sleep(time.Millisecond)
	}
	v.replaceLeader(m)
	time.Sleep(300 * time.Millisecond) // the other one asks for m to be fenced
	before := super()
	time.Sleep(500 * time.Millisecond)      // m reads the quorum blocks itself once a second, and ends its server
	if after := super(); after > before+1 { // one may have been on its way to a slow device
		t.Errorf("a server that was replaced made %d commits", after-before)
	}
	m.Abort()
}
