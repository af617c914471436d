// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/fsmodel"
	"scoutfs/volume"
)

// workload runs random operations on a node and its model. Operations that an
// injected error may end leave the model as the volume then is.
type workload struct {
	n     *node
	m     *fsmodel.Model
	rng   *rand.Rand
	trace []string         // what each operation was
	held  []*fsmodel.Inode // touched by the operation that runs
	part  *fileEdit        // what the operation that runs may have done in part if it fails
	sizes sizes            // what the super block says
	next  sizes            // what it may say instead, if the last change of them failed
	acked func()           // called when a sync has returned, before anything else goes on

	between []fsmodel.Snapshot // the states between the calls of the last operation, which a commit may store
	flushed int                // calls of fdatasync that needed no commit
}

// fileEdit is a change of the contents of a file.
type fileEdit struct {
	*fsmodel.Inode
	from int // the first byte that may change
	size int // of the file if the change succeeds
}

// newWorkload makes a model of what the volume holds.
func newWorkload(n *node, rng *rand.Rand) (*workload, error) {
	snap, err := readVolume(n.v())
	if err != nil {
		return nil, err
	}
	w := &workload{n: n, m: fsmodel.New(snap), rng: rng, acked: func() {}, sizes: sizesOf(n.srv.Super())}
	w.next = w.sizes
	return w, nil
}

func (w *workload) logf(f string, args ...any) {
	w.trace[len(w.trace)-1] += fmt.Sprintf(f, args...)
}

// last are the newest lines of what was done.
func (w *workload) last(upTo int) string {
	upTo = min(upTo, len(w.trace))
	return strings.Join(w.trace[max(0, upTo-12):upTo], "\n  ")
}

func pick[T any](rng *rand.Rand, s []T) T { return s[rng.IntN(len(s))] }

// operations with how often they are done.
var operations = []struct {
	weight int
	run    func(w *workload) error
}{
	{10, (*workload).create}, {4, (*workload).mkdir}, {3, (*workload).symlink}, {3, (*workload).tmpfile},
	{5, (*workload).link}, {6, (*workload).unlink}, {3, (*workload).rmdir}, {8, (*workload).rename},
	{14, (*workload).write}, {6, (*workload).appendTo}, {8, (*workload).truncate}, {5, (*workload).fallocate},
	{4, (*workload).chmod}, {8, (*workload).setxattr}, {4, (*workload).removexattr}, {6, (*workload).forget},
	{3, (*workload).scatter}, {2, (*workload).resize}, {2, (*workload).setZones},
}

// step does one operation and waits until all is quiet. sync says that it was
// one that makes everything before it durable.
func (w *workload) step() (sync bool, err error) {
	w.beginStep()
	n := w.rng.IntN(100)
	if n < 16 { // so that each commit has a search log
		err = w.tag()
	}
	switch {
	case err != nil:
	case n < 8:
		w.logf("fsync")
		sync, err = true, w.n.v().Fsync(root, 0)
		w.acked()
	case n < 10:
		w.logf("commit by time")
		time.Sleep(11 * time.Second)
	case n < 12:
		w.logf("commit")
		w.n.Engine.SyncAsync()
	case n < 16:
		w.logf("commit and merge log trees, if none are being merged")
		w.n.merge.Store(true)
		w.n.Engine.SyncAsync()
	case n < 36: // a merge goes on, if there is one
		pause := time.Duration(1+w.rng.IntN(5)) * mergePause / 2
		w.logf("nothing for %v", pause)
		time.Sleep(pause)
	default:
		err = w.operation()
	}
	return sync, w.endStep(err)
}

func (w *workload) beginStep() {
	w.held, w.part, w.between = w.held[:0], nil, nil
	w.trace = append(w.trace, fmt.Sprintf("%d: ", len(w.trace)+1))
}

// endStep brings the model up to date after an operation that has returned err.
func (w *workload) endStep(err error) error {
	synctest.Wait()
	if errors.Is(err, syscall.ENOSPC) {
		w.logf(": no space")
		err = w.reread()
	}
	if err == nil {
		err = w.note()
	}
	return err
}

