// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package volumetest tests views on whole volumes. Beside the tests of the insides of package view,
// these would make Go compile the file system once more.
package volumetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// file is what the tests compare of an inode.
type file struct {
	mode   uint32
	names  []string // DIR/NAME, sorted
	xattrs map[string]string
	target string
}

func (f file) String() string {
	return fmt.Sprintf("%o %q %q %q", f.mode&0o170000, f.names, f.xattrs, f.target)
}

type files map[format.Ino]file

// Reset makes files a part of a scan.
func (f *files) Reset() { *f = files{} }

func (f *files) add(in *view.Inode) error {
	one := file{mode: in.Mode, xattrs: map[string]string{}}
	for name, value := range in.Xattrs(nil) {
		one.xattrs[string(name)] = string(value)
	}
	for n := range in.Names() {
		one.names = append(one.names, fmt.Sprintf("%d/%s", n.Dir, n.Name))
	}
	slices.Sort(one.names)
	one.target = string(in.Target())
	if in.Nlink > 0 {
		(*f)[in.Ino] = one
	}
	return nil
}

// read scans a view, and checks the order of the parts.
func read(t *testing.T, v *view.View, o view.Options) (files, view.Result, error) {
	all, last := files{}, format.Ino(0)
	r, err := view.Scan(context.Background(), v, o, (*files).add, func(part *files) error {
		for _, ino := range slices.Sorted(maps.Keys(*part)) {
			if ino <= last {
				t.Errorf("inode %d came after %d", ino, last)
			}
			all[ino], last = (*part)[ino], ino
		}
		return nil
	})
	return all, r, err
}

func (f files) mustEqual(t *testing.T, want files) {
	t.Helper()
	for ino, w := range want {
		if g, ok := f[ino]; !ok || g.String() != w.String() {
			t.Fatalf("inode %d is %.300v, want %.300v", ino, g, w)
		}
	}
	if len(f) != len(want) {
		t.Fatalf("%d inodes, want %d", len(f), len(want))
	}
}

// world is a volume with a model of its files.
type world struct {
	*testvolume.Volume
	t      *testing.T
	rng    *rand.Rand
	mounts []*testvolume.Mount
	model  files
	dirs   []format.Ino
	others []format.Ino // some are deleted
	nr     int
}

var root = &volume.Caller{Capable: func(*volume.Caller, int) bool { return true }}

func newWorld(t *testing.T, seed uint64, mounts int) *world {
	w := &world{
		Volume: testvolume.New(t, testvolume.Options{}), t: t, rng: rand.New(rand.NewPCG(seed, 0)),
		model: files{format.RootIno: {mode: 0o040000}}, dirs: []format.Ino{format.RootIno},
	}
	for range mounts {
		w.mounts = append(w.mounts, w.Mount())
	}
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) name() string {
	w.nr++
	return fmt.Sprintf("%d \n\xff%s", w.nr, strings.Repeat("x", w.rng.IntN(200)))
}

// change makes n random changes on one of the mounts, and commits.
func (w *world) change(n int) {
	w.must(w.mounts[w.rng.IntN(len(w.mounts))].Use(func(v *volume.Volume) error {
		for range n {
			if ino, ok := w.pick(); ok && w.rng.IntN(2) == 0 {
				w.modify(v, ino)
			} else {
				w.create(v, w.dirs[w.rng.IntN(len(w.dirs))], w.rng.IntN(20))
			}
		}
		return v.Commit(root)
	}))
}

func (w *world) pick() (format.Ino, bool) {
	if len(w.others) == 0 {
		return 0, false
	}
	ino := w.others[w.rng.IntN(len(w.others))]
	_, ok := w.model[ino]
	return ino, ok
}

// create makes a directory for kind 0, a symbolic link for 1, and otherwise a file.
func (w *world) create(v *volume.Volume, dir format.Ino, kind int) format.Ino {
	name, list := w.name(), &w.others
	f := file{names: []string{fmt.Sprintf("%d/%s", dir, name)}, xattrs: map[string]string{}}
	var a volume.Attr
	var err error
	switch kind {
	case 0:
		a, err = v.Mkdir(root, dir, name, 0o755)
		list = &w.dirs
	case 1:
		f.target = strings.Repeat("t", 1+w.rng.IntN(2000))
		a, err = v.Symlink(root, dir, name, f.target)
	default:
		a, err = v.Mknod(root, dir, name, 0o100644, 0)
	}
	w.must(err)
	v.Forget(a.Ino, 1)
	f.mode = a.Mode
	w.model[a.Ino], *list = f, append(*list, a.Ino)
	return a.Ino
}

func (w *world) modify(v *volume.Volume, ino format.Ino) {
	f := w.model[ino]
	switch w.rng.IntN(3) {
	case 0:
		dir, name := w.dirs[w.rng.IntN(len(w.dirs))], w.name()
		_, err := v.Link(root, ino, dir, name)
		w.must(err)
		v.Forget(ino, 1)
		f.names = slices.Sorted(slices.Values(append(slices.Clone(f.names), fmt.Sprintf("%d/%s", dir, name))))
	case 1:
		var dir format.Ino
		number, name, _ := strings.Cut(f.names[0], "/")
		_, err := fmt.Sscan(number, &dir)
		w.must(err)
		w.must(v.Unlink(root, dir, name))
		f.names = f.names[1:]
	case 2:
		name, value := fmt.Sprint("trusted.", w.rng.IntN(3)), strings.Repeat(w.name(), w.rng.IntN(20))
		w.must(v.Setxattr(root, ino, name, []byte(value), 0))
		f.xattrs = maps.Clone(f.xattrs)
		f.xattrs[name] = value
	}
	if w.model[ino] = f; len(f.names) == 0 {
		delete(w.model, ino)
	}
}

// merge brings all items to the main tree, and changes no file.
func (w *world) merge() {
	synctest.Wait()
	w.ForceMerge()
	w.must(w.mounts[0].Use(func(v *volume.Volume) error {
		const name = "trusted.commit"
		return errors.Join(v.Setxattr(root, format.RootIno, name, nil, 0), v.Removexattr(root, format.RootIno, name),
			v.Commit(root))
	}))
	time.Sleep(3 * time.Minute)
	synctest.Wait() // the mounts ask for work at this very moment
}

func (w *world) view() *view.View {
	w.t.Helper()
	synctest.Wait() // for the commit that opens the next transaction
	v, err := view.Newest(w.Meta)
	w.must(err)
	return v
}
