// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/tests/rig/simdisk"
	"scoutfs/volume"
)

func (f *versionFile) syncData() { ok(f.t, f.m.v().Fdatasync(root, f.ino)) }

func (f *versionFile) put(off int64, flags uint32) {
	_, _, err := f.m.v().Write(root, f.ino, off, []byte("new"), flags)
	ok(f.t, err)
}

func TestFdatasyncCosts(t *testing.T) { synctest.Test(t, testFdatasyncCosts) }

func testFdatasyncCosts(t *testing.T) {
	w := newWorld(t, 2)
	m, other := w.quietMount(), w.quietMount()
	v := m.v()
	type file = *versionFile
	nothing, direct, buffered := func(file) {}, func(f file) { f.overwrite(3) }, func(f file) { f.put(10, 0) }
	fallocate := func(mode uint32) func(file) {
		return func(f file) { ok(t, v.Fallocate(root, f.ino, mode|volume.FallocKeepSize, 0, blockSize)) }
	}
	for _, c := range []struct {
		name             string
		committed, do    func(file)
		commits, flushes int
	}{
		{"no change", nothing, nothing, 0, 0},
		{"a direct overwrite", nothing, direct, 0, 1},
		{"a buffered overwrite", nothing, buffered, 0, 1},
		{"O_DSYNC", nothing, func(f file) { f.put(10, volume.WriteDataSync) }, 0, 1},
		{"O_SYNC", nothing, func(f file) { f.put(10, volume.WriteDataSync|volume.WriteSync) }, 1, 1},
		{"an fsync after it", nothing, func(f file) { direct(f); f.syncData(); f.sync() }, 1, 1},
		{"a version that is read after it", nothing, func(f file) { direct(f); f.syncData(); f.see() }, 1, 1},
		{"growth inside the last block", nothing, func(f file) { f.put(versionFileSize-1, 0) }, 1, 1},
		{"a hole", fallocate(volume.FallocPunchHole), buffered, 1, 1},
		{"a preallocated block", fallocate(volume.FallocZeroRange), buffered, 1, 1},
		{"a version that was seen", func(f file) { f.see() }, direct, 1, 1},
		{"the next overwrite of such a file", func(f file) { f.see(); direct(f) }, direct, 0, 1},
		{"a lock that was elsewhere", func(f file) { must[volume.Attr](t)(other.v().Getattr(root, f.ino)) },
			direct, 1, 1},
		{"a change of another file", nothing, func(f file) { m.create(t, "another", nil); direct(f) }, 1, 1},
		{"a set-user-id bit that goes", func(f file) {
			must[volume.Attr](t)(v.Setattr(root, f.ino, &volume.SetAttr{Valid: volume.SetMode, Mode: 0o4755}))
		}, func(f file) { f.put(10, volume.WriteKillPriv) }, 1, 1},
		{"capabilities that go", func(f file) {
			ok(t, v.Setxattr(root, f.ino, "security.capability", make([]byte, 20), 0))
		}, buffered, 1, 1},
	} {
		f := w.newVersionFile(t, m, c.name)
		c.committed(f)
		f.sync()
		before := w.data.Counters().Flushes
		commits, _ := f.cost(func() { c.do(f); f.syncData() })
		flushes := int(w.data.Counters().Flushes - before)
		left := w.data.UnflushedFrom(fileDataOff)
		if commits != c.commits || flushes != c.flushes || left != 0 {
			t.Errorf("%s: %d commits and %d flushes leave %d blocks, want %d, %d and 0", c.name,
				commits, flushes, left, c.commits, c.flushes)
		}
	}
	other.close()
	m.close()
	w.check()
}

// heldFlush makes the next flush of the data device wait for its result.
func (w *world) heldFlush() chan<- error {
	result := make(chan error)
	var isTaken atomic.Bool
	w.data.SetFault(func(op simdisk.FaultOp) error {
		if op.Flush && !isTaken.Swap(true) {
			return <-result
		}
		return nil
	})
	return result
}

// Calls that arrive during a flush share the next one.
func TestFdatasyncDuringFlush(t *testing.T) { synctest.Test(t, testFdatasyncDuringFlush) }

func testFdatasyncDuringFlush(t *testing.T) {
	w := newWorld(t, 2)
	m := w.quietMount()
	var files []*versionFile
	for _, name := range []string{"late", "a", "b", "c", "d"} {
		files = append(files, w.newVersionFile(t, m, name))
	}
	write := func(f *versionFile) {
		f.overwrite(1)
		if err := m.v().Fdatasync(root, f.ino); err != nil {
			t.Errorf("inode %d: %v", f.ino, err)
		}
	}
	late, held, before := files[0], w.heldFlush(), w.data.Counters().Ops
	before -= w.data.Counters().Writes
	late.overwrite(2)
	var wg sync.WaitGroup
	for _, f := range files[1:] {
		wg.Go(func() { write(f) })
		synctest.Wait()
	}
	held <- nil
	wg.Wait()
	if c := w.data.Counters(); c.Ops-c.Writes-before != 2 {
		t.Errorf("%d flushes, want 2", c.Ops-c.Writes-before)
	}
	write(late)
	m.close()
	w.check()
}

func TestFdatasyncOnHungDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m := w.quietMount()
		f := w.newVersionFile(t, m, "file")
		held, cancel, done := w.heldFlush(), make(chan struct{}), make(chan error)
		f.overwrite(1)
		go func() { done <- m.v().Fdatasync(&volume.Caller{Cancel: cancel}, f.ino) }()
		synctest.Wait()
		m.create(t, "other calls go on", nil)
		close(cancel)
		wantErr(t, "a caller that is killed", <-done, syscall.EINTR)
		held <- nil
		f.syncData()
		if left := w.data.UnflushedFrom(fileDataOff); left != 0 {
			t.Errorf("the next caller leaves %d blocks", left)
		}
		m.close()
		w.check()
	})
}
