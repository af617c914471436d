// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/invariants"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
	"scoutfs/volume"
)

// statfs is what is free once everything of the mount is committed.
func (m *mount) statfs(t testing.TB) format.NetStatfs {
	t.Helper()
	ok(t, m.v().Fsync(root, rootIno))
	return must[format.NetStatfs](t)(m.Client.Statfs(context.Background()))
}

// fill makes files in a new directory, each of so many bytes, until there are no data
// blocks.
func (m *mount) fill(t testing.TB, name string, size int64) (dir format.Ino) {
	t.Helper()
	v := m.v()
	dir = must[volume.Attr](t)(v.Mkdir(root, rootIno, name, 0o700)).Ino
	defer v.Forget(dir, 1)
	for i := 0; ; i++ {
		f := must[volume.Attr](t)(v.Create(root, dir, fmt.Sprint(i), 0o600)).Ino
		err := v.Fallocate(root, f, 0, 0, size)
		v.Forget(f, 1)
		if errors.Is(err, syscall.ENOSPC) {
			return dir
		}
		ok(t, err)
	}
}

// unshared is how many data blocks of a full volume a mount may keep for itself.
const unshared = 512

// TestMountsShareSpace fills the data device from one mount while other mounts hold much of
// it, then from two at once, and deletes on one mount what another one needs.
func TestMountsShareSpace(t *testing.T) {
	w := newSized(t, 2, diskSize, 12<<30, func(o *server.Options) { o.ShareWait = time.Hour })
	ms := []*mount{w.mount(mountOptions{}), w.mount(mountOptions{}), w.mount(mountOptions{})}
	a, b := ms[0], ms[1]
	total := a.statfs(t).FreeData
	full := func(when string) {
		t.Helper()
		if free := a.statfs(t).FreeData; free > 3*unshared {
			t.Errorf("%s: no space with %d of %d blocks free", when, free, total)
		}
	}
	first := a.fill(t, "a", 1<<30)
	full("one mount wrote")
	ok(t, a.v().Unlink(root, first, "0"))
	b.fill(t, "b", 200<<20)
	full("another mount had deleted")
	a.empty(t, rootIno)
	var wg sync.WaitGroup
	for i, m := range ms[:2] {
		wg.Go(func() { m.fill(t, fmt.Sprint("both", i), 100<<20) })
	}
	wg.Wait()
	full("two mounts wrote")
	b.empty(t, rootIno)
	testenv.Await(t, "all data blocks free", func() bool {
		return a.statfs(t).FreeData+b.statfs(t).FreeData == 2*total
	})
	for _, m := range ms {
		m.close()
	}
	w.check()
}

// TestDataFullAfterCrash kills a mount that had filled the data device. On the next
// one everything works that needs no data blocks, and deletion brings them back.
func TestDataFullAfterCrash(t *testing.T) {
	w := newSized(t, 2, diskSize, 256<<20)
	m := w.mount(mountOptions{})
	total := m.statfs(t).FreeData
	old := m.fill(t, "old", 16<<20)
	f := must[volume.Attr](t)(m.v().Lookup(root, old, "0")).Ino
	m.write(t, f, 0, pattern(8192, 1))
	ok(t, m.v().Fsync(root, f))
	m.kill()
	m = w.mount(mountOptions{})
	v := m.v()
	d := m.fill(t, "new", 16<<20)
	g := must[volume.Attr](t)(v.Create(root, d, "g", 0o600)).Ino
	_, _, err := v.Write(root, g, 0, make([]byte, 1<<20), 0)
	wantErr(t, "write to a full volume", err, syscall.ENOSPC)
	m.write(t, f, 0, pattern(8192, 2)) // in place
	ok(t, v.Setxattr(root, g, "user.x", make([]byte, 60000), 0))
	ok(t, v.Rename(root, d, "g", rootIno, "renamed", 0))
	must[volume.Attr](t)(v.Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize, Size: 0}))
	m.write(t, g, 0, make([]byte, 1<<20))
	v.Forget(g, 1)
	m.empty(t, rootIno)
	testenv.Await(t, "all data blocks free", func() bool { return m.statfs(t).FreeData == total })
	m.close()
	w.check()
}

// lowMeta is how many free metadata blocks are too few for one mount to create files:
// what is reserved, and three lists that are half empty.
const lowMeta = 34681 + 3*4092

