// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simnet"
	"scoutfs/volume"
)

// isRecord reports whether a write of the metadata device is a part of an intent record. All other
// writes behind the quorum blocks are of whole blocks.
func isRecord(off int64, size int) bool {
	return off >= int64(format.FirstMetaBlkno)<<format.LargeShift && size < format.LargeSize
}

func (e *event) isRecord() bool {
	return e.disk == metaDisk && !e.flush && isRecord(e.off, len(e.data))
}

// serverStep is a step of a workload that syncs after most operations, as a file server does.
func (w *workload) serverStep() (sync bool, err error) {
	if len(w.trace)%2 == 1 && w.rng.IntN(4) > 0 {
		w.beginStep()
		w.logf("fsync")
		err = w.n.v().Fsync(root, 0)
		w.acked()
		return true, w.endStep(err)
	}
	w.beginStep()
	switch n := w.someFile(); {
	case w.rng.IntN(20) == 0:
		w.logf("commit by time")
		time.Sleep(time.Second)
	case w.rng.IntN(10) == 0:
		err = w.tag()
	case n != nil && len(n.Data) > 0 && w.rng.IntN(5) == 0:
		off, size := w.span(n)
		off %= len(n.Data)
		err = w.put(n, off, min(size, len(n.Data)-off), pick(w.rng, []uint32{0, volume.WriteDirect}))
	default:
		err = w.operation()
	}
	return false, w.endStep(err)
}

// TestPowerCutInRecords is TestPowerCut for a workload whose syncs write records. The cuts tear
// these, and a quarter of the replays is cut again. As a control, the same cuts must lose synced
// changes if the records are left out.
func TestPowerCutInRecords(t *testing.T) {
	steps := stepsOf(t, uint64(few(60)+10), 99) // a longer workload would have to merge log trees
	for _, seed := range seeds(t, 1, 4) {
		var h *history
		synctest.Test(t, func(t *testing.T) { h = perform(t, seed, steps, (*workload).serverStep) })
		records := 0
		for i := range h.events {
			if h.events[i].isRecord() {
				records++
			}
		}
		cuts := h.cutAll(t, 20, fmt.Sprintf("SEED=%d STEPS=%d", seed, steps), seed)
		if !h.losesWithoutRecords(t) {
			t.Errorf("seed %d: the control has lost nothing without its %d records", seed, records)
		}
		t.Logf("campaign: power cut in records: seed %d, %d writes of records, %d cuts", seed, records, cuts)
	}
}

func (h *history) losesWithoutRecords(t *testing.T) (loses bool) {
	events := slices.Clone(h.events)
	for i := range events {
		if events[i].isRecord() {
			events[i].data = nil
		}
	}
	p := newPlayer(t, h.base, events)
	for _, cut := range h.synced {
		if cut <= 0 || loses {
			continue
		}
		p.seek(cut)
		rng := rand.New(rand.NewPCG(1, uint64(cut)))
		img := p.cut(rng)
		synctest.Test(t, func(t *testing.T) {
			n, err := startNode(t, disks{img[0], img[1]}, rng)
			if err != nil {
				t.Fatal(err)
			}
			n.awaitReclaim()
			_, err = h.match(n, cut)
			loses = err != nil
			n.kill()
		})
	}
	return loses
}

// noteWrite checks that no record is written to a volume that any program could mount.
func (c *cluster) noteWrite(op *block.Op) {
	if super, ok := format.Load[format.Super](op.Buf); ok && op.Off == block.SuperOff {
		c.isMarked.Store(super.Marks != 0)
	}
	if isRecord(op.Off, len(op.Buf)) {
		c.records.Add(1)
		if !c.isMarked.Load() {
			c.errorf("a record is written without the mark")
		}
	}
}

// serve appends lines to a file of this mount and syncs each, until the mount ends or fails a call.
// No other mount wants its lock, so a crash usually meets records. c.synced has what is confirmed.
func (h *host) serve(p *process, v *volume.Volume) {
	a, err := v.Create(root, format.RootIno, fmt.Sprint("synced-", h.addr, time.Now().UnixNano()), 0o600)
	for text := ""; err == nil && !p.over() && !h.c.quiet.Load(); time.Sleep(150 * time.Millisecond) {
		line := fmt.Sprintln("line at", len(text), "of", a.Ino)
		if _, _, err = v.Write(root, a.Ino, int64(len(text)), []byte(line), volume.WriteSync); err == nil {
			text += line
			h.c.synced.Store(a.Ino, text)
		}
	}
}

func (c *cluster) compareSynced() {
	if c.synced == nil {
		return
	}
	for ino, text := range c.synced.Range {
		got := make([]byte, len(text.(string)))
		n, err := c.mounts()[0].Volume().Read(root, ino.(format.Ino), 0, got)
		if err != nil || string(got[:n]) != text {
			c.errorf("in the end inode %d lacks some of its %d synced bytes: %d, %v", ino, len(got), n, err)
		}
	}
}

