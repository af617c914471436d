// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/invariants"
	"scoutfs/format"
	"scoutfs/volume"
)

// clock is a mount's time, in seconds.
type clock struct{ sec atomic.Int64 }

func (k *clock) options() mountOptions {
	return mountOptions{vol: func(o *volume.Options) { o.Now = func() time.Time { return time.Unix(k.sec.Load(), 5) } }}
}

// TestRelatime: reads move the time of last access in memory, if it is not newer than the last
// change or a day old, and the next change stores it.
func TestRelatime(t *testing.T) {
	w := newWorld(t, 2)
	var k clock
	k.sec.Store(1000)
	m := w.mount(k.options())
	v := m.v()
	file := must[volume.Attr](t)(v.Create(root, rootIno, "file", 0o600)).Ino
	m.write(t, file, 0, pattern(8192, 1))
	dir := must[volume.Attr](t)(v.Mkdir(root, rootIno, "dir", 0o700)).Ino
	link := must[volume.Attr](t)(v.Symlink(root, rootIno, "link", "file")).Ino
	reads := map[format.Ino]func(c *volume.Caller){
		file: func(c *volume.Caller) { must[int](t)(v.Read(c, file, 0, make([]byte, 100))) },
		dir:  func(c *volume.Caller) { ok(t, v.ReadDir(c, dir, 0, func(*volume.DirEntry) bool { return true })) },
		link: func(c *volume.Caller) { must[string](t)(v.Readlink(c, link)) },
	}
	names := map[format.Ino]string{file: "file", dir: "dir", link: "link"}
	want := func(when string, m *mount, sec uint64) {
		t.Helper()
		for ino, name := range names {
			got := must[volume.Attr](t)(m.v().Getattr(root, ino)).Atime.Sec
			found := must[volume.Attr](t)(m.v().Lookup(root, rootIno, name)).Atime.Sec
			if got != sec || found != sec {
				t.Errorf("%s: the atime of %s is %d for getattr, %d for lookup, want %d", when, name, got, found, sec)
			}
		}
	}
	read := func(sec int64, rule volume.AtimeRule) {
		k.sec.Store(sec)
		for _, fn := range reads {
			fn(&volume.Caller{Atime: rule})
		}
	}
	read(1100, volume.AtimeNever)
	want("read with noatime", m, 1000)
	read(1200, volume.AtimeRelative)
	want("first read", m, 1200)
	read(1300, volume.AtimeRelative)
	want("second read", m, 1200)
	read(1400, volume.AtimeAlways)
	want("read with strictatime", m, 1400)
	k.sec.Store(1400 + 24*3600)
	must[volume.Attr](t)(v.Create(root, rootIno, "new", 0o600)) // reads do not look at the clock
	read(1400+24*3600, volume.AtimeRelative)
	want("a day later", m, 1400+24*3600)

	seq := must[volume.Attr](t)(v.Getattr(root, file)).MetaSeq
	ok(t, v.Fsync(root, file))
	if a := must[volume.Attr](t)(v.Getattr(root, file)); a.MetaSeq != seq {
		t.Error("reads have changed the inode")
	}
	other := w.mount(mountOptions{})
	want("on another mount", other, 1000)
	for ino := range names {
		must[volume.Attr](t)(v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetUID, UID: 5}))
	}
	want("stored with the next change", other, 1400+24*3600)

	old := format.Timespec{Sec: 1000, Nsec: 5}
	read(200000, volume.AtimeRelative)
	for ino := range names {
		must[volume.Attr](t)(v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetAtime, Atime: old}))
	}
	want("set back", m, 1000)
	read(200001, volume.AtimeRelative)
	want("read after that", m, 200001)
	for ino := range names { // to what is stored
		must[volume.Attr](t)(v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetAtime, Atime: old}))
	}
	want("set back again", m, 1000)
	m.close()
	other.close()
	w.check()
}

// TestReadCached: a file that is read without requests counts as read, unless its inode would have
// to be read from the device for that.
func TestReadCached(t *testing.T) { synctest.Test(t, testReadCached) }

func testReadCached(t *testing.T) {
	w := newWorld(t, 2)
	var k clock
	k.sec.Store(1000)
	m := w.mount(k.options())
	f := must[volume.Attr](t)(m.v().Create(root, rootIno, "f", 0o600)).Ino
	k.sec.Store(2000)
	c := &volume.Caller{Atime: volume.AtimeRelative}
	if !m.v().ReadCached(c, f) || m.v().ReadCached(c, f) {
		t.Error("the first of two reads has to move the atime, not the second")
	}
	if a := must[volume.Attr](t)(m.v().Getattr(root, f)); a.Atime.Sec != 2000 {
		t.Errorf("atime %d", a.Atime.Sec)
	}
	if allocs := testing.AllocsPerRun(100, func() { m.v().ReadCached(c, f) }); allocs != 0 && !invariants.Enabled {
		t.Errorf("%v allocations", allocs)
	}
	m.close()
	m = w.mount(k.options())
	if m.v().ReadCached(c, f) {
		t.Error("an inode that is not in memory was read")
	}
	m.close()
	w.check()
}