// TestMetadataFull fills the metadata device until it is low: what may need more fails with ENOSPC,
// all that gives some back works, also after a crash, and then everything works again. Only in fake
// time does a quiet period prove that no commit or merge will make room.
func TestMetadataFull(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, testMetadataFull)
}

func testMetadataFull(t *testing.T) {
	var merge atomic.Bool
	room := int64(2000)     // blocks
	if invariants.Enabled { // each file is slow
		room = 800
	}
	w := newSized(t, 2, (lowMeta+room)<<format.LargeShift, diskSize, func(o *server.Options) {
		o.ForceMerge = func() bool { return merge.Swap(false) }
	})
	opts := mountOptions{txn: func(o *txn.Options) { o.MergePoll = time.Millisecond }}
	m := w.mount(opts)
	v := m.v()
	before := m.statfs(t)
	d := must[volume.Attr](t)(v.Mkdir(root, rootIno, "d", 0o700)).Ino
	must[volume.Attr](t)(v.Mkdir(root, d, "empty", 0o700))
	file := must[volume.Attr](t)(v.Create(root, d, "file", 0o600)).Ino
	m.write(t, file, 0, make([]byte, 1<<20))
	xattrs := map[string]string{
		"user.small": "x", "scoutfs.srch.a": "x", "scoutfs.totl.a.1.2.3": "1", "scoutfs.indx.a.1.2": "",
	}
	for name, val := range xattrs {
		ok(t, v.Setxattr(root, file, name, []byte(val), 0))
	}
	var names []string
	val := pattern(60000, 3)
	fill := func() {
		t.Helper()
		for {
			name := fmt.Sprint("f", len(names))
			a, err := v.Create(root, rootIno, name, 0o600)
			if err == nil {
				names = append(names, name)
				err = v.Setxattr(root, a.Ino, "user.x", val, 0)
				v.Forget(a.Ino, 1)
			}
			if errors.Is(err, syscall.ENOSPC) {
				if !m.mergesHelp(t) {
					break
				}
				err = nil
			}
			ok(t, err)
			if len(names) > 20000 {
				t.Fatal("metadata is never low")
			}
		}
		t.Logf("%d files", len(names))
	}
	fill()
	refused := func(v *volume.Volume) {
		t.Helper()
		for what, fn := range map[string]func() error{
			"create":    func() error { _, err := v.Create(root, d, "new", 0o600); return err },
			"mkdir":     func() error { _, err := v.Mkdir(root, d, "new", 0o700); return err },
			"mknod":     func() error { _, err := v.Mknod(root, d, "new", syscall.S_IFIFO, 0); return err },
			"symlink":   func() error { _, err := v.Symlink(root, d, "new", "to"); return err },
			"link":      func() error { _, err := v.Link(root, file, d, "new"); return err },
			"whiteout":  func() error { return v.Rename(root, d, "file", rootIno, "new", volume.RenameWhiteout) },
			"setxattr":  func() error { return v.Setxattr(root, file, "user.new", val, 0) },
			"write":     func() error { _, _, err := v.Write(root, file, 2<<20, []byte("x"), 0); return err },
			"fallocate": func() error { return v.Fallocate(root, file, 0, 8<<20, 1<<20) },
		} {
			wantErr(t, what, fn(), syscall.ENOSPC)
		}
		if s := must[volume.Statfs](t)(v.Statfs(root)); s.Ffree != 0 || s.Files != s.Inodes {
			t.Errorf("statfs of a full metadata device: %+v", s)
		}
		ok(t, v.Rename(root, d, "file", rootIno, "new", 0))
		ok(t, v.Rename(root, rootIno, "new", d, "file", 0))
	}
	refused(v)
	must[volume.Attr](t)(v.Setattr(root, file, &volume.SetAttr{Valid: volume.SetAtime}))
	must[int](t)(v.Read(&volume.Caller{Atime: volume.AtimeRelative}, file, 0, make([]byte, 1)))
	m.storeAtimes() // keeps the time in memory
	if must[volume.Attr](t)(v.Getattr(root, file)).Atime.Sec == 0 {
		t.Error("the time of a read is lost while metadata is low")
	}
	must[volume.Attr](t)(v.Setattr(root, file, &volume.SetAttr{Valid: volume.SetMode, Mode: 0o640}))
	must[volume.Attr](t)(v.Setattr(root, file, &volume.SetAttr{Valid: volume.SetSize, Size: 4096}))
	writeback := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}
	_, _, err := v.Write(writeback, file, 0, []byte("stored through a mapping"), 0)
	ok(t, err)
	ok(t, v.Fsync(root, file))
	m.kill()
	m = w.mount(opts)
	v = m.v()
	fill() // the lists of the dead mount are free again
	refused(v)
	for name := range xattrs {
		ok(t, v.Removexattr(root, file, name))
	}
	ok(t, v.Rmdir(root, d, "empty"))
	ok(t, v.Unlink(root, d, "file"))
	for _, name := range names {
		ok(t, v.Unlink(root, rootIno, name))
	}
	testenv.Await(t, "room for a new file", func() bool {
		ok(t, v.Fsync(root, rootIno))
		a, err := v.Create(root, d, "new", 0o600)
		if err == nil {
			v.Forget(a.Ino, 1)
		}
		return err == nil
	})
	m.empty(t, rootIno)
	m.awaitFree(t, before, &merge)
	m.close()
	w.check()
}

