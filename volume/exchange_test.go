// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"scoutfs/format"
	"scoutfs/tests/rig/fsmodel"
	"scoutfs/volume"
)

// whiteout takes over what a rename has left at the old name.
func (f *tester) whiteout(d *fsmodel.Inode, name string) {
	if f.faults != nil {
		f.faults(false)
	}
	a, err := f.v.Lookup(f.c, d.Ino, name)
	if err != nil || a.Mode != sIFCHR || a.Rdev != 0 || a.Nlink != 1 || a.Size != 0 {
		f.fatal("whiteout: %+v, %v", a, err)
	}
	f.m.Create(d, name, a)
}

// entries are the positions, names and types of a directory's entries.
func (m *mount) entries(t testing.TB, dir format.Ino) (list []string) {
	t.Helper()
	ok(t, m.v().ReadDir(root, dir, 0, func(e *volume.DirEntry) bool {
		if e.Pos >= format.FirstReaddirPos {
			list = append(list, fmt.Sprintf("%d %s %d", e.Pos, e.Name, e.Type))
		}
		return true
	}))
	return list
}

// paths are all paths of an inode.
func (m *mount) paths(t testing.TB, ino format.Ino) (list []string) {
	t.Helper()
	for dir, pos := format.Ino(0), uint64(0); ; pos++ {
		p, err := m.v().InoPath(root, ino, dir, pos, 4096)
		if err == syscall.ENOENT {
			return list
		}
		ok(t, err)
		list = append(list, string(p.Path))
		dir, pos = p.DirIno, p.DirPos
	}
}

func TestExchange(t *testing.T) {
	for _, vers := range []uint64{1, 2} {
		w := newWorld(t, vers)
		m, other := w.mount(mountOptions{}), w.mount(mountOptions{})
		v := m.v()
		mkdir := func(dir format.Ino, name string) format.Ino {
			return must[volume.Attr](t)(v.Mkdir(root, dir, name, 0o755)).Ino
		}
		a := mkdir(rootIno, "a")
		b := mkdir(a, "b")
		c := mkdir(rootIno, "c")
		f := must[volume.Attr](t)(v.Create(root, c, "file", 0o600)).Ino
		must[volume.Attr](t)(v.Link(root, f, a, "other name"))
		const exchange = volume.RenameExchange
		for name, err := range map[string]error{
			"with an ancestor":      v.Rename(root, a, "b", rootIno, "a", exchange),
			"of an ancestor":        v.Rename(root, rootIno, "a", a, "b", exchange),
			"without replacing":     v.Rename(root, a, "b", c, "file", exchange|volume.RenameNoreplace),
			"with a whiteout":       v.Rename(root, a, "b", c, "file", exchange|volume.RenameWhiteout),
			"with an unknown flag":  v.Rename(root, a, "b", c, "file", 8),
			"into what is replaced": v.Rename(root, rootIno, "c", c, "file", exchange),
		} {
			wantErr(t, "exchange "+name, err, syscall.EINVAL)
		}
		wantErr(t, "exchange with nothing", v.Rename(root, a, "b", c, "x", exchange), syscall.ENOENT)
		ok(t, v.Rename(root, a, "other name", c, "file", exchange)) // one inode: nothing happens

		before := must[volume.Attr](t)(v.Getattr(root, f))
		ok(t, v.Rename(root, a, "b", c, "file", exchange))
		for _, m := range []*mount{m, other} {
			if got := m.entries(t, a); !slices.Equal(got, []string{"2 b 8", "3 other name 8"}) {
				t.Errorf("a has %q", got)
			}
			if got := m.entries(t, c); !slices.Equal(got, []string{"2 file 4"}) {
				t.Errorf("c has %q", got)
			}
			if got := slices.Concat(m.paths(t, b), m.paths(t, f)); !slices.Equal(got,
				[]string{"c/file", "a/b", "a/other name"}) {
				t.Errorf("paths %q", got)
			}
			for ino, nlink := range map[format.Ino]uint32{a: 2, b: 2, c: 3, f: 2} {
				if got := must[volume.Attr](t)(m.v().Getattr(root, ino)).Nlink; got != nlink {
					t.Errorf("inode %d has %d links, want %d", ino, got, nlink)
				}
			}
		}
		if after := must[volume.Attr](t)(v.Getattr(root, f)); after.Ctime == before.Ctime ||
			after.Mtime != before.Mtime {
			t.Errorf("times after the exchange %v %v, before %v %v", after.Ctime, after.Mtime,
				before.Ctime, before.Mtime)
		}
		ok(t, other.v().Rename(root, c, "file", a, "b", exchange))
		if vers >= 2 {
			m.edit(t, f, func(in *format.Inode) { in.Flags |= format.InodeRetention })
			wantErr(t, "under retention", v.Rename(root, a, "b", c, "file", exchange), syscall.EPERM)
			wantErr(t, "the other under retention", v.Rename(root, c, "file", a, "b", exchange), syscall.EPERM)
			m.edit(t, f, func(in *format.Inode) { in.Flags = 0 })
		}
		m.close()
		other.close()
		w.check()
	}
}

// TestWhiteout leaves whiteouts, also where something is replaced, and removes them like any other
// name.
func TestWhiteout(t *testing.T) {
	for _, vers := range []uint64{1, 2} {
		w := newWorld(t, vers)
		m := w.mount(mountOptions{})
		v := m.v()
		c := &volume.Caller{UID: 1000, GID: 100, Capable: func(*volume.Caller, int) bool { return true }}
		must[volume.Attr](t)(v.Setattr(root, rootIno, &volume.SetAttr{Valid: volume.SetMode, Mode: 0o777}))
		d := must[volume.Attr](t)(v.Mkdir(c, rootIno, "d", 0o755)).Ino
		must[volume.Attr](t)(v.Mkdir(c, rootIno, "dir", 0o755))
		for _, name := range []string{"f", "g"} {
			must[volume.Attr](t)(v.Create(c, rootIno, name, 0o600))
		}
		wantErr(t, "noreplace", v.Rename(c, rootIno, "f", rootIno, "g", volume.RenameWhiteout|volume.RenameNoreplace),
			syscall.EEXIST)
		ok(t, v.Rename(c, rootIno, "f", rootIno, "g", volume.RenameWhiteout))
		ok(t, v.Rename(c, rootIno, "dir", d, "dir", volume.RenameWhiteout|volume.RenameNoreplace))
		for _, name := range []string{"f", "dir"} {
			a := must[volume.Attr](t)(v.Lookup(c, rootIno, name))
			if a.Mode != sIFCHR || a.Rdev != 0 || a.Nlink != 1 || a.UID != 1000 || a.GID != 100 {
				t.Errorf("%s: %+v", name, a)
			}
			ok(t, v.Unlink(c, rootIno, name))
			v.Forget(a.Ino, 1)
		}
		if a := must[volume.Attr](t)(v.Getattr(root, rootIno)); a.Nlink != 3 || a.Size != uint64(len("d")+len("g")) {
			t.Errorf("the directory: %+v", a)
		}
		m.close()
		w.check()
	}
}
