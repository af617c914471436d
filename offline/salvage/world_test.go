// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/salvage"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const copyMark = "scoutfs.hide.archive.copy."

// file is what the tests compare of an inode.
type file struct {
	format.Inode
	names    []name
	xattrs   map[string]string // without the marks of copies
	target   string
	contents string // with those of the archive where the file is offline
}

type name struct {
	dir  format.Ino
	base string
}

func (f *file) attributes() string {
	text := fmt.Sprintf("%o %d:%d %d %d %.300q", f.Mode, f.UID, f.GID, f.Rdev, f.Proj, f.xattrs)
	if f.Mode&unix.S_IFMT == unix.S_IFREG {
		text += fmt.Sprint(" ", f.Mtime)
	}
	return text
}

type files map[format.Ino]*file

func (all files) path(n name) string {
	if n.dir == format.RootIno {
		return "/" + n.base
	}
	return all.path(all[n.dir].names[0]) + "/" + n.base
}

// disks is a volume that is not mounted.
type disks struct{ meta, data *simdisk.Disk }

// clone shares the data device, which a salvage does not write.
func (d disks) clone() disks { return disks{d.meta.Clone(), d.data} }

// fakeArchive has the entries of one moment, and the contents of their files.
type fakeArchive struct {
	entries  map[format.Ino]*container.Entry
	contents map[string]string // by the name of a mark
}

func markOf(ino format.Ino, version uint64) string {
	return fmt.Sprint(copyMark, version, ".fake.", ino)
}

func (a *fakeArchive) lastKnown(
	_ context.Context, _ []string, _ uint64, exist []format.Ino, mayExist func(format.Ino) bool,
) (list []*container.Entry, _ error) {
	for _, ino := range slices.Sorted(maps.Keys(a.entries)) {
		if slices.Contains(exist, ino) || mayExist(ino) {
			list = append(list, a.entries[ino])
		}
	}
	return list, nil
}