// mergesHelp waits for log merges, which need blocks for a while, and reports whether there is
// room for a new file then.
func (m *mount) mergesHelp(t *testing.T) bool {
	t.Helper()
	quiet := 0
	for range 5000 {
		ok(t, m.v().Fsync(root, rootIno))
		if err := m.v().Setxattr(root, rootIno, "user.probe", nil, 0); err == nil {
			return true
		}
		if quiet++; !must[*format.Super](t)(m.Cache.ReadSuper()).LogMerge.Ref.IsNull() {
			quiet = 0
		}
		if quiet > 20 {
			break
		}
		time.Sleep(5 * time.Millisecond)
	}
	return false
}

// TestDeletingSomeMakesRoom fills the metadata device and deletes a tenth: that is
// enough for new files, though the mount and the server fill their lists of free blocks.
func TestDeletingSomeMakesRoom(t *testing.T) {
	testenv.Slow(t)
	w := newSized(t, 2, (lowMeta+2000)<<format.LargeShift, diskSize)
	m := w.mount(mountOptions{txn: func(o *txn.Options) { o.MergePoll = time.Millisecond }})
	v, val := m.v(), pattern(60000, 3)
	create := func(i int) error {
		a, err := v.Create(root, rootIno, fmt.Sprint("f", i), 0o600)
		if err == nil {
			err = v.Setxattr(root, a.Ino, "user.x", val, 0)
			v.Forget(a.Ino, 1)
		}
		return err
	}
	first, next := 0, 0
	for range 2 {
		var err error
		for ; err == nil || m.mergesHelp(t); next++ {
			if err = create(next); err != nil {
				wantErr(t, "create", err, syscall.ENOSPC)
			}
			if next%64 == 0 { // a mount that writes much at once gets the error late
				ok(t, v.Fsync(root, rootIno))
			}
		}
		for range next / 10 {
			if err := v.Unlink(root, rootIno, fmt.Sprint("f", first)); !errors.Is(err, syscall.ENOENT) {
				ok(t, err)
			}
			first++
		}
		testenv.Await(t, "room for a new file", func() bool {
			ok(t, v.Fsync(root, rootIno))
			next++
			return create(next) == nil
		})
		next++
	}
	m.close()
	w.check()
}

