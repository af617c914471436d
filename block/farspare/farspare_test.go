// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package farspare_test

import (
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testvolume"
)

type world struct {
	*farspare.Writer
	t      *testing.T
	data   *simdisk.Disk
	super  *format.Super
	errors int
}

func run(t *testing.T, fn func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		meta, data := testvolume.Format(t, testvolume.Options{})
		super, err := block.ReadSuper(meta)
		if err != nil {
			t.Fatal(err)
		}
		w := &world{t: t, data: data, super: super}
		w.start()
		fn(w)
	})
}

func (w *world) start() {
	w.Writer = farspare.StartWriter(w.data, func() bool { return true }, func(error) { w.errors++ })
}

func (w *world) commit(seqs ...uint64) {
	for _, w.super.Seq = range seqs {
		w.Offer(w.super, false)
		synctest.Wait()
	}
}

func (w *world) expect(seq uint64) {
	w.t.Helper()
	synctest.Wait()
	c, err := farspare.Read(w.data, w.super.Hdr.Fsid)
	if err != nil || c == nil || c.Super.Seq != seq || !c.Keyed {
		w.t.Errorf("want seq %d, got %+v, %v", seq, c, err)
	}
}

func (w *world) hang() chan<- struct{} {
	release := make(chan struct{})
	w.data.SetFault(func(simdisk.FaultOp) error { <-release; return nil })
	return release
}

func TestHungDevice(t *testing.T) {
	run(t, func(w *world) {
		release, before := w.hang(), w.data.Counters()
		w.commit(2, 3, 4, 5)
		close(release)
		w.expect(5)
		if now := w.data.Counters(); now.Writes != before.Writes+2 || now.Flushes != before.Flushes {
			w.t.Errorf("from %+v to %+v", before, now)
		}

		release = w.hang()
		w.commit(6, 7)
		w.Close()
		close(release)
		w.expect(6)
	})
}

func TestTornWritesLeaveACopy(t *testing.T) {
	run(t, func(w *world) {
		w.commit(7, 8, 9)
		w.Close()
		w.start()
		defer w.Close()
		var failed []int64
		w.data.SetFault(func(op simdisk.FaultOp) error {
			if !op.Write {
				return nil
			}
			failed = append(failed, op.Off)
			return simdisk.ErrInjected
		})
		w.commit(10, 11)
		for i, off := range failed {
			w.data.Corrupt(off+600+int64(i), 1)
		}
		w.expect(9)
		if w.errors != 2 {
			w.t.Errorf("%d errors were reported", w.errors)
		}
		w.data.SetFault(nil)
		w.commit(3) // the user has accepted an older metadata device
		w.expect(3)
	})
}