// upgrade takes the steps of an upgrade that concern other mounts, and gives it up after a while.
// The next program may be one that refuses the mark.
func (h *host) upgrade(last time.Duration) {
	p := h.run.Load()
	if p == nil || p.m.Load() == nil || p.isUpgrading.Swap(true) {
		return
	}
	m := p.m.Load()
	go func() {
		defer p.isUpgrading.Store(false)
		defer m.ResumeWork()
		ctx, cancel := context.WithTimeout(p.ctx, 10*time.Second)
		defer cancel()
		if m.PauseWork(ctx) != nil {
			return
		}
		for end := time.Now().Add(last); time.Now().Before(end) && p.ctx.Err() == nil && !h.c.slow.Load(); {
			if h.c.isMarked.Load() {
				h.c.errorf("the volume has the mark during the upgrade of host %s", h.addr)
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
	}()
}

// withKeyedPair runs a test on two mounts whose transactions have records.
func withKeyedPair(t *testing.T, test func(t *testing.T, p *pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := newPairWith(t, true)
		test(t, p)
		p.close()
		if p.c.isMarked.Load() {
			t.Error("the last unmount has left the mark")
		}
	})
}

// logs reports whether an fsync of the mount writes a record.
func (u *user) logs() bool {
	before := u.m.Counters()["txn_records"]
	u.appendSync(u.files[0])
	return u.m.Counters()["txn_records"] > before
}

// TestKeyOffClearsMark: the original may come as soon as the key is off.
func TestKeyOffClearsMark(t *testing.T) {
	withKeyedPair(t, func(t *testing.T, p *pair) {
		for _, op := range []clusterkey.Op{clusterkey.OpRotate, clusterkey.OpOff, clusterkey.OpOn} {
			p.other.logs()
			_, err := changeKey(t.Context(), p.leader.m, op)
			p.leader.ok(err)
			isOn := op != clusterkey.OpOff
			if !isOn && p.c.isMarked.Load() {
				t.Error("the key is off, and the mark is there")
			}
			time.Sleep(2 * time.Second)
			p.other.append(p.other.files[0])
			p.other.ok(p.other.Commit(root))
			if logs := p.other.logs(); logs != isOn || p.c.isMarked.Load() != isOn {
				t.Errorf("after change %d of the key: records: %t, mark: %t", op, logs, p.c.isMarked.Load())
			}
		}
	})
}

// TestTrimSparesRecords: blocks that only a record has freed are the file's again if the power
// fails before that record is durable, and those that it has allocated have data.
func TestTrimSparesRecords(t *testing.T) {
	withKeyedPair(t, func(t *testing.T, p *pair) {
		p.c.disks[dataDisk].trim = p.c.discardSafely
		u, data := p.other, slices.Repeat([]byte{7}, 100*page)
		_, _, err := u.Write(root, u.files[1], 0, data, 0)
		u.ok(err)
		if !u.logs() {
			t.Error("the mount has no record")
		}
		_, err = p.leader.Trim(root, everything)
		u.ok(err)
		got := make([]byte, len(data))
		if _, err := p.leader.Read(root, u.files[1], 0, got); err != nil || !slices.Equal(got, data) {
			t.Errorf("the file has other data: %v", err)
		}
	})
}

// TestStoppedMountConfirmsNothing: a mount whose record hangs until after its fence must not report
// success, since the replay has not seen that record.
func TestStoppedMountConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPairWith(t, true)
		u, h := p.other, p.c.hosts[1]
		if !u.logs() {
			t.Error("the mount has no record")
		}
		held := make(chan struct{})
		fault := func(op simdisk.FaultOp) error {
			if op.Flush {
				<-held
			}
			return nil
		}
		h.run.Load().devs[metaDisk].fault.Store(&fault)
		h.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, time.Hour)
		u.append(u.files[0])
		result := make(chan error)
		go func() { result <- u.Fsync(root, 0) }()
		for p.leader.m.Counters()["server_mounts"] > 1 {
			time.Sleep(time.Second)
			for _, r := range p.leader.m.Status().Find("sysfs/fence").Children() {
				p.leader.ok(r.Child("fenced").Write([]byte("1"))) // the administrator is wrong
			}
		}
		close(held)
		go func() { <-u.m.Fenced(); u.m.Abort() }()
		if err := <-result; err == nil {
			t.Error("the fsync of a fenced mount has succeeded")
		}
		u.m.Abort()
		h.run.Load().kill()
		p.leader.ok(p.leader.m.Close(t.Context()))
		checkDisks(t, "at the end", disks{p.c.disks[metaDisk].Disk, p.c.disks[dataDisk].Disk})
	})
}