// scribble does n random things to few names in dir. Some fail.
func (m *mount) scribble(rng *rand.Rand, dir format.Ino, n int) error {
	v := m.v()
	name := func() string { return fmt.Sprint("n", rng.IntN(30)) }
	on := func(fn func(ino format.Ino) error) error {
		a, err := v.Lookup(root, dir, name())
		if err != nil {
			return err
		}
		defer v.Forget(a.Ino, 1)
		return fn(a.Ino)
	}
	create := func(a volume.Attr, err error) error {
		if err == nil {
			v.Forget(a.Ino, 1)
		}
		return err
	}
	for range n {
		var err error
		switch rng.IntN(10) {
		case 0, 1:
			err = create(v.Create(root, dir, name(), 0o600))
		case 2:
			err = create(v.Mkdir(root, dir, name(), 0o700))
		case 3:
			err = create(v.Symlink(root, dir, name(), "somewhere"))
		case 4, 5:
			err = on(func(ino format.Ino) error {
				_, _, err := v.Write(root, ino, rng.Int64N(100)<<12, make([]byte, 1+rng.IntN(100<<10)), 0)
				return err
			})
		case 6:
			err = on(func(ino format.Ino) error {
				_, err := v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetSize, Size: rng.Uint64N(200 << 12)})
				return err
			})
		case 7:
			err = on(func(ino format.Ino) error {
				return v.Setxattr(root, ino, fmt.Sprint("user.", rng.IntN(5)), make([]byte, rng.IntN(3000)), 0)
			})
		case 8:
			err = v.Rename(root, dir, name(), dir, name(), 0)
		default:
			if err = v.Unlink(root, dir, name()); errors.Is(err, syscall.EISDIR) {
				err = v.Rmdir(root, dir, name())
			}
		}
		switch {
		case err == nil:
		case errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.EEXIST), errors.Is(err, syscall.EISDIR),
			errors.Is(err, syscall.ENOTDIR),
			errors.Is(err, syscall.EINVAL), errors.Is(err, syscall.EPERM), errors.Is(err, syscall.ELOOP),
			errors.Is(err, syscall.ENOTEMPTY):
		default:
			return err
		}
	}
	return nil
}

// empty removes everything in a directory.
func (m *mount) empty(t *testing.T, dir format.Ino) {
	t.Helper()
	v := m.v()
	for _, name := range m.list(t, dir) {
		err := v.Unlink(root, dir, name)
		if errors.Is(err, syscall.EISDIR) {
			a := must[volume.Attr](t)(v.Lookup(root, dir, name))
			m.empty(t, a.Ino)
			v.Forget(a.Ino, 1)
			err = v.Rmdir(root, dir, name)
		}
		ok(t, err)
	}
}

// awaitFree has log trees merged until as much is free as before, except for what the lists
// of free blocks take, which are in more pieces now.
func (m *mount) awaitFree(t *testing.T, before format.NetStatfs, merge *atomic.Bool) {
	t.Helper()
	var after, last format.NetStatfs
	// deletions go on after unlink, and blocks of merged log trees are freed later
	for still := 0; still < 1000; still++ {
		merge.Store(true)
		if after = m.statfs(t); after.InodeCount < last.InodeCount {
			still = 0
		}
		last = after
		if after.FreeData == before.FreeData && after.InodeCount == before.InodeCount &&
			after.FreeMeta+40 >= before.FreeMeta {
			t.Logf("%d metadata blocks less free than before", before.FreeMeta-after.FreeMeta)
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
	t.Errorf("before %+v, after everything was deleted %+v", before, after)
	for _, e := range must[[]volume.AllocEntry](t)(m.v().AllocDetail(root)) {
		t.Logf("%+v", e)
	}
}

// TestNothingLeaks has two mounts do random things, one of which dies again and again,
// while log trees are merged. When all is deleted everything is free that was so at
// the beginning.
func TestNothingLeaks(t *testing.T) {
	rng := testenv.Rand(t)
	var merge atomic.Bool
	w := newSized(t, 2, diskSize, diskSize, func(o *server.Options) {
		o.ForceMerge = func() bool { return merge.Swap(false) }
	})
	opts := mountOptions{
		txn: func(o *txn.Options) { o.MergePoll = time.Millisecond },
		vol: func(o *volume.Options) {
			o.NoOrphanScan = false
			o.Tunables.OrphanScanDelay.Store(int64(20 * time.Millisecond))
		},
	}
	a, b := w.mount(opts), w.mount(opts)
	before := a.statfs(t)
	dirs := []format.Ino{
		must[volume.Attr](t)(a.v().Mkdir(root, rootIno, "a", 0o700)).Ino,
		must[volume.Attr](t)(a.v().Mkdir(root, rootIno, "b", 0o700)).Ino,
	}
	for round := range fewer(100) {
		ok(t, a.scribble(rng, dirs[rng.IntN(2)], 40))
		ok(t, b.scribble(rng, dirs[rng.IntN(2)], 40))
		if round%10 == 9 {
			merge.Store(true)
			b.kill()
			b = w.mount(opts)
		}
	}
	a.empty(t, rootIno)
	b.close()
	for _, ino := range dirs {
		a.v().Forget(ino, 1)
	}
	a.awaitFree(t, before, &merge)
	a.close()
	w.check()
}
