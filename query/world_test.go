// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"scoutfs/block"
	"scoutfs/btree/btreetest"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

var root = &volume.Caller{Capable: func(*volume.Caller, int) bool { return true }}

// entry is a name in the model.
type entry struct {
	parent *entry // nil for the root
	name   string
	ino    format.Ino
}

func (e *entry) path() string {
	if e.parent == nil {
		return "."
	}
	return e.parent.path() + "/" + e.name
}

// world is a mounted volume with a model of its names.
type world struct {
	*volume.Volume
	t           *testing.T
	disk        *testvolume.Volume
	rng         *rand.Rand
	dirs, files []*entry
	nr          int
}

func inWorld(t *testing.T, fn func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, disk: testvolume.New(t, testvolume.Options{}), rng: rand.New(rand.NewPCG(1, 2)),
			dirs: []*entry{{ino: format.RootIno}},
		}
		w.must(w.disk.Mount().Use(func(v *volume.Volume) error { w.Volume = v; fn(w); return nil }))
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) name() string {
	w.nr++
	return fmt.Sprintf("%d \n\xff%s", w.nr, strings.Repeat("x", w.rng.IntN(240)))
}

func (w *world) add(list *[]*entry, dir *entry, name string, a volume.Attr, err error) *entry {
	w.t.Helper()
	w.must(err)
	w.Forget(a.Ino, 1)
	*list = append(*list, &entry{dir, name, a.Ino})
	return (*list)[len(*list)-1]
}

func (w *world) mkdir(dir *entry, name string) *entry {
	a, err := w.Mkdir(root, dir.ino, name, 0o755)
	return w.add(&w.dirs, dir, name, a, err)
}

func (w *world) create(dir *entry, name string) *entry {
	a, err := w.Mknod(root, dir.ino, name, syscall.S_IFREG|0o644, 0)
	return w.add(&w.files, dir, name, a, err)
}

func (w *world) link(file, dir *entry, name string) {
	a, err := w.Link(root, file.ino, dir.ino, name)
	w.add(&w.files, dir, name, a, err)
}

func (w *world) rename(e, dir *entry) {
	for up := dir; up != nil; up = up.parent {
		if up == e {
			return
		}
	}
	name := w.name()
	w.must(w.Rename(root, e.parent.ino, e.name, dir.ino, name, 0))
	e.parent, e.name = dir, name
}

func (w *world) pick(list []*entry) *entry { return list[w.rng.IntN(len(list))] }

// change makes n random changes, and commits.
func (w *world) change(n int) {
	for range n {
		switch dir, kind := w.pick(w.dirs), w.rng.IntN(10); {
		case kind < 2:
			w.mkdir(dir, w.name())
		case kind < 7 || len(w.files) == 0:
			w.create(dir, w.name())
		case kind == 7:
			w.link(w.pick(w.files), dir, w.name())
		case kind == 8:
			w.rename(w.pick(w.dirs), dir)
		default:
			e := w.pick(w.files)
			w.must(w.Unlink(root, e.parent.ino, e.name))
			w.files = slices.DeleteFunc(w.files, func(f *entry) bool { return f == e })
		}
	}
	w.must(w.Commit(root))
}

// merge brings all items to the main tree.
func (w *world) merge() {
	w.disk.ForceMerge()
	w.create(w.dirs[0], w.name())
	w.change(0)
	time.Sleep(3 * time.Minute)
}

// model returns the sorted lines that [world.list] must print.
func (w *world) model(levels int, roots ...string) (lines []string) {
	for _, e := range slices.Concat(w.dirs, w.files) {
		for _, top := range roots {
			rest, ok := strings.CutPrefix(e.path()+"/", top+"/")
			if depth := strings.Count(rest, "/"); ok && (levels == 0 || depth < levels) {
				lines = append(lines, fmt.Sprintf("%d %d %s", e.ino, depth, e.path()))
			}
		}
	}
	slices.Sort(lines)
	return lines
}

func (w *world) viewOf(disk *simdisk.Disk) *view.View {
	w.t.Helper()
	v, err := view.Newest(disk)
	w.must(err)
	return v
}

func (w *world) query(v *view.View, o Options, roots ...string) *Query {
	w.t.Helper()
	q, err := OfView(v, o, roots...)
	w.must(err)
	return q
}

func newLister() Printer {
	return func(b []byte, f *File) []byte {
		return append(f.AppendPath(fmt.Appendf(b, "%d %d ", f.Ino, f.Depth())), 0)
	}
}

func records(out *bytes.Buffer) []string {
	return slices.Sorted(strings.FieldsFuncSeq(out.String(), func(c rune) bool { return c == 0 }))
}

// list returns a sorted line for each visit.
func (w *world) list(q *Query, want Want) []string {
	w.t.Helper()
	var out bytes.Buffer
	w.must(Print(w.t.Context(), q, want, &out, newLister))
	return records(&out)
}

func (w *world) mustEqual(what any, want, got []string) {
	w.t.Helper()
	if !slices.Equal(want, got) {
		w.t.Fatalf("%+v: -want +got:\n%.2000s", what, cmp.Diff(want, got))
	}
}

// leaves returns those of the main tree.
func (w *world) leaves(v *view.View) (refs []format.BlockRef) {
	cache := block.NewCache(w.disk.Meta, block.CacheOptions{Fsid: v.Super().Hdr.Fsid})
	w.must(btreetest.Blocks(cache, &v.Super().FSRoot, func(ref format.BlockRef, level int) error {
		if level == 0 {
			refs = append(refs, ref)
		}
		return nil
	}))
	return refs
}

func spoil(d *simdisk.Disk, ref format.BlockRef) {
	d.Corrupt(int64(ref.Blkno)<<format.LargeShift+3000, 4)
}
