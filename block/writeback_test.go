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

	"scoutfs/block"
	"scoutfs/block/blocktest"
	"scoutfs/internal/test/simdisk"
	"scoutfs/internal/test/testenv"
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
			for i := range 20 {
				if err := writeBlocks(w.Buffer, i*256, 256, byte(i)); err != nil {
					t.Error(err)
				}
				done.Add(1)
			}
		}()
		synctest.Wait()
		if n := done.Load(); n < 9 || n > 16 {
			t.Errorf("%d MiB are buffered, want a full batch and one that hangs", n)
		}
		wantBlocks(t, w, 255, 0, 1)
		close(answer)
		synctest.Wait()
		if err := w.Flush(); err != nil || done.Load() != 20 {
			t.Fatalf("%d writes ended, flush: %v", done.Load(), err)
		}
		wantBlocks(t, disk, 19*256-1, 18, 19)
	})
}
