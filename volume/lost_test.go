// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/internal/test/simdisk"
	"scoutfs/volume"
)

// TestLostData checks which open files report data that the device lost: fsync fails once for every
// open file that had data in the transaction.
func TestLostData(t *testing.T) { synctest.Test(t, testLostData) }

func testLostData(t *testing.T) {
	w := newWorld(t, 2)
	var fail atomic.Bool
	w.data.SetFault(func(op simdisk.FaultOp) error {
		if op.Flush && fail.Swap(false) {
			return simdisk.ErrInjected
		}
		return nil
	})
	m := w.mount(mountOptions{})
	v := m.v()
	files := map[string]format.Ino{}
	for _, name := range []string{"a", "b", "before", "preallocated"} {
		files[name] = must[volume.Attr](t)(v.Create(root, rootIno, name, 0o600)).Ino
	}
	m.write(t, files["before"], 0, pattern(5000, 1))
	ok(t, v.Fsync(root, rootIno))

	open := func() *volume.Caller { return &volume.Caller{Open: v.Opened()} }
	a1, a2, b, other, dir := open(), open(), open(), open(), open()
	expect := func(what string, c *volume.Caller, ino format.Ino, want error) {
		t.Helper()
		err := v.Fsync(c, ino)
		if want != nil {
			wantErr(t, what, err, want.(syscall.Errno))
		} else if err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	lose := func() {
		t.Helper()
		m.write(t, files["a"], 0, pattern(10, 2))
		m.write(t, files["b"], 0, pattern(10, 3))
		must[volume.Attr](t)(v.Setattr(root, files["before"], &volume.SetAttr{Valid: volume.SetMode, Mode: 0o640}))
		ok(t, v.Fallocate(root, files["preallocated"], 0, 0, 100_000))
		fail.Store(true)
		ok(t, m.Engine.Commit(t.Context())) // as by time: no call waits that could return the error
		if fail.Load() {
			t.Fatal("no flush")
		}
	}
	lose()
	expect("first", a1, files["a"], syscall.EIO)
	late := open()
	m.write(t, files["a"], 0, pattern(10, 4))
	expect("first again, in a later transaction", a1, files["a"], nil)
	expect("the same file, opened twice", a2, files["a"], syscall.EIO)
	expect("another file", b, files["b"], syscall.EIO)
	expect("another file again", b, files["b"], nil)
	expect("opened when it was known", late, files["a"], nil)
	expect("only the mode was changed", other, files["before"], nil)
	expect("only space was allocated", other, files["preallocated"], nil)
	expect("all files", dir, 0, syscall.EIO)
	expect("all files again", dir, 0, nil)
	lose()
	expect("lost again", a1, files["a"], syscall.EIO)
	expect("opened before this loss", late, files["a"], syscall.EIO)
	expect("opened after it, before the error was reported", open(), files["b"], syscall.EIO)

	m.write(t, files["a"], 0, pattern(10, 5))
	fail.Store(true)
	_, _, err := v.Write(a1, files["b"], 0, pattern(10, 6), volume.WriteSync)
	wantErr(t, "write with O_DSYNC", err, syscall.EIO)
	expect("after that write", a1, files["b"], nil)
	expect("a file that a write to another file committed", a1, files["a"], syscall.EIO)
	m.close()
	w.check()
}