// reread takes over a file of which an operation that failed has done a part.
func (w *workload) reread() error {
	if w.part == nil {
		return nil
	}
	s, err := readState(w.n.v(), w.part.Ino)
	if err != nil {
		return err
	}
	w.part.Change(func(old *fsmodel.State) {
		old.Attr = s.Attr
		old.Data = s.Data
	})
	w.part.AssumeMapped()
	return nil
}

func (w *workload) operation() error {
	sum := 0
	for _, o := range operations {
		sum += o.weight
	}
	n := w.rng.IntN(sum)
	for _, o := range operations {
		if n -= o.weight; n < 0 {
			return o.run(w)
		}
	}
	return nil
}

// note takes over the attributes of what an operation has touched.
func (w *workload) note() error {
	for _, n := range w.held {
		if !w.m.Has(n) {
			continue
		}
		a, err := w.n.v().Getattr(root, n.Ino)
		if err != nil {
			return fmt.Errorf("attributes after the operation: %w", err)
		}
		if a.Nlink != n.Nlink || n.IsFile() && a.Size != uint64(len(n.Data)) {
			return fmt.Errorf("inode %d has %d links and size %d, want %d and %d", a.Ino, a.Nlink, a.Size,
				n.Nlink, len(n.Data))
		}
		n.Change(func(s *fsmodel.State) { s.Attr = a })
	}
	return nil
}

func (w *workload) touch(nodes ...*fsmodel.Inode) { w.held = append(w.held, nodes...) }

func (w *workload) someDir() *fsmodel.Inode { return w.m.SomeDir(w.rng) }

func (w *workload) someFile() *fsmodel.Inode { return w.m.Some(w.rng, (*fsmodel.Inode).IsFile) }

// freeName is a name that d does not have.
func (w *workload) freeName(d *fsmodel.Inode) string {
	for {
		name := fmt.Sprintf("n%03d", w.rng.IntN(1000))
		if w.rng.IntN(20) == 0 {
			name += strings.Repeat("x", 240)
		}
		if d.Entries[name] == 0 {
			return name
		}
	}
}

// someEntry finds an entry; d is nil if there is none that fits.
func (w *workload) someEntry(fits func(n *fsmodel.Inode) bool) (d *fsmodel.Inode, name string, n *fsmodel.Inode) {
	dirs := w.m.Select(func(n *fsmodel.Inode) bool { return n.IsDir() && n.Nlink > 0 && len(n.Entries) > 0 })
	for len(dirs) > 0 {
		i := w.rng.IntN(len(dirs))
		var names []string
		for _, name := range slices.Sorted(maps.Keys(dirs[i].Entries)) {
			if fits(w.m.Lookup(dirs[i], name)) {
				names = append(names, name)
			}
		}
		if len(names) > 0 {
			name = pick(w.rng, names)
			return dirs[i], name, w.m.Lookup(dirs[i], name)
		}
		dirs = slices.Delete(dirs, i, i+1)
	}
	return nil, "", nil
}

// made adds a new inode to the model.
func (w *workload) made(d *fsmodel.Inode, name string, a volume.Attr) *fsmodel.Inode {
	n := w.m.Create(d, name, a)
	w.touch(d, n)
	return n
}

func (w *workload) create() error {
	d := w.someDir()
	name := w.freeName(d)
	w.logf("create %d/%s", d.Ino, name)
	a, err := w.n.v().Create(root, d.Ino, name, 0o640)
	if err == nil {
		w.made(d, name, a)
	}
	return err
}

func (w *workload) mkdir() error {
	d := w.someDir()
	name := w.freeName(d)
	w.logf("mkdir %d/%s", d.Ino, name)
	a, err := w.n.v().Mkdir(root, d.Ino, name, 0o755)
	if err == nil {
		w.made(d, name, a)
	}
	return err
}

