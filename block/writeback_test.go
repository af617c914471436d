// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/block/blocktest"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

func newWriteback(t *testing.T) (*block.Writeback, *simdisk.Disk) {
	disk := simdisk.New(64<<20, simdisk.Options{})
	w := block.NewWriteback(disk)
	t.Cleanup(w.Discard)
	return w, disk
}

// writeBlocks fills n blocks from the first with a byte, through Do or Buffer.
func writeBlocks(do func([]block.Op) error, first, n int, with byte) error {
	buf := block.AlignedBuf(n << 12)
	defer block.FreeBuf(buf)
	copy(buf, bytes.Repeat([]byte{with}, len(buf)))
	return do([]block.Op{{Write: true, Off: int64(first) << 12, Buf: buf}})
}

// wantBlocks checks that the blocks from the first on are filled with the bytes of want.
func wantBlocks(t *testing.T, d block.Device, first int, want ...byte) {
	t.Helper()
	buf := block.AlignedBuf(len(want) << 12)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(d, buf, int64(first)<<12); err != nil {
		t.Error(err)
	}
	for i, b := range want {
		if got := buf[i<<12:][:4096]; bytes.Count(got, []byte{b}) != 4096 {
			t.Errorf("block %d has %d, want %d", first+i, got[0], b)
		}
	}
}

func TestWritebackIsDevice(t *testing.T) {
	blocktest.Run(t, func(t *testing.T) block.Device {
		w, _ := newWriteback(t)
		return w
	})
}

func TestWritebackJoinsNeighbours(t *testing.T) {
	w, disk := newWriteback(t)
	for i := range 300 { // each block three times, as small appends do
		if err := writeBlocks(w.Buffer, 7+i/3, 1, byte(i)); err != nil {
			t.Fatal(err)
		}
		wantBlocks(t, w, 7+i/3, byte(i))
	}
	if err := writeBlocks(w.Buffer, 1<<20, 1, 1); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("a write behind the end: %v", err)
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	if c := disk.Counters(); c.Reads != 0 || c.Writes != 1 || c.Flushes != 1 || c.BytesWritten != 100<<12 {
		t.Errorf("%+v, want one write of 100 blocks and one flush", c)
	}
}

// Goroutines with blocks of their own mix buffered and direct writes, reads and flushes.
func TestWritebackModel(t *testing.T) {
	seed := testenv.Seed(t)
	w, disk := newWriteback(t)
	const share = 600
	model := make([]byte, 4*share)
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(g)))
			for i := range 300 {
				n := 1 + rng.IntN(1<<rng.IntN(8))
				first := g*share + rng.IntN(share-n)
				part := model[first:][:n]
				var err error
				switch k := rng.IntN(40); {
				case k == 0:
					err = w.Flush()
					wantBlocks(t, disk.Crash(rng, 0), g*share, model[g*share:][:share]...)
				case k < 15:
					wantBlocks(t, w, first, part...)
				case k < 17:
					copy(part, bytes.Repeat([]byte{byte(i)}, n))
					err = writeBlocks(w.Do, first, n, byte(i))
					wantBlocks(t, disk, first, part...)
				default:
					copy(part, bytes.Repeat([]byte{byte(i)}, n))
					err = writeBlocks(w.Buffer, first, n, byte(i))
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	wantBlocks(t, disk, 0, model...)
}

func TestWritebackKeepsFailedWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, disk := newWriteback(t)
		disk.SetFault(func(op simdisk.FaultOp) error {
			if op.Write {
				return simdisk.ErrInjected
			}
			return nil
		})
		if err := writeBlocks(w.Buffer, 0, 256, 1); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for what, err := range map[string]error{
			"flush":                  w.Flush(),
			"write of a clean block": writeBlocks(w.Buffer, 256, 1, 2),
			"write of a dirty block": writeBlocks(w.Buffer, 255, 1, 2),
		} {
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("%s: %v, want EIO", what, err)
			}
		}
		wantBlocks(t, w, 254, 1, 1, 0)
		disk.SetFault(nil)
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		wantBlocks(t, disk, 254, 1, 1, 0)
	})
}

func TestWritebackIsBoundedWhileDeviceHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, disk := newWriteback(t)
		answer := make(chan struct{})
		disk.SetFault(func(simdisk.FaultOp) error { <-answer; return nil })
		var done atomic.Int32
		go func() {
			for i := range 40 {
				if err := writeBlocks(w.Buffer, i*256, 256, byte(i)); err != nil {
					t.Error(err)
				}
				done.Add(1)
			}
		}()
		synctest.Wait()
		if n := done.Load(); n != 32 {
			t.Errorf("%d MiB are buffered, want 32", n)
		}
		wantBlocks(t, w, 255, 0, 1)
		close(answer)
		synctest.Wait()
		if err := w.Flush(); err != nil || done.Load() != 40 {
			t.Fatalf("%d writes ended, flush: %v", done.Load(), err)
		}
		wantBlocks(t, disk, 39*256-1, 38, 39)
	})
}

// slowDevice answers each batch after the time that delay returns for it.
type slowDevice struct {
	block.Device
	delay func(ops []block.Op) time.Duration
}

func (d slowDevice) Do(ops []block.Op) error {
	time.Sleep(d.delay(ops))
	return d.Device.Do(ops)
}

// A stream of 2 GiB/s needs 10 MiB in flight on a device that answers after 5 ms.
func TestWritebackWaitsOfStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wait = 5 * time.Millisecond
		disk := simdisk.New(128<<20, simdisk.Options{})
		w := block.NewWriteback(slowDevice{disk, func([]block.Op) time.Duration { return wait }})
		start := time.Now()
		for i := range 112 {
			if err := writeBlocks(w.Buffer, i*256, 256, byte(i)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Microsecond) // it gives the writes an order
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if waits := time.Since(start) / wait; waits != 4 {
			t.Errorf("112 MiB have taken %d waits in a row, want 4", waits)
		}
	})
}

// The first write of a block is slower than all later ones, which must not overtake it.
func TestWritebackKeepsOrderOfBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := simdisk.New(64<<20, simdisk.Options{})
		w := block.NewWriteback(slowDevice{disk, func(ops []block.Op) time.Duration {
			if ops[0].Buf[0] == 1 {
				return time.Second
			}
			return time.Millisecond
		}})
		err := errors.Join(writeBlocks(w.Buffer, 0, 256, 1), writeBlocks(w.Buffer, 255, 1024, 2), w.Flush())
		if err != nil {
			t.Fatal(err)
		}
		wantBlocks(t, disk, 254, 1, 2, 2)
	})
}

// Of several batches in flight one fails. A flush succeeds only when that one is written too.
func TestWritebackRepeatsOneOfSeveralBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := simdisk.New(64<<20, simdisk.Options{})
		w := block.NewWriteback(slowDevice{disk, func([]block.Op) time.Duration { return time.Millisecond }})
		disk.SetFault(func(op simdisk.FaultOp) error {
			if op.Write && op.Off == 1<<20 {
				return simdisk.ErrInjected
			}
			return nil
		})
		for i := range 7 {
			if err := writeBlocks(w.Buffer, i*256, 256, byte(i+1)); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Flush(); !errors.Is(err, syscall.EIO) {
			t.Errorf("flush: %v, want EIO", err)
		}
		disk.SetFault(nil)
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		after := disk.Crash(rand.New(rand.NewPCG(1, 1)), 0)
		for i := range 7 {
			wantBlocks(t, after, i*256, byte(i+1))
		}
	})
}

// Flush reaches the device only after a write that has succeeded.
func TestWritebackFlushesOnlyWrites(t *testing.T) {
	d := simdisk.New(1<<20, simdisk.Options{})
	w, buf := block.NewWriteback(d), block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for _, step := range []struct {
		name    string
		do      func()
		flushes int64
	}{
		{"nothing", func() {}, 0},
		{"read", func() { _ = block.ReadAt(w, buf, 0) }, 0},
		{"write", func() { _ = block.WriteAt(w, buf, 0) }, 1},
		{"failed write", func() { _ = block.WriteAt(w, buf, d.Size()) }, 0},
		{"buffered write", func() { _ = w.Buffer([]block.Op{{Write: true, Buf: buf}}) }, 1},
		{"write of an earlier daemon", w.ExpectWrites, 1},
	} {
		before := d.Counters().Flushes
		step.do()
		if err := errors.Join(w.Flush(), w.Flush()); err != nil {
			t.Fatal(err)
		}
		if got := d.Counters().Flushes - before; got != step.flushes {
			t.Errorf("%s: %d flushes, want %d", step.name, got, step.flushes)
		}
	}
}
