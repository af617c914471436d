// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// holdDataFlush makes the next flush of the data device wait until release is called.
func (p *pair) holdDataFlush() (release func()) {
	held, d := make(chan struct{}), p.c.disks[dataDisk]
	d.SetFault(func(op simdisk.FaultOp) error {
		if op.Flush {
			d.SetFault(nil)
			<-held
		}
		return nil
	})
	return func() { close(held) }
}

// TestDataHangsInJointCommit: the data device of the leader hangs in an fsync. Other mounts commit
// meanwhile, and the volume does not have the transaction of the leader before its data.
func TestDataHangsInJointCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		durable := func() uint64 {
			rng := rand.New(rand.NewPCG(1, 1))
			return checkDisks(t, "after a power cut", disks{
				p.c.disks[metaDisk].Crash(rng, 0), p.c.disks[dataDisk].Crash(rng, 0),
			}).Inodes
		}
		before := durable()
		release := p.holdDataFlush()
		synced := make(chan struct{})
		go func() {
			defer close(synced)
			p.leader.appendSync(p.leader.create("new"))
		}()
		synctest.Wait()
		start := time.Now()
		p.other.appendSync(p.other.files[0])
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("the fsync of the other mount took %v", took)
		}
		if n := durable(); n != before {
			t.Errorf("%d inodes while the device hangs, before it %d", n, before)
		}
		release()
		<-synced
		if n := durable(); n != before+1 {
			t.Errorf("%d inodes after the fsync, before it %d", n, before)
		}
		p.close()
	})
}

// TestOrderOfCommit: all that a commit writes is flushed before its super block is written, in
// joint commits and in others. The short form of TestPowerCut rarely cuts at that moment.
func TestOrderOfCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tape, d := record(newDisksOf(t, largeMeta, dataSize))
		n, err := startNode(t, d, rand.New(rand.NewPCG(1, 1)))
		if err != nil {
			t.Fatal(err)
		}
		u := &user{Volume: n.v(), t: t, dir: format.RootIno, page: make([]byte, format.SmallSize)}
		ino := u.create("file")
		var flushes [3]int // of the metadata device
		for i := range flushes {
			synctest.Wait()
			from := tape.pos()
			u.append(ino)
			u.ok(u.Commit(root))
			synctest.Wait()
			unflushed := [2]bool{dataDisk: true}
			for _, e := range tape.events[from:] {
				if e.disk == dataDisk && !e.flush && e.off < int64(format.FirstDataBlkno)*format.SmallSize {
					continue // the far spare of the super block
				}
				if e.disk == metaDisk && e.flush {
					flushes[i]++
				} else if e.disk == metaDisk && e.off == block.SuperOff && unflushed != [2]bool{} {
					t.Errorf("commit %d: writes to metadata and data are not flushed before the super block: %v",
						i, unflushed)
				}
				unflushed[e.disk] = !e.flush
			}
		}
		if flushes != [3]int{2, 2, 3} {
			t.Errorf("flushes: %v", flushes)
		}
		u.ok(n.close())
		checkDisks(t, "at the end", d)
	})
}