func (w *workload) symlink() error {
	d := w.someDir()
	name, target := w.freeName(d), strings.Repeat("t/", 1+w.rng.IntN(2000))
	w.logf("symlink %d/%s of %d bytes", d.Ino, name, len(target))
	a, err := w.n.v().Symlink(root, d.Ino, name, target)
	if err == nil {
		w.made(d, name, a).Change(func(s *fsmodel.State) { s.Target = target })
	}
	return err
}

func (w *workload) tmpfile() error {
	d := w.someDir()
	w.logf("tmpfile in %d", d.Ino)
	a, err := w.n.v().Tmpfile(root, d.Ino, 0o600)
	if err == nil {
		w.made(d, "", a)
	}
	return err
}

func (w *workload) link() error {
	l := w.m.Select(func(n *fsmodel.Inode) bool { return !n.IsDir() && (n.Nlink > 0 || n.Refs > 0) })
	if len(l) == 0 {
		return nil
	}
	d, n := w.someDir(), pick(w.rng, l)
	name := w.freeName(d)
	w.logf("link %d with %d links as %d/%s", n.Ino, n.Nlink, d.Ino, name)
	_, err := w.n.v().Link(root, n.Ino, d.Ino, name)
	if err != nil {
		return err
	}
	w.m.Link(n, d, name)
	w.touch(d, n)
	return nil
}

func (w *workload) unlink() error {
	d, name, n := w.someEntry(func(n *fsmodel.Inode) bool { return !n.IsDir() })
	if d == nil {
		return nil
	}
	w.logf("unlink %d/%s, inode %d with %d links and %d references", d.Ino, name, n.Ino, n.Nlink, n.Refs)
	err := w.n.v().Unlink(root, d.Ino, name)
	if err == nil {
		w.m.Remove(d, name)
		w.touch(d, n)
	}
	return err
}

func (w *workload) rmdir() error {
	d, name, n := w.someEntry(func(n *fsmodel.Inode) bool { return n.IsDir() && len(n.Entries) == 0 })
	if d == nil {
		return nil
	}
	w.logf("rmdir %d/%s, inode %d", d.Ino, name, n.Ino)
	err := w.n.v().Rmdir(root, d.Ino, name)
	if err == nil {
		w.m.Remove(d, name)
		w.touch(d, n)
	}
	return err
}

// rename moves an entry, sometimes over another one.
func (w *workload) rename() error {
	d, name, n := w.someEntry(func(*fsmodel.Inode) bool { return true })
	if d == nil {
		return nil
	}
	d2, name2, n2 := w.someEntry(func(o *fsmodel.Inode) bool {
		return o != n && o.IsDir() == n.IsDir() && len(o.Entries) == 0 && !d.IsBelow(o)
	})
	if d2 == nil || w.rng.IntN(2) == 0 {
		d2, n2 = w.someDir(), nil
		name2 = w.freeName(d2)
	}
	if n.IsDir() && d2.IsBelow(n) {
		return nil
	}
	w.logf("rename %d/%s to %d/%s, inode %d over %v", d.Ino, name, d2.Ino, name2, n.Ino, n2 != nil)
	if err := w.n.v().Rename(root, d.Ino, name, d2.Ino, name2, 0); err != nil {
		return err
	}
	if n2 != nil {
		w.touch(d2, n2)
	}
	w.m.Rename(d, name, d2, name2, 0)
	w.touch(d, d2, n)
	return nil
}

// bytes are not zero, so that they differ from a hole.
func (w *workload) bytes(n int) []byte {
	b := block.AlignedBuf(n)
	for i := range b {
		b[i] = byte(w.rng.Uint32()) | 1
	}
	return b
}

func (w *workload) span(n *fsmodel.Inode) (off, size int) {
	off = w.rng.IntN(len(n.Data) + 9000)
	size = 1 + w.rng.IntN(1<<w.rng.IntN(17))
	if w.rng.IntN(2) == 0 {
		off, size = off&^(sectorSize-1), max(size&^(sectorSize-1), sectorSize)
	}
	return min(off, 400_000), size
}

