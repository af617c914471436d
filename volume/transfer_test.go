// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/volume"
)

// submitter lets the test perform operations.
type submitter struct{ block.Device }

func (submitter) BeginOp(*block.Op) (int, bool) { return 0, true }
func (submitter) EndOp(*block.Op)               {}

// transferFile is a file of four written blocks, a hole, and half a block.
type transferFile struct {
	t        *testing.T
	w        *world
	v, other *volume.Volume
	ino      format.Ino
	buf      []byte
	x        volume.Transfer
}

// withTransferFile runs fn in fake time.
func withTransferFile(t *testing.T, name string, fn func(f *transferFile)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { useTransferFile(t, fn) })
	})
}

func useTransferFile(t *testing.T, fn func(f *transferFile)) {
	w := newWorld(t, 2)
	a, b := w.mount(mountOptions{meta: w.meta, data: submitter{w.data}}), w.mount(mountOptions{})
	f := &transferFile{t: t, w: w, v: a.v(), other: b.v(), buf: block.AlignedBuf(blockSize)}
	defer block.FreeBuf(f.buf)
	f.ino = must[volume.Attr](t)(f.v.Create(root, rootIno, "f", 0o600)).Ino
	ok(t, f.write(0, 4*blockSize, volume.WriteDirect))
	ok(t, f.write(5*blockSize, blockSize/2, volume.WriteDirect))
	fn(f)
	f.v.Forget(f.ino, 1)
	b.close()
	a.close()
}

func (f *transferFile) write(off int64, n int, flags uint32) error {
	_, _, err := f.v.Write(root, f.ino, off, bytes.Repeat([]byte{1}, n), flags)
	return err
}

func (f *transferFile) start(off int64, write bool) bool {
	return f.v.StartTransfer(&f.x, root, f.ino, off, f.buf, write)
}

func (f *transferFile) finish() bool {
	f.x.Op.Err = f.w.data.Do([]block.Op{f.x.Op})
	done, _ := f.x.TryFinish()
	return done
}

// awaitRefusal repeats a write until it is refused, and reports whether that happened.
func (f *transferFile) awaitRefusal() bool {
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		var x volume.Transfer
		if !f.v.StartTransfer(&x, root, f.ino, 0, f.buf, true) {
			return true
		}
		x.Op.Err = f.w.data.Do([]block.Op{x.Op})
		x.Finish()
	}
	return false
}

func (f *transferFile) version() uint64 {
	return must[volume.Attr](f.t)(f.v.Getattr(root, f.ino)).DataVersion
}

// A transfer starts only if nothing but its device operation is needed.
func TestTransferStarts(t *testing.T) {
	xattr := func(name string) func(*transferFile) error {
		return func(f *transferFile) error { return f.v.Setxattr(root, f.ino, name, []byte("1"), 0) }
	}
	for name, c := range map[string]struct {
		off         int64
		prepare     func(f *transferFile) error
		read, write bool
	}{
		"written":    {off: blockSize, read: true, write: true},
		"unaligned":  {off: 512},
		"hole":       {off: 4 * blockSize},
		"last block": {off: 5 * blockSize},
		"preallocated": {
			off: 4 * blockSize, prepare: func(f *transferFile) error {
				return f.v.Fallocate(root, f.ino, 0, 4*blockSize, blockSize)
			},
		},
		"dirty in memory": {prepare: func(f *transferFile) error { return f.write(0, 10, 0) }},
		"released": {
			prepare: func(f *transferFile) error { return f.v.Release(root, f.ino, blockSize, blockSize, f.version()) },
		},
		"lock elsewhere": {
			prepare: func(f *transferFile) error { return f.other.Setxattr(root, f.ino, "user.x", nil, 0) },
		},
		"committed":    {read: true, prepare: func(f *transferFile) error { return f.v.Commit(root) }},
		"xattr":        {read: true, write: true, prepare: xattr("user.x")},
		"capabilities": {read: true, prepare: xattr("security.capability")},
		"set-user-id": {read: true, prepare: func(f *transferFile) error {
			_, err := f.v.Setattr(root, f.ino, &volume.SetAttr{Valid: volume.SetMode, Mode: 0o4700})
			return err
		}},
		"retention": {read: true, prepare: func(f *transferFile) error {
			return f.v.SetAttrX(root, f.ino, &format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention})
		}},
		"new quota rule": {
			read: true, prepare: func(f *transferFile) error {
				return f.v.AddQuotaRule(root, rule(1, format.QuotaOpData, 0))
			},
		},
	} {
		withTransferFile(t, name, func(f *transferFile) {
			if c.prepare != nil {
				ok(f.t, c.prepare(f))
			}
			synctest.Wait()
			for i, want := range []bool{c.read, c.write} {
				if got := f.start(c.off, i == 1); got && !f.finish() || got != want {
					f.t.Errorf("write %t: started %t, want %t, or not finished", i == 1, got, want)
				}
			}
		})
	}
}

// While the device has a write, the file keeps its blocks and its lock, and no commit passes it.
// The test runs in real time: a truncation waits for a mutex, and fake time would stand still.
func TestTransferHolds(t *testing.T) {
	for name, call := range map[string]func(f *transferFile) error{
		"commit": func(f *transferFile) error { return f.v.Commit(root) },
		"truncate": func(f *transferFile) error {
			_, err := f.v.Setattr(root, f.ino, &volume.SetAttr{Valid: volume.SetSize, Size: 2 * blockSize})
			return err
		},
		"other mount": func(f *transferFile) error { _, err := f.other.Getattr(root, f.ino); return err },
	} {
		t.Run(name, func(t *testing.T) {
			useTransferFile(t, func(f *transferFile) { f.holdsUp(call) })
		})
	}
}

// holdsUp checks that call waits for a write that is under way, and that later writes wait for
// call.
func (f *transferFile) holdsUp(call func(*transferFile) error) {
	t, before := f.t, f.version()
	copy(f.buf, "new data")
	if !f.start(blockSize, true) {
		t.Fatal("not started")
	}
	ended := make(chan error, 1)
	go func() { ended <- call(f) }()
	if !f.awaitRefusal() {
		t.Error("other transfers overtake the call")
	}
	time.Sleep(50 * time.Millisecond)
	if len(ended) > 0 {
		t.Error("the call has not waited for the transfer")
	}
	if !f.finish() {
		t.Error("not finished")
	}
	ok(t, <-ended)
	got := make([]byte, blockSize)
	must[int](t)(f.other.Read(root, f.ino, blockSize, got))
	if !bytes.Equal(got, f.buf) || f.version() <= before {
		t.Errorf("read %q, data version %d after %d", got[:8], f.version(), before)
	}
}

func TestTransferFails(t *testing.T) {
	withTransferFile(t, "EIO", func(f *transferFile) {
		for _, write := range []bool{false, true} {
			if !f.start(0, write) {
				f.t.Fatal("not started")
			}
			if f.x.Op.Err = syscall.EIO; f.x.Finish() {
				f.t.Errorf("write %t: a failed operation counts as done", write)
			}
		}
	})
}
