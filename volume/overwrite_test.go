// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
	"scoutfs/volume"
)

// filledFile makes a file of n blocks, each filled with b.
func filledFile(t *testing.T, v *volume.Volume, name string, n int, b byte) volume.Attr {
	t.Helper()
	a, err := v.Create(root, rootIno, name, 0o644)
	ok(t, err)
	data := block.AlignedBuf(n * blockSize)
	defer block.FreeBuf(data)
	copy(data, bytes.Repeat([]byte{b}, len(data)))
	_, a, err = v.Write(root, a.Ino, 0, data, volume.WriteDirect)
	ok(t, err)
	return a
}

// writeBlock writes one block, directly.
func writeBlock(v *volume.Volume, ino format.Ino, at int, b byte) (volume.Attr, error) {
	data := block.AlignedBuf(blockSize)
	defer block.FreeBuf(data)
	copy(data, bytes.Repeat([]byte{b}, blockSize))
	_, a, err := v.Write(&volume.Caller{}, ino, int64(at)*blockSize, data, volume.WriteDirect)
	return a, err
}

// Direct writes inside of a file are on the device at the same time, and so are reads. Each counts
// as a change.
func TestDirectWritesRunAtOnce(t *testing.T) {
	w := newWorld(t, 2)
	// A commit would wait for the writes that the device holds, and delay the other writes.
	m := w.mount(mountOptions{txn: func(o *txn.Options) { o.CommitInterval = time.Hour }})
	const writers = 8
	a := filledFile(t, m.v(), "f", writers, 1)
	var n atomic.Int32
	all := make(chan struct{})
	w.data.SetFault(func(op simdisk.FaultOp) error {
		if op.Flush || op.Off < fileDataOff {
			return nil
		}
		if n.Add(1) == writers+1 {
			close(all)
		}
		select {
		case <-all:
		case <-time.After(testenv.Patience):
			t.Error("transfers wait for each other")
		}
		return nil
	})
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() {
			_, err := writeBlock(m.v(), a.Ino, i, byte(2+i))
			ok(t, err)
		})
	}
	buf := block.AlignedBuf(blockSize)
	defer block.FreeBuf(buf)
	_, err := m.v().Read(root, a.Ino, 0, buf)
	ok(t, err)
	wg.Wait()
	w.data.SetFault(nil)
	after, err := m.v().Getattr(root, a.Ino)
	ok(t, err)
	if got := after.DataVersion - a.DataVersion; got != writers {
		t.Errorf("the data version grew by %d, want %d", got, writers)
	}
	for i := range writers {
		_, err := m.v().Read(root, a.Ino, int64(i)*blockSize, buf)
		ok(t, err)
		if !bytes.Equal(buf, bytes.Repeat([]byte{byte(2 + i)}, blockSize)) {
			t.Errorf("block %d has %d", i, buf[0])
		}
	}
	m.close()
	w.check()
}

// Calls that take blocks away from a file or give them to another one wait for direct writes to
// them: what such a write stores is in the file that has the block when it returns, and in no other
// one later.
func TestDirectWritesAndMovedBlocks(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	v := m.v()
	const blocks = 16
	a := filledFile(t, v, "f", blocks, 1)
	var stop atomic.Bool
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			for n := i; !stop.Load(); n += 3 {
				_, err := writeBlock(v, a.Ino, n%blocks, 2)
				ok(t, err)
			}
		})
	}
	buf, again := block.AlignedBuf(blocks*blockSize), block.AlignedBuf(blocks*blockSize)
	defer block.FreeBuf(buf)
	defer block.FreeBuf(again)
	for range 30 {
		to, err := v.Tmpfile(root, rootIno, 0o600)
		ok(t, err)
		ok(t, v.MoveBlocks(root, &volume.Move{From: a.Ino, To: to.Ino, Len: blocks * blockSize}))
		_, err = v.Read(root, to.Ino, 0, buf)
		ok(t, err)
		time.Sleep(time.Millisecond)
		_, err = v.Read(root, to.Ino, 0, again)
		ok(t, err)
		if !bytes.Equal(buf, again) {
			t.Fatal("a write to one file changed another one")
		}
		v.Forget(to.Ino, 1)
		for _, size := range []uint64{0, blocks * blockSize} {
			_, err = v.Setattr(root, a.Ino, &volume.SetAttr{Valid: volume.SetSize, Size: size})
			ok(t, err)
		}
		time.Sleep(time.Millisecond)
	}
	stop.Store(true)
	wg.Wait()
	m.close()
	w.check()
}
