// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/txn"
	"scoutfs/volume"
)

// holds fails the test unless a file has exactly these contents.
func (m *mount) holds(t *testing.T, what string, ino format.Ino, want []byte) {
	t.Helper()
	buf := make([]byte, len(want)+1)
	if n := must[int](t)(m.v().Read(root, ino, 0, buf)); !bytes.Equal(buf[:n], want) {
		t.Errorf("%s: %d bytes that differ from the %d expected", what, n, len(want))
	}
}

// The kernel takes a size from 2^63 on for damage, and refuses all access to the file.
func TestMoveBeyondLargestSize(t *testing.T) {
	m := one(t)
	src, to := m.create(t, "src", pattern(blockSize, 1)), m.create(t, "to", nil)
	move := func(off uint64) error {
		return m.v().MoveBlocks(root, &volume.Move{From: src.Ino, To: to.Ino, Len: blockSize, ToOff: off})
	}
	for _, off := range []uint64{1<<63 - blockSize, 1 << 63, 1<<64 - blockSize} {
		wantErr(t, "move", move(off), syscall.EFBIG)
	}
	ok(t, move(1<<63-2*blockSize))
}

// A large truncation removes its extents in the background. Until then they are not part of the
// file.
func TestArchiveCallsDuringTruncation(t *testing.T) {
	m := one(t)
	v := m.v()
	old, moved := pattern(4*blockSize, 1), pattern(blockSize, 2)
	truncated := func(name string) volume.Attr {
		a := m.create(t, name, old)
		m.edit(t, a.Ino, func(in *format.Inode) { in.Flags |= format.InodeTruncate; in.Size = blockSize })
		return a
	}
	for name, holes := range map[string]int{"onto removed data": 1, "behind removed data": 4} {
		src, to := m.create(t, "src "+name, moved), truncated(name)
		ok(t, v.MoveBlocks(root, &volume.Move{
			From: src.Ino, To: to.Ino, Len: blockSize, ToOff: uint64(1+holes) * blockSize,
		}))
		m.holds(t, name, to.Ino, bytes.Join([][]byte{old[:blockSize], make([]byte, holes*blockSize), moved}, nil))
	}
	a := truncated("punched")
	ok(t, v.PunchOffline(root, a.Ino, blockSize, 3*blockSize, a.DataVersion))
}

// After a crash the last block of a file can hold data behind its end, of an append that was not
// committed.
func TestMoveHidesDataBehindTheEnd(t *testing.T) {
	m := one(t)
	data := bytes.Repeat([]byte{1}, blockSize)
	src, to := m.create(t, "src", data), m.create(t, "to", data)
	for _, a := range []volume.Attr{src, to} {
		m.edit(t, a.Ino, func(in *format.Inode) { in.Size = 100 })
	}
	whole := m.create(t, "whole", data)
	ok(t, m.v().MoveBlocks(root, &volume.Move{From: whole.Ino, To: to.Ino, Len: blockSize, ToOff: 2 * blockSize}))
	ok(t, m.v().MoveBlocks(root, &volume.Move{From: src.Ino, To: to.Ino, Len: 100, ToOff: blockSize}))
	cut := append(data[:100:100], make([]byte, blockSize-100)...)
	m.holds(t, "destination", to.Ino, bytes.Join([][]byte{cut, cut, data}, nil))
}

// The kernel does not lock an inode for an ioctl, so a release can come between two transactions of
// a move. Offline extents must stay in the file that the archive has a copy of.
func TestMoveMeetsRelease(t *testing.T) {
	m := one(t)
	v := m.v()
	const extents = 400
	src, to := m.create(t, "src", nil), m.create(t, "to", nil)
	for i := range extents {
		m.write(t, src.Ino, int64(2*i*blockSize), pattern(blockSize, 1))
	}
	done := make(chan error, 1)
	go func() {
		done <- v.MoveBlocks(root, &volume.Move{From: src.Ino, To: to.Ino, Len: 2 * extents * blockSize})
	}()
	for len(done) == 0 {
		a := must[volume.Attr](t)(v.Getattr(root, src.Ino))
		if a.OnlineBlocks == extents {
			continue
		}
		if err := v.Release(root, src.Ino, (2*extents-2)*blockSize, blockSize, a.DataVersion); err != syscall.ESTALE {
			ok(t, err)
			break
		}
	}
	if err := <-done; err != syscall.ENODATA {
		ok(t, err)
	}
	if a := must[volume.Attr](t)(v.Getattr(root, to.Ino)); a.OfflineBlocks != 0 {
		t.Errorf("the destination has %d offline blocks", a.OfflineBlocks)
	}
}

