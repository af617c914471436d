// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/format/treecall"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

func (m *mount) treeCall(data []byte) *volume.TreeCall {
	return &volume.TreeCall{
		Volume: m.v(), Caller: root, Top: rootIno, MaxSize: math.MaxUint64, DataLen: uint64(len(data)),
		IsOpen: func(format.Ino) bool { return false },
		Load:   func(off uint64, b []byte) error { copy(b, data[off:]); return nil },
		Store:  func(off uint64, b []byte) error { copy(data[off:], b); return nil },
		Errno: func(err error) (errno syscall.Errno) {
			if err != nil && !errors.As(err, &errno) {
				return syscall.EIO
			}
			return errno
		},
	}
}

// treeFile returns the contents of file i, whose second block is a hole.
func treeFile(i int) []byte {
	b := pattern(9000+i%20*7001, byte(i))
	clear(b[4096:8192])
	return b
}

// putFiles puts the files [from, to) into the root, and returns how many it has made.
func (m *mount) putFiles(from, to int) (made int) { return m.putFilesWith(0, from, to) }

// putFilesWith is putFiles with further flags.
func (m *mount) putFilesWith(flags treecall.Flags, from, to int) (made int) {
	var list []treecall.Entry
	var data []byte
	for i := from; i < to; i++ {
		b := treeFile(i)
		e := treecall.Entry{Name: fmt.Sprint(i), Off: uint64(len(data)), Flags: treecall.Sparse | treecall.SetMtime}
		e.Item = format.Inode{Mode: syscall.S_IFREG, Size: uint64(len(b)), Mtime: format.Timespec{Sec: uint64(i)}}
		e.Flags |= flags
		e.Xattrs.Add("user.name", []byte(e.Name))
		list = append(list, e)
		data = append(append(data, b...), bytes.Repeat([]byte{1}, -len(b)&4095)...)
	}
	for _, e := range list[:m.treeCall(data).Put(list)] {
		if e.Err == 0 {
			made++
		}
	}
	return made
}

// wholeFiles checks the files of putFiles with a get and with ordinary reads, and counts them.
func (m *mount) wholeFiles(t *testing.T) (n int) {
	t.Helper()
	data := make([]byte, 3<<19)
	for pos := uint64(1); pos != 0; {
		list, next, err := m.treeCall(data).Get("", pos, treecall.MaxList)
		ok(t, err)
		for _, e := range list {
			want := treeFile(int(e.Item.Mtime.Sec))
			if !bytes.Equal(m.read(t, e.Ino), want) || !bytes.Equal(data[e.Off:][:e.Item.Size], want) ||
				!bytes.Equal(e.Xattrs, format.AppendXattr(nil, "user.name", []byte(e.Name))) ||
				e.Item.OnlineBlocks != uint64(len(want)-1)/4096 {
				t.Errorf("a file is not whole: %+v", e)
			}
		}
		n += len(list)
		pos = next
	}
	return n
}

func TestTreeCallsWithPowerCuts(t *testing.T) {
	var images []crashImage
	rng := testenv.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m := w.mount(mountOptions{})
		var mu sync.Mutex
		durable := 0
		cut := func(simdisk.FaultOp) {
			mu.Lock()
			defer mu.Unlock()
			keep := rng.IntN(101)
			images = append(images, crashImage{w.meta.Crash(rng, keep), w.data.Crash(rng, keep), durable})
		}
		promise := func(files int) {
			mu.Lock()
			defer mu.Unlock()
			durable = files
		}
		w.meta.OnWrite(cut)
		w.data.OnWrite(func(op simdisk.FaultOp) {
			if op.Len == 1<<20 { // a commit during the call
				m.Engine.SyncAsync()
			}
		})
		for i := 0; i < 80; i += 40 {
			m.putFiles(i, i+40)
			ok(t, m.v().Fsync(root, rootIno))
			promise(i + 40)
		}
		for _, flags := range []treecall.Flags{treecall.UnlinkFirst, treecall.Replace} { // no name may be missing
			if n := m.putFilesWith(flags, 0, 80); n != 80 {
				t.Errorf("%d files were replaced", n)
			}
			ok(t, m.v().Fsync(root, rootIno))
		}
		promise(0)
		if n, err := m.treeCall(nil).Remove("", make([]uint64, 1)); n != 80 || err != nil {
			t.Errorf("%d files were removed: %v", n, err)
		}
		ok(t, m.v().Fsync(root, rootIno))
		w.meta.OnWrite(nil)
		m.close()
	})
	for i, step := rng.IntN(len(images)/6), len(images)/6; i < len(images); i += step {
		synctest.Test(t, func(t *testing.T) {
			w := openWorld(t, images[i].meta, images[i].data)
			defer w.confirmDeath()()
			m := w.mount(mountOptions{})
			if n := m.wholeFiles(t); n < images[i].synced {
				t.Errorf("%d files are left of %d", n, images[i].synced)
			}
			m.close()
			w.check()
		})
	}
}

func TestTreeCallsOnFailingDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m := w.mount(mountOptions{})
		made := m.putFiles(0, 5)
		ok(t, m.v().Commit(root))
		w.data.SetFault(func(simdisk.FaultOp) error { return simdisk.ErrInjected })
		data := make([]byte, 1<<20)
		list, _, err := m.treeCall(data).Get("", 0, treecall.MaxList)
		if err != nil || len(list) != 5 || list[0].Flags != 0 || bytes.Count(data, []byte{0}) != len(data) {
			t.Errorf("a get without the device: %v, %+v", err, list)
		}
		made += m.putFiles(5, 30)
		synctest.Wait()
		if n := m.putFiles(30, 35); n != 0 {
			t.Errorf("%d files were made after the failure was known", n)
		}
		w.data.SetFault(nil)
		m.close()
		m = w.mount(mountOptions{})
		if n := m.wholeFiles(t); n != made {
			t.Errorf("%d files are there, and %d were made", n, made)
		}
		m.close()
		w.check()
	})
}

func TestPutOnFullVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSized(t, 2, diskSize, 16<<20)
		m := w.mount(mountOptions{})
		made := m.putFiles(0, 240)
		if n := m.wholeFiles(t); n != made || n < 100 || n == 240 {
			t.Errorf("%d files are there, and %d were made", n, made)
		}
		m.close()
		w.check()
	})
}

// TestRemovalContinues needs two calls, and leaves what is in use and what is too deep.
func TestRemovalContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m := w.mount(mountOptions{})
		dir, fifo := format.Inode{Mode: syscall.S_IFDIR}, format.Inode{Mode: syscall.S_IFIFO}
		list := []treecall.Entry{{Name: "a", Item: dir}, {Name: "b", Item: dir}, {Dir: "b", Name: "c", Item: dir},
			{Dir: "b/c", Name: "deep", Item: fifo}, {Dir: "b", Name: "last", Item: fifo}}
		for i := range 4200 {
			list = append(list, treecall.Entry{Dir: "a", Name: fmt.Sprint(i), Item: fifo})
		}
		m.treeCall(nil).Put(list)
		must[volume.Attr](t)(m.v().Lookup(root, list[0].Ino, "7"))
		cursor := make([]uint64, 2)
		for i, want := range []int{4094, 106} {
			if n, err := m.treeCall(nil).Remove("", cursor); n != want || err != nil || (cursor[0] == 0) != (i == 1) {
				t.Errorf("call %d: %d, %v, %v", i, n, err, cursor)
			}
		}
		m.close()
		w.check()
	})
}

// FuzzPut puts any list, with and without paths. The checker must find no damage.
func FuzzPut(f *testing.F) {
	file, link := format.Inode{Mode: syscall.S_IFREG, Size: 5000}, format.Inode{Mode: syscall.S_IFLNK, Size: 9}
	var seed []byte
	for _, e := range []treecall.Entry{
		{Name: "good", Item: file}, {Name: "a/b", Item: file}, {Name: "..", Item: file}, {Name: "no type"},
		{Name: "a", Item: file, Off: 4096}, {Name: "b", Item: file, Off: 1}, {Name: "c", Item: file, Off: 1<<64 - 4096},
		{Name: "d", Item: file, Target: "t"}, {Name: "e", Item: link}, {Name: "f", Item: link, Target: "\x00"},
		{Name: "g", Item: file, Xattrs: []byte{9}}, {Dir: "good", Name: "h", Item: file},
		{Name: "good", Item: file, Flags: treecall.Existing}, {Name: "i", Item: file, Guard: 1},
	} {
		seed = e.Append(seed)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 2)
			m := w.mount(mountOptions{})
			list, _ := treecall.Parse(nil, b)
			call := m.treeCall(make([]byte, 8192))
			for i, e := range list[:call.Put(list)] {
				if bytes.Equal(b, seed) && (e.Err == 0) != (i == 0) {
					t.Errorf("%+v", e)
				}
			}
			call.Options = treecall.ByNumber
			call.Put(list)
			m.close()
			w.check()
		})
	})
}