// write writes somewhere in a file, often over what is there.
func (w *workload) write() error {
	n := w.someFile()
	if n == nil {
		return nil
	}
	off, size := w.span(n)
	if len(n.Data) > 0 && w.rng.IntN(2) == 0 {
		off = w.rng.IntN(len(n.Data))
		size = min(size, len(n.Data)-off)
	}
	return w.put(n, off, size, 0)
}

func (w *workload) appendTo() error {
	n := w.someFile()
	if n == nil || len(n.Data) > 400_000 {
		return nil
	}
	_, size := w.span(n)
	return w.put(n, len(n.Data), size, volume.WriteAppend)
}

func (w *workload) put(n *fsmodel.Inode, off, size int, flags uint32) error {
	data := w.bytes(size)
	defer block.FreeBuf(data)
	w.logf("write %d of %d bytes: %d at %d, flags %d", n.Ino, len(n.Data), size, off, flags)
	w.part = &fileEdit{n, off, max(len(n.Data), off+size)}
	done, _, err := w.n.v().Write(root, n.Ino, int64(off), data, flags)
	if err == nil && done < size {
		err = fmt.Errorf("wrote only %d of %d bytes: %w", done, size, syscall.ENOSPC)
	}
	if err != nil {
		return err
	}
	n.Write(off, data)
	w.touch(n)
	return nil
}

func (w *workload) truncate() error {
	n := w.someFile()
	if n == nil {
		return nil
	}
	size := w.rng.IntN(len(n.Data)*3/2 + 2)
	if w.rng.IntN(4) == 0 {
		size = 0
	}
	size = min(size, 400_000)
	w.logf("truncate %d of %d bytes to %d", n.Ino, len(n.Data), size)
	w.part = &fileEdit{n, size, size}
	_, err := w.n.v().Setattr(root, n.Ino, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(size)})
	if err == nil {
		n.Truncate(size)
		w.touch(n)
	}
	return err
}

func (w *workload) fallocate() error {
	n := w.someFile()
	if n == nil {
		return nil
	}
	off, size := w.span(n)
	mode := uint32(w.rng.IntN(2))
	w.logf("fallocate %d of %d bytes: %d at %d, mode %d", n.Ino, len(n.Data), size, off, mode)
	w.part = &fileEdit{n, len(n.Data), len(n.Data)}
	if mode&volume.FallocKeepSize == 0 {
		w.part.size = max(len(n.Data), off+size)
	}
	err := w.n.v().Fallocate(root, n.Ino, mode, int64(off), int64(size))
	if err == nil {
		n.Fallocate(mode, off, size)
		w.touch(n)
	}
	return err
}

// scatter adds many extents to a file that do not touch.
func (w *workload) scatter() error {
	n := w.someFile()
	if n == nil || len(n.Data) > 200_000 {
		return nil
	}
	off, extents := (len(n.Data)+sectorSize)&^(sectorSize-1), 1+w.rng.IntN(24)
	w.logf("add %d extents to %d of %d bytes from %d", extents, n.Ino, len(n.Data), off)
	w.part = &fileEdit{n, len(n.Data), off + (2*extents-1)*sectorSize}
	w.touch(n)
	for i := range extents {
		if i > 0 {
			if err := w.note(); err != nil {
				return err
			}
			w.between = append(w.between, w.m.Snapshot())
		}
		at := off + 2*i*sectorSize
		if err := scatter(w.n.v(), n.Ino, at, 1); err != nil {
			return err
		}
		n.Truncate(at + sectorSize)
	}
	return nil
}

func scatter(v *volume.Volume, ino format.Ino, off, extents int) error {
	for i := range extents {
		if err := v.Fallocate(root, ino, 0, int64(off+2*i*sectorSize), sectorSize); err != nil {
			return err
		}
	}
	return nil
}

func (w *workload) chmod() error {
	n := w.m.Some(w.rng, func(n *fsmodel.Inode) bool { return n.Kind() != syscall.S_IFLNK })
	s := volume.SetAttr{
		Valid: volume.SetMode | volume.SetUID | volume.SetMtimeNow, Mode: w.rng.Uint32N(0o1000), UID: w.rng.Uint32N(5),
	}
	w.logf("chmod %d to %o of %d", n.Ino, s.Mode, s.UID)
	_, err := w.n.v().Setattr(root, n.Ino, &s)
	w.touch(n)
	return err
}