// lateKernel writes a page back only when it is waited for, as old kernels may.
type lateKernel struct {
	testvolume.IdleKernel
	write       func()
	invalidated atomic.Int32
}

func (k *lateKernel) InvalidateInode(format.Ino, bool) bool {
	k.invalidated.Add(1)
	return true
}

func (k *lateKernel) SyncPages([]format.Ino) {
	if write := k.write; write != nil {
		k.write = nil
		write()
	}
}

func TestReleaseWaitsForDroppedPages(t *testing.T) {
	w, k := newWorld(t, 2), &lateKernel{}
	m := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
	v := m.v()
	a := m.create(t, "f", pattern(blockSize, 1))
	ok(t, v.OpenForWriting(root, a.Ino, true))
	k.write = func() {
		_, _, err := v.Write(&volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}, a.Ino, 0,
			pattern(blockSize, 2), 0)
		ok(t, err)
	}
	wantErr(t, "release", v.Release(root, a.Ino, 0, blockSize, a.DataVersion), syscall.ESTALE)
	v.CloseWritable(a.Ino)
	m.close()
	w.check()
}

// A release drops the pages with one notification. It sends a second one only if its block counts
// have another sum.
func TestReleaseNotifications(t *testing.T) {
	w, k := newWorld(t, 2), &lateKernel{}
	m := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
	v := m.v()
	written, preallocated := m.create(t, "written", pattern(blockSize, 1)), m.create(t, "preallocated", nil)
	ok(t, v.Fallocate(root, preallocated.Ino, 0, 0, blockSize))
	for ino, want := range map[format.Ino]int32{written.Ino: 1, preallocated.Ino: 2} {
		k.invalidated.Store(0)
		ok(t, v.Release(root, ino, 0, blockSize, must[volume.Attr](t)(v.Getattr(root, ino)).DataVersion))
		if n := k.invalidated.Load(); n != want {
			t.Errorf("inode %d: %d notifications, want %d", ino, n, want)
		}
	}
	m.close()
	w.check()
}

// Blocks that are dirty in the write-back cache are freed or moved, and another mount writes at
// once. The old contents must not reach the device after the new ones.
func TestArchiveCallsOnDirtyBlocks(t *testing.T) {
	const size = 8 * blockSize
	w := newWorld(t, 2)
	noTimer := mountOptions{txn: func(o *txn.Options) { o.CommitInterval = time.Hour }}
	m, other := w.mount(noTimer), w.mount(noTimer)
	v, rng := m.v(), rand.New(rand.NewPCG(3, 3))
	release := func(a volume.Attr) { ok(t, v.Release(root, a.Ino, 0, size, a.DataVersion)) }
	want := map[format.Ino][]byte{}
	for name, change := range map[string]func(a volume.Attr) format.Ino{
		"release and stage": func(a volume.Attr) format.Ino {
			release(a)
			must[int](t)(v.Stage(root, a.Ino, a.DataVersion, 0, size, from(random(rng, size))))
			return a.Ino
		},
		"release and punch": func(a volume.Attr) format.Ino {
			release(a)
			ok(t, v.PunchOffline(root, a.Ino, 0, size, a.DataVersion))
			return a.Ino
		},
		"truncate": func(a volume.Attr) format.Ino {
			must[volume.Attr](t)(v.Setattr(root, a.Ino, &volume.SetAttr{Valid: volume.SetSize, Size: 100}))
			return a.Ino
		},
		"move": func(a volume.Attr) format.Ino {
			to := m.create(t, "destination", nil)
			ok(t, v.MoveBlocks(root, &volume.Move{From: a.Ino, To: to.Ino, Len: size}))
			return to.Ino
		},
	} {
		ino := change(m.create(t, name, random(rng, size)))
		want[ino] = random(rng, size)
		_, _, err := other.v().Write(root, ino, 0, want[ino], volume.WriteDirect)
		ok(t, err)
	}
	m.close() // writes what it still has
	for ino, data := range want {
		other.holds(t, "file", ino, data)
	}
	other.close()
	w.check()
}