// read reads all files with package view, which shares no code with the salvage but the merge.
func (d disks) read(t testing.TB, a *fakeArchive) files {
	t.Helper()
	v, err := view.Newest(d.meta)
	must(t, err)
	c, all := v.Cursor(), files{}
	defer c.Close()
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for in := range c.Inodes(0, ^format.Ino(0)) {
		f, archived := &file{Inode: in.Inode, xattrs: map[string]string{}}, ""
		for name, value := range in.Xattrs(nil) {
			if string(name) == markOf(in.Ino, in.DataVersion) {
				archived = a.contents[string(name)]
			} else if !bytes.HasPrefix(name, []byte(copyMark)) {
				f.xattrs[string(name)] = string(value)
			}
		}
		for n := range in.Names() {
			f.names = append(f.names, name{n.Dir, string(n.Name)})
		}
		slices.SortFunc(f.names, func(a, b name) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		if f.target = string(in.Target()); in.Type() == unix.S_IFREG && in.Size < 1<<20 {
			contents := make([]byte, in.Size)
			for e := range in.Extents() {
				for i := uint64(0); i < e.Blocks && (e.First+i)<<format.SmallShift < in.Size; i++ {
					off := (e.First + i) << format.SmallShift
					switch {
					case e.Flags&format.ExtentOffline != 0 && uint64(len(archived)) != in.Size:
						copy(contents[off:], "offline without a copy")
					case e.Flags&format.ExtentOffline != 0:
						copy(contents[off:], archived[off:min(off+format.SmallSize, in.Size)])
					case e.Flags == 0:
						must(t, block.ReadAt(d.data, buf, int64(uint64(e.Blkno)+i)<<format.SmallShift))
						copy(contents[off:], buf)
					}
				}
			}
			f.contents = string(contents)
		}
		if in.Nlink > 0 {
			all[in.Ino] = f
		}
	}
	must(t, c.Err())
	return all
}

// world makes random changes on a volume.
type world struct {
	*testvolume.Volume
	t       *testing.T
	rng     *rand.Rand
	mounts  []*testvolume.Mount
	archive *fakeArchive
	dirs    []format.Ino
	links   []entry // of the files that are not directories
	nr      int
}

type entry struct {
	name
	ino  format.Ino
	kind uint32
}

var root = &volume.Caller{}

func (w *world) mount(n int) {
	w.mounts = nil
	for range n {
		w.mounts = append(w.mounts, w.Mount())
	}
}

func (w *world) use(fn func(v *volume.Volume)) {
	must(w.t, w.mounts[w.rng.IntN(len(w.mounts))].Use(func(v *volume.Volume) error {
		fn(v)
		return v.Commit(root)
	}))
}

func (w *world) newName() name {
	w.nr++
	return name{w.dirs[w.rng.IntN(len(w.dirs))], fmt.Sprintf("n%d\xff%s", w.nr, strings.Repeat("x", w.rng.IntN(60)))}
}

func (w *world) bytes(n int) []byte {
	w.nr++
	return bytes.Repeat(fmt.Append(nil, w.nr, " "), n)[:n]
}

func (w *world) create(v *volume.Volume) {
	n, kind := w.newName(), w.rng.IntN(10)
	var a volume.Attr
	var err error
	switch kind {
	case 0:
		a, err = v.Mkdir(root, n.dir, n.base, 0o750)
		w.dirs = append(w.dirs, a.Ino)
	case 1:
		a, err = v.Symlink(root, n.dir, n.base, string(w.bytes(1+w.rng.IntN(1200))))
	case 2:
		a, err = v.Mknod(root, n.dir, n.base, unix.S_IFCHR|0o640, 7<<20|9)
	default:
		a, err = v.Create(root, n.dir, n.base, 0o644)
	}
	must(w.t, err)
	e := entry{n, a.Ino, a.Mode & unix.S_IFMT}
	if kind != 0 {
		w.links = append(w.links, e)
	}
	_, err = v.Setattr(root, a.Ino, &volume.SetAttr{Valid: volume.SetUID, UID: uint32(w.rng.IntN(5))})
	must(w.t, err)
	for i := 0; e.kind == unix.S_IFREG && i < w.rng.IntN(4); i++ {
		w.write(v, a.Ino)
	}
	if kind != 1 && kind != 2 && w.rng.IntN(2) == 0 {
		w.setXattr(v, a.Ino)
	}
}

func (w *world) write(v *volume.Volume, ino format.Ino) {
	a, err := v.Getattr(root, ino)
	must(w.t, err)
	if a.OfflineBlocks == 0 {
		_, _, err = v.Write(root, ino, int64(w.rng.IntN(4))*8192, w.bytes(1+w.rng.IntN(5000)), 0)
		must(w.t, err)
	}
}

func (w *world) setXattr(v *volume.Volume, ino format.Ino) {
	x := [][2]string{
		{"user.a", string(w.bytes(9))}, {"user.long", string(w.bytes(2000))}, {"scoutfs.srch.s", "1"},
		{"scoutfs.totl.t.1.2.3", fmt.Sprint(w.nr)}, {"scoutfs.hide.indx.i.4.5", ""},
	}[w.rng.IntN(5)]
	must(w.t, v.Setxattr(root, ino, x[0], []byte(x[1]), 0))
}

func (w *world) modify(v *volume.Volume) {
	i := w.rng.IntN(len(w.links))
	e, to := w.links[i], w.newName()
	var err error
	switch op := w.rng.IntN(7); {
	case op == 0:
		_, err = v.Link(root, e.ino, to.dir, to.base)
		w.links = append(w.links, entry{to, e.ino, e.kind})
	case op == 1:
		err, w.links[i].name = v.Rename(root, e.dir, e.base, to.dir, to.base, 0), to
	case op == 2:
		err, w.links = v.Unlink(root, e.dir, e.base), slices.Delete(w.links, i, i+1)
		v.Forget(e.ino, 1<<30)
	case op == 3:
		_, err = v.Setattr(root, e.ino, &volume.SetAttr{Valid: volume.SetGID, GID: uint32(w.nr)})
	case e.kind != unix.S_IFREG:
	case op == 4:
		w.setXattr(v, e.ino)
	default:
		w.write(v, e.ino)
	}
	must(w.t, err)
}

// change makes some commits of random changes.
func (w *world) change(commits, creations, changes int) {
	for range commits {
		w.use(func(v *volume.Volume) {
			for range creations {
				w.create(v)
			}
			for range changes {
				w.modify(v)
			}
		})
	}
}

// backUp copies most files to the archive, and releases some of them.
func (w *world) backUp() {
	all := disks{w.Meta, w.Data}.read(w.t, w.archive)
	w.use(func(v *volume.Volume) {
		for _, ino := range slices.Sorted(maps.Keys(all)) {
			f := all[ino]
			if f.Mode&unix.S_IFMT != unix.S_IFREG || f.Size == 0 || w.rng.IntN(5) == 0 {
				continue
			}
			w.archive.contents[markOf(ino, f.DataVersion)] = f.contents
			must(w.t, v.SetHiddenXattr(root, ino, markOf(ino, f.DataVersion), []byte("copy"), 0))
			if w.rng.IntN(3) == 0 {
				must(w.t, v.Release(root, ino, 0, (f.Size+4095)&^4095, f.DataVersion))
			}
		}
	})
	all, seq := disks{w.Meta, w.Data}.read(w.t, w.archive), uint64(0)
	for _, f := range all {
		seq = max(seq, f.MetaSeq)
	}
	for ino, f := range all {
		e := &container.Entry{
			Ino: ino, Seq: seq, Mode: f.Mode, UID: f.UID, GID: f.GID, Target: container.Name(f.target),
			Rdev:  unix.Mkdev(f.Rdev>>20, f.Rdev&0xfffff),
			Mtime: container.Time{int64(f.Mtime.Sec), int64(f.Mtime.Nsec)},
		}
		if e.Type() == unix.S_IFREG {
			e.Size, e.Version = int64(f.Size), f.DataVersion
		}
		for _, n := range f.names {
			e.Links = append(e.Links, container.Link{Dir: n.dir, Path: container.Name(all.path(n)[1:])})
		}
		for _, name := range slices.Sorted(maps.Keys(f.xattrs)) {
			e.Xattrs = append(e.Xattrs, container.Xattr{Name: container.Name(name), Value: []byte(f.xattrs[name])})
		}
		if mark := markOf(ino, f.DataVersion); w.archive.contents[mark] != "" {
			e.Copies = []container.Copy{{Version: f.DataVersion}}
			e.Xattrs = append(e.Xattrs, container.Xattr{Name: container.Name(mark), Value: []byte("copy")})
		}
		w.archive.entries[ino] = e
	}
	w.remount(len(w.mounts)) // so that all later changes have greater numbers
}

func (w *world) remount(n int) {
	for _, m := range w.mounts {
		m.Unmount()
	}
	w.mount(n)
}

// merge runs a log merge to its end.
func (w *world) merge() {
	w.ForceMerge()
	w.change(2, 1, 0)
	w.await()
}

// await gives the mounts the time for a merge.
func (w *world) await() {
	time.Sleep(3 * time.Minute)
	synctest.Wait()
}

// restack rewrites the volume with small blocks, and mounts it again.
func (w *world) restack() {
	w.Close()
	p, err := salvage.Prepare(w.t.Context(), w.Meta, w.Data, salvage.Options{}.SmallBlocks(9000, 300))
	must(w.t, err)
	if !p.IsEmpty() {
		w.t.Fatalf("an undamaged volume has the report %+v", p.Report)
	}
	must(w.t, p.Apply(mkfs.ByVolume))
	w.Volume = testvolume.Open(w.t, w.Meta, w.Data)
	w.mount(2)
}

// state is a volume to damage, with what it has.
type state struct {
	name string
	disks
	archive *fakeArchive
	files   files
}

func (w *world) state(name string, meta *simdisk.Disk) *state {
	d := disks{meta.Crash(rand.New(rand.NewPCG(0, 0)), 100), w.Data.Clone()}
	return &state{name, d, w.archive, d.read(w.t, w.archive)}
}

// hasItemIn reports whether the tree log_merge has an item in a zone.
func hasItemIn(t testing.TB, meta block.Device, zone uint8) bool {
	s, err := block.ReadSuper(meta)
	must(t, err)
	it, err := btree.Next(block.NewCache(meta, block.CacheOptions{Fsid: s.Hdr.Fsid}), &s.LogMerge,
		&format.Key{Zone: zone}, nil)
	return err == nil && it.Key.Zone == zone
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{
		Volume: testvolume.New(t, testvolume.Options{}), t: t, rng: rand.New(rand.NewPCG(seed, 0)),
		archive: &fakeArchive{map[format.Ino]*container.Entry{}, map[string]string{}},
		dirs:    []format.Ino{format.RootIno},
	}
	w.mount(2)
	w.use(func(v *volume.Volume) {
		must(t, v.AddQuotaRule(root, format.QuotaRule{NameVal: [3]uint64{1, 2, 3}, Limit: 1 << 60}))
	})
	return w
}

// makeStates returns one volume at several moments: unmounted with a tall main tree and log trees
// of two levels, after a power cut, and after power cuts in each phase of a log merge.
//
// A mount may take up a merge early, which flattens the trees. So it tries until the volume has
// each kind of block.
func makeStates(t *testing.T, seed uint64) []*state {
	const tries = 30
	for try := range uint64(tries) {
		states, has := tryStates(t, seed+try<<32), map[string]int{}
		for _, s := range states {
			for _, b := range targets(t, s.meta) {
				has[b.kind]++
				if !b.isLeaf() || b.lo.Zone == format.ZoneFS {
					has[s.name+" "+b.kind]++
				}
			}
		}
		if has["unmounted fs_root level 0"] > 4 && !slices.ContainsFunc([]string{
			"unmounted fs_root level 2", "unmounted log tree level 1", "unmounted log tree level 0",
			"unmounted logs_root level 0", "unmounted list", "unmounted free metadata level 0", "crashed bloom",
			"crashed mounted_clients level 0", "log_merge level 0", "srch_root level 0", "search file",
			"free data level 0",
		}, func(kind string) bool { return has[kind] == 0 }) {
			return states
		}
	}
	t.Fatalf("none of %d volumes has each kind of block", tries)
	return nil
}

func tryStates(t *testing.T, seed uint64) (states []*state) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, seed)
		w.change(4, 40, 10)
		w.backUp()
		w.restack()
		w.change(4, 3, 12)
		w.backUp()
		w.remount(1)
		w.change(3, 25, 30)
		states = append(states, w.state("crashed", w.Meta))
		w.remount(0)
		states = append(states, w.state("unmounted", w.Meta))

		w.mount(1)
		w.ForceMerge()
		w.change(2, 1, 0)
		var mu sync.Mutex
		var moments []*simdisk.Disk
		w.Meta.OnWrite(func(op simdisk.FaultOp) {
			if op.Off == block.SuperOff {
				mu.Lock()
				defer mu.Unlock()
				moments = append(moments, w.Meta.Clone())
			}
		})
		w.await()
		w.Meta.OnWrite(nil)
		for _, phase := range []struct {
			name string
			zone uint8
		}{
			{"requested", format.ZoneMergeRequest}, {"completed", format.ZoneMergeComplete},
			{"freeing", format.ZoneMergeFreeing},
		} {
			in := slices.DeleteFunc(slices.Clone(moments), func(d *simdisk.Disk) bool {
				return !hasItemIn(t, d, phase.zone)
			})
			if len(in) > 0 { // a commit may have two phases
				states = append(states, w.state(phase.name, in[len(in)/2]))
			}
		}
	})
	return states
}

func eachLogTree(t testing.TB, meta block.Device, fn func(*format.LogTrees)) {
	s, err := block.ReadSuper(meta)
	must(t, err)
	c := block.NewCache(meta, block.CacheOptions{Fsid: s.Hdr.Fsid})
	must(t, btree.Walk(c, &s.LogsRoot, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		fn(&lt)
		return nil
	}))
}