func (w *workload) someXattr() (name, val string) {
	i := w.rng.IntN(4)
	switch w.rng.IntN(6) {
	case 0:
		return fmt.Sprintf("scoutfs.totl.hide.x.%d.7.0x%x", i, i), fmt.Sprint(w.rng.IntN(1000))
	case 1:
		return fmt.Sprintf("scoutfs.indx.srch.y.%d.%d", i, 1000*i), ""
	case 2:
		return fmt.Sprintf("scoutfs.srch.z%d", i), "v"
	case 3:
		return fmt.Sprintf("user.big%d", i), strings.Repeat("B", w.rng.IntN(10000))
	case 4:
		return fmt.Sprintf("scoutfs.totl.x.%d.%d.1", i, i), fmt.Sprint(w.rng.IntN(1000))
	}
	return fmt.Sprintf("user.small%d", i), strings.Repeat("s", w.rng.IntN(30))
}

func (w *workload) setxattr() error {
	n := pick(w.rng, w.m.All())
	name, val := w.someXattr()
	return w.set(n, name, val)
}

func (w *workload) set(n *fsmodel.Inode, name, val string) error {
	w.logf("setxattr %d %s of %d bytes", n.Ino, name, len(val))
	err := w.n.v().Setxattr(root, n.Ino, name, []byte(val), 0)
	if err == nil {
		n.SetXattr(name, val)
	}
	w.touch(n)
	return err
}

func (w *workload) removexattr() error {
	n := w.m.Some(w.rng, func(n *fsmodel.Inode) bool { return len(n.Xattrs) > 0 })
	if n == nil {
		return nil
	}
	return w.remove(n, pick(w.rng, slices.Sorted(maps.Keys(n.Xattrs))))
}

func (w *workload) remove(n *fsmodel.Inode, name string) error {
	w.logf("removexattr %d %s", n.Ino, name)
	err := w.n.v().Removexattr(root, n.Ino, name)
	if err == nil {
		n.RemoveXattr(name)
	}
	w.touch(n)
	return err
}

// tag gives or takes a searchable xattr.
func (w *workload) tag() (err error) {
	const name = "scoutfs.srch.tag"
	n := pick(w.rng, w.m.All())
	if _, ok := n.Xattrs[name]; ok {
		err = w.remove(n, name)
	} else {
		err = w.set(n, name, "")
	}
	w.logf(", ")
	if err != nil {
		return err
	}
	return w.note() // the node may end in the commit that follows
}

// forget gives up all references to an inode, which deletes it if it has no name.
func (w *workload) forget() error {
	n := w.m.Some(w.rng, func(n *fsmodel.Inode) bool { return n.Refs > 0 })
	if n == nil {
		return nil
	}
	w.logf("forget %d with %d links", n.Ino, n.Nlink)
	w.n.v().Forget(n.Ino, n.Refs)
	w.m.Forget(n)
	return nil
}

// verify compares the volume with the model.
func (w *workload) verify() error {
	got, err := readVolume(w.n.v())
	if err != nil {
		return err
	}
	if d := compare(got, []fsmodel.Snapshot{w.m.Snapshot()}, 0, 0); d != "" {
		return fmt.Errorf("not as the model: %s", d)
	}
	for _, n := range w.m.Select(func(n *fsmodel.Inode) bool { return n.Nlink == 0 }) {
		s, err := readState(w.n.v(), n.Ino)
		if err != nil {
			return err
		}
		if d := differ(s, n.State); d != "" || !bytes.Equal(s.Data, n.Data) {
			return fmt.Errorf("inode %d without a name: %s", n.Ino, d)
		}
	}
	return nil
}

// forgetAll gives up all references, as the kernel does before an unmount, in an
// order that is the same always.
func (w *workload) forgetAll() {
	for _, n := range w.m.All() {
		w.n.v().Forget(n.Ino, n.Refs)
		w.m.Forget(n)
		synctest.Wait()
	}
}
