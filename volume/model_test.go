// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/fsmodel"
	"scoutfs/volume"
)

const (
	sIFMT  = 0o170000
	sIFDIR = 0o040000
	sIFREG = 0o100000
	sIFLNK = 0o120000
	sIFIFO = 0o010000
	sIFCHR = 0o020000
)

// tester runs random operations on a volume and the model.
type tester struct {
	t     *testing.T
	rng   *rand.Rand
	v     *volume.Volume
	m     *fsmodel.Model
	c     *volume.Caller
	steps int
	trace []string
	buf   []byte // of compareXattrs

	v1     bool          // the volume has format version 1
	faults func(on bool) // switches injected errors; nil: there are none
	failed int           // operations that an injected error ended
}

func (f *tester) logf(s string, args ...any) {
	f.trace = append(f.trace, fmt.Sprintf(s, args...))
	if len(f.trace) > 30 {
		f.trace = f.trace[1:]
	}
}

func (f *tester) fatal(s string, args ...any) {
	f.t.Helper()
	f.t.Fatalf("step %d: %s\nlast steps:\n  %s", f.steps, fmt.Sprintf(s, args...), strings.Join(f.trace, "\n  "))
}

// want compares an error with the errno that the model expects (0: none). It
// reports whether the operation was done; an injected error is no failure of the test.
func (f *tester) want(err error, want syscall.Errno) bool {
	f.t.Helper()
	if f.faults != nil && errors.Is(err, syscall.EIO) {
		f.logf("  injected: %v", err)
		f.failed++
		return false
	}
	if (want == 0 && err != nil) || (want != 0 && !errors.Is(err, want)) {
		f.fatal("got error %v, want %v", err, want)
	}
	return err == nil
}

func pick[T any](rng *rand.Rand, s []T) T { return s[rng.IntN(len(s))] }

func (f *tester) someDir() *fsmodel.Inode { return f.m.SomeDir(f.rng) }

func (f *tester) someFile() *fsmodel.Inode { return f.m.Some(f.rng, (*fsmodel.Inode).IsFile) }

func (f *tester) someName() string {
	n := f.rng.IntN(40)
	switch n {
	case 0:
		return strings.Repeat("n", 255)
	case 1:
		return "näme with späces"
	}
	return fmt.Sprintf("f%02d", n)
}

// someEntry returns a directory and usually a name that is in it.
func (f *tester) someEntry() (*fsmodel.Inode, string) {
	d := f.someDir()
	if len(d.Entries) == 0 || f.rng.IntN(10) == 0 {
		return d, f.someName()
	}
	return d, pick(f.rng, slices.Sorted(maps.Keys(d.Entries)))
}

func (f *tester) step() {
	f.steps++
	if f.faults != nil {
		f.faults(true)
		defer f.faults(false)
	}
	for _, o := range operations {
		if f.rng.IntN(o.odds) == 0 {
			o.run(f)
			return
		}
	}
}

// operations are tried in order; each is taken one time in odds.
var operations = []struct {
	odds int
	run  func(f *tester)
}{
	{6, (*tester).create}, {12, (*tester).mkdir}, {20, (*tester).symlink}, {20, (*tester).mknod},
	{30, (*tester).tmpfile}, {12, (*tester).link}, {8, (*tester).unlink}, {14, (*tester).rmdir}, {8, (*tester).rename},
	{4, (*tester).write}, {12, (*tester).truncate}, {10, (*tester).fallocate}, {10, (*tester).attrs},
	{6, (*tester).setxattr}, {10, (*tester).removexattr}, {6, (*tester).lookup}, {4, (*tester).forget},
	{5, (*tester).read}, {5, (*tester).readdir}, {1, (*tester).stat},
}

func (f *tester) made(dir *fsmodel.Inode, name string, a volume.Attr, err error, mode uint32) *fsmodel.Inode {
	want := syscall.Errno(0)
	if f.m.Lookup(dir, name) != nil {
		want = syscall.EEXIST
	}
	if !f.want(err, want) {
		return nil
	}
	if a.Mode != mode {
		f.fatal("mode %o, want %o", a.Mode, mode)
	}
	return f.m.Create(dir, name, a)
}

func (f *tester) create() {
	d, name := f.someDir(), f.someName()
	f.logf("create %d %s", d.Ino, name)
	a, err := f.v.Create(f.c, d.Ino, name, 0o640)
	f.made(d, name, a, err, sIFREG|0o640)
}

func (f *tester) mkdir() {
	d, name := f.someDir(), f.someName()
	f.logf("mkdir %d %s", d.Ino, name)
	a, err := f.v.Mkdir(f.c, d.Ino, name, 0o755)
	f.made(d, name, a, err, sIFDIR|0o755)
}

func (f *tester) mknod() {
	d, name := f.someDir(), f.someName()
	f.logf("mknod %d %s", d.Ino, name)
	a, err := f.v.Mknod(f.c, d.Ino, name, sIFIFO|0o600, 0)
	f.made(d, name, a, err, sIFIFO|0o600)
}

func (f *tester) symlink() {
	d, name := f.someDir(), f.someName()
	target := strings.Repeat("t/", 1+f.rng.IntN(2047))
	f.logf("symlink %d %s (%d)", d.Ino, name, len(target))
	a, err := f.v.Symlink(f.c, d.Ino, name, target)
	if n := f.made(d, name, a, err, sIFLNK|0o777); n != nil {
		n.Change(func(s *fsmodel.State) { s.Target = target })
	}
}

func (f *tester) tmpfile() {
	d := f.someDir()
	f.logf("tmpfile %d", d.Ino)
	a, err := f.v.Tmpfile(f.c, d.Ino, 0o600)
	if f.want(err, 0) {
		f.m.Create(d, "", a)
	}
}

func (f *tester) link() {
	d, name := f.someDir(), f.someName()
	n := f.m.Some(f.rng, func(n *fsmodel.Inode) bool { return !n.IsDir() })
	if n == nil {
		return
	}
	f.logf("link %d (nlink %d) %d %s", n.Ino, n.Nlink, d.Ino, name)
	want := syscall.Errno(0)
	if f.m.Lookup(d, name) != nil {
		want = syscall.EEXIST
	}
	a, err := f.v.Link(f.c, n.Ino, d.Ino, name)
	if f.want(err, want) {
		f.m.Link(n, d, name)
		if a.Nlink != n.Nlink {
			f.fatal("nlink %d, want %d", a.Nlink, n.Nlink)
		}
	}
}

func (f *tester) unlink() {
	d, name := f.someEntry()
	f.logf("unlink %d %s", d.Ino, name)
	n, want := f.m.Lookup(d, name), syscall.Errno(0)
	switch {
	case n == nil:
		want = syscall.ENOENT
	case n.IsDir():
		want = syscall.EISDIR
	}
	if f.want(f.v.Unlink(f.c, d.Ino, name), want) {
		f.m.Remove(d, name)
	}
}

func (f *tester) rmdir() {
	d, name := f.someEntry()
	f.logf("rmdir %d %s", d.Ino, name)
	n, want := f.m.Lookup(d, name), syscall.Errno(0)
	switch {
	case n == nil:
		want = syscall.ENOENT
	case !n.IsDir():
		want = syscall.ENOTDIR
	case len(n.Entries) > 0:
		want = syscall.ENOTEMPTY
	}
	if f.want(f.v.Rmdir(f.c, d.Ino, name), want) {
		f.m.Remove(d, name)
	}
}

func (f *tester) rename() {
	d, name := f.someEntry()
	d2, name2 := f.someEntry()
	if f.rng.IntN(2) == 0 {
		name2 = f.someName()
	}
	flags := uint32(0)
	if f.rng.IntN(2) == 0 {
		flags = pick(f.rng, []uint32{volume.RenameNoreplace, volume.RenameExchange, volume.RenameWhiteout})
	}
	f.logf("rename %d %s -> %d %s flags %d", d.Ino, name, d2.Ino, name2, flags)
	n, n2, want := f.m.Lookup(d, name), f.m.Lookup(d2, name2), syscall.Errno(0)
	switch {
	case n == nil:
		want = syscall.ENOENT
	case n2 != nil && flags == volume.RenameNoreplace:
		want = syscall.EEXIST
	case n2 == nil && flags == volume.RenameExchange:
		want = syscall.ENOENT
	case n == n2:
	case d != d2 && (n.IsDir() && d2.IsBelow(n) || n2 != nil && n2.IsDir() && d.IsBelow(n2)):
		want = syscall.EINVAL
	case flags == volume.RenameExchange:
	case n2 != nil && n.IsDir() && !n2.IsDir():
		want = syscall.ENOTDIR
	case n2 != nil && !n.IsDir() && n2.IsDir():
		want = syscall.EISDIR
	case n2 != nil && len(n2.Entries) > 0:
		want = syscall.ENOTEMPTY
	}
	if !f.want(f.v.Rename(f.c, d.Ino, name, d2.Ino, name2, flags), want) || n == n2 {
		return
	}
	f.m.Rename(d, name, d2, name2, flags)
	if flags == volume.RenameWhiteout {
		f.whiteout(d, name)
	}
}

// span is a random range of a file, often on block boundaries and near the end.
func (f *tester) span(n *fsmodel.Inode) (off, size int) {
	off = f.rng.IntN(len(n.Data) + 20000)
	if f.rng.IntN(3) == 0 {
		off = len(n.Data)
	}
	size = 1 + f.rng.IntN(1<<f.rng.IntN(18))
	if f.rng.IntN(2) == 0 {
		off, size = off&^4095, max(size&^4095, 4096)
	}
	return min(off, 1<<20), size
}

func (f *tester) write() {
	n := f.someFile()
	if n == nil {
		return
	}
	off, size := f.span(n)
	data := block.AlignedBuf(size)
	defer block.FreeBuf(data)
	for i := range data {
		data[i] = byte(f.rng.Uint32())
	}
	flags := uint32(0)
	if f.rng.IntN(8) == 0 {
		flags, off = volume.WriteAppend, len(n.Data)
	}
	f.logf("write %d off %d size %d flags %d", n.Ino, off, size, flags)
	pos := int64(off)
	if flags != 0 {
		pos = 12345
	}
	if f.rng.IntN(2) == 0 {
		flags |= volume.WriteDirect
	}
	got, a, err := f.v.Write(f.c, n.Ino, pos, data, flags)
	if !f.want(err, 0) {
		f.adopt(n, off, size)
		return
	}
	if got != size && f.faults == nil {
		f.fatal("wrote %d of %d", got, size)
	}
	if f.faults != nil && got < size {
		defer f.adopt(n, off, size)
	}
	n.Write(off, data[:got])
	if a.Size != uint64(len(n.Data)) {
		f.fatal("size %d, want %d", a.Size, len(n.Data))
	}
}

// adopt takes over what a write that failed has left in blocks that the file
// had before. Its size is what the last successful piece made it.
func (f *tester) adopt(n *fsmodel.Inode, off, size int) {
	f.t.Helper()
	f.faults(false)
	end := min(off+size, len(n.Data))
	if off >= end {
		return
	}
	data := slices.Clone(n.Data[off:end])
	if _, err := f.v.Read(f.c, n.Ino, int64(off), slices.Clip(data)); err != nil {
		f.fatal("read after a failed write: %v", err)
	}
	n.Write(off, data)
}

func (f *tester) truncate() {
	n := f.someFile()
	if n == nil {
		return
	}
	size := f.rng.IntN(len(n.Data)*2 + 2)
	switch f.rng.IntN(4) {
	case 0:
		size = 0
	case 1:
		size = len(n.Data)
	}
	size = min(size, 1<<20)
	f.logf("truncate %d to %d", n.Ino, size)
	a, err := f.v.Setattr(f.c, n.Ino, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(size)})
	if !f.want(err, 0) {
		f.halfDone(n, size)
		return
	}
	n.Truncate(size)
	if a.Size != uint64(size) {
		f.fatal("size %d, want %d", a.Size, size)
	}
}

func (f *tester) fallocate() {
	n := f.someFile()
	if n == nil {
		return
	}
	off, size := f.span(n)
	mode := pick(f.rng, []uint32{0, volume.FallocKeepSize, punch, zero, zeroKeep})
	f.logf("fallocate %d mode %d off %d size %d", n.Ino, mode, off, size)
	if !f.want(f.v.Fallocate(f.c, n.Ino, mode, int64(off), int64(size)), 0) {
		f.halfDone(n, 0)
		f.adopt(n, off, min(size, len(n.Data)-off))
		return
	}
	n.Fallocate(mode, off, size)
}

// halfDone takes over the size of a file after a call that may end in the
// middle. A truncation to size may also have zeroed the rest of a block already.
func (f *tester) halfDone(n *fsmodel.Inode, size int) {
	f.t.Helper()
	f.faults(false)
	a, err := f.v.Getattr(f.c, n.Ino)
	if err != nil {
		f.fatal("attributes after a failure: %v", err)
	}
	n.Truncate(int(a.Size))
	if size > 0 && size < len(n.Data) {
		f.adopt(n, size, -size&4095)
	}
}

func (f *tester) attrs() {
	n := f.m.Some(f.rng, func(n *fsmodel.Inode) bool { return n.Kind() != sIFLNK })
	mode := f.rng.Uint32N(0o1000)
	s := volume.SetAttr{Valid: volume.SetMode | volume.SetUID | volume.SetMtimeNow, Mode: mode, UID: f.rng.Uint32N(5)}
	f.logf("setattr %d mode %o uid %d", n.Ino, mode, s.UID)
	if _, err := f.v.Setattr(f.c, n.Ino, &s); !f.want(err, 0) {
		return
	}
	n.Change(func(st *fsmodel.State) {
		st.Mode = st.Kind() | mode
		st.UID = s.UID
	})
}

func (f *tester) someXattr() (name, val string) {
	i := f.rng.IntN(4)
	switch f.rng.IntN(6) {
	case 0:
		return fmt.Sprintf("scoutfs.totl.hide.x.%d.7.0x%x", i, i), fmt.Sprint(f.rng.IntN(1000))
	case 1:
		return fmt.Sprintf("scoutfs.indx.srch.y.%d.%d", i, 1000*i), ""
	case 2:
		return fmt.Sprintf("scoutfs.srch.z%d", i), "v"
	case 3:
		return "trusted." + strings.Repeat("l", 240+i), strings.Repeat("w", f.rng.IntN(3000))
	case 4:
		return fmt.Sprintf("user.big%d", i), strings.Repeat("B", f.rng.IntN(65536))
	}
	return fmt.Sprintf("user.small%d", i), strings.Repeat("s", f.rng.IntN(30))
}

func (f *tester) setxattr() {
	n := pick(f.rng, f.m.All())
	name, val := f.someXattr()
	flags := uint32(f.rng.IntN(3))
	f.logf("setxattr %d %.40s (%d) flags %d", n.Ino, name, len(val), flags)
	_, has := n.Xattrs[name]
	want := syscall.Errno(0)
	switch {
	case f.v1 && strings.HasPrefix(name, "scoutfs.indx."):
		want = syscall.EOPNOTSUPP
	case flags == volume.XattrCreate && has:
		want = syscall.EEXIST
	case flags == volume.XattrReplace && !has:
		want = syscall.ENODATA
	}
	if f.want(f.v.Setxattr(f.c, n.Ino, name, []byte(val), flags), want) {
		n.SetXattr(name, val)
	}
}

func (f *tester) removexattr() {
	n := pick(f.rng, f.m.All())
	name, _ := f.someXattr()
	if len(n.Xattrs) > 0 && f.rng.IntN(4) > 0 {
		name = pick(f.rng, slices.Sorted(maps.Keys(n.Xattrs)))
	}
	f.logf("removexattr %d %.40s", n.Ino, name)
	want := syscall.Errno(0)
	if _, has := n.Xattrs[name]; !has {
		want = syscall.ENODATA
	}
	if f.v1 && strings.HasPrefix(name, "scoutfs.indx.") {
		want = syscall.EOPNOTSUPP
	}
	if f.want(f.v.Removexattr(f.c, n.Ino, name), want) {
		n.RemoveXattr(name)
	}
}

func (f *tester) lookup() {
	d, name := f.someEntry()
	n, want := f.m.Lookup(d, name), syscall.Errno(0)
	if n == nil {
		want = syscall.ENOENT
	}
	f.logf("lookup %d %s", d.Ino, name)
	a, err := f.v.Lookup(f.c, d.Ino, name)
	if f.want(err, want) {
		if a.Ino != n.Ino {
			f.fatal("found inode %d, want %d", a.Ino, n.Ino)
		}
		n.Refs++
	}
}

func (f *tester) forget() {
	n := f.m.Some(f.rng, func(n *fsmodel.Inode) bool { return n.Refs > 0 })
	if n == nil {
		return
	}
	f.logf("forget %d (nlink %d)", n.Ino, n.Nlink)
	f.v.Forget(n.Ino, n.Refs)
	f.m.Forget(n)
}

func (f *tester) read() {
	if n := f.someFile(); n != nil {
		off, size := f.span(n)
		f.logf("read %d off %d size %d", n.Ino, off, size)
		f.readRange(n, off, size)
	}
}

func (f *tester) readRange(n *fsmodel.Inode, off, size int) {
	f.t.Helper()
	buf := block.AlignedBuf(size)
	defer block.FreeBuf(buf)
	got, err := f.v.Read(f.c, n.Ino, int64(off), buf)
	if !f.want(err, 0) {
		return
	}
	want := n.Data[min(off, len(n.Data)):min(off+size, len(n.Data))]
	if !bytes.Equal(buf[:got], want) {
		i := 0
		for i < min(got, len(want)) && buf[i] == want[i] {
			i++
		}
		f.fatal("inode %d: read %d bytes at %d, want %d; first difference at %d", n.Ino, got, off, len(want), off+i)
	}
}

func (f *tester) readdir() {
	f.compareDir(f.someDir())
}

// compareDir reads a directory in random pieces.
func (f *tester) compareDir(d *fsmodel.Inode) {
	f.t.Helper()
	got := map[string]format.Ino{}
	pos, last := uint64(0), uint64(0)
	for more := true; more; {
		room := 1 + f.rng.IntN(50)
		more = false
		err := f.v.ReadDir(f.c, d.Ino, pos, func(e *volume.DirEntry) bool {
			if room--; room < 0 {
				more = true
				return false
			}
			if pos > 0 && e.Pos <= last {
				f.fatal("position %d after %d", e.Pos, last)
			}
			if _, ok := got[string(e.Name)]; ok {
				f.fatal("%q is listed twice", e.Name)
			}
			got[string(e.Name)] = e.Ino
			last, pos = e.Pos, e.Pos+1
			return true
		})
		if !f.want(err, 0) {
			return
		}
	}
	want := map[string]format.Ino{".": d.Ino, "..": d.Parent.Ino}
	maps.Copy(want, d.Entries)
	if !maps.Equal(got, want) {
		f.fatal("directory %d holds %v, want %v", d.Ino, got, want)
	}
}

func (f *tester) stat() {
	f.compareAttr(pick(f.rng, f.m.All()))
}

func (f *tester) compareAttr(n *fsmodel.Inode) {
	f.t.Helper()
	a, err := f.v.Getattr(f.c, n.Ino)
	if !f.want(err, 0) {
		return
	}
	size := uint64(len(n.Data))
	switch n.Kind() {
	case sIFDIR:
		for name := range n.Entries {
			size += uint64(len(name))
		}
	case sIFLNK:
		size = uint64(len(n.Target)) + 1
	}
	if a.Mode != n.Mode || a.Nlink != n.Nlink || a.UID != n.UID || a.Size != size {
		f.fatal("inode %d: mode %o nlink %d uid %d size %d, want %o %d %d %d", n.Ino, a.Mode, a.Nlink, a.UID, a.Size,
			n.Mode, n.Nlink, n.UID, size)
	}
}

func (f *tester) compareXattrs(n *fsmodel.Inode) {
	f.t.Helper()
	if f.buf == nil {
		f.buf = make([]byte, 1<<17)
	}
	buf := f.buf
	size, err := f.v.Listxattr(f.c, n.Ino, buf)
	f.want(err, 0)
	got := splitNames(buf[:size])
	hidden, _, _, err := f.v.ListHidden(f.c, n.Ino, 0, 0, buf)
	f.want(err, 0)
	got = append(got, splitNames(buf[:hidden])...)
	slices.Sort(got)
	if want := slices.Sorted(maps.Keys(n.Xattrs)); !slices.Equal(got, want) {
		f.fatal("inode %d has xattrs %v, want %v", n.Ino, got, want)
	}
	for name, want := range n.Xattrs {
		size, err := f.v.Getxattr(f.c, n.Ino, name, buf)
		f.want(err, 0)
		if string(buf[:size]) != want {
			f.fatal("inode %d: xattr %s of %d bytes, want %d", n.Ino, name, size, len(want))
		}
	}
}

func splitNames(b []byte) []string {
	if len(b) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00")
}

// compareAll compares everything that the model knows.
func (f *tester) compareAll() {
	f.t.Helper()
	f.logf("compare all")
	for _, n := range f.m.All() {
		f.compareAttr(n)
		f.compareXattrs(n)
		switch n.Kind() {
		case sIFDIR:
			if n.Nlink > 0 {
				f.compareDir(n)
			}
		case sIFLNK:
			target, err := f.v.Readlink(f.c, n.Ino)
			f.want(err, 0)
			if target != n.Target {
				f.fatal("inode %d leads to %q, want %q", n.Ino, target, n.Target)
			}
		case sIFREG:
			for off := 0; off <= len(n.Data); off += 300000 {
				f.readRange(n, off, 300000)
			}
			f.compareHoles(n)
		}
	}
}

// compareHoles checks that what Seek calls holes is zero, and that data and
// holes alternate up to the end.
func (f *tester) compareHoles(n *fsmodel.Inode) {
	f.t.Helper()
	for pos := int64(0); pos < int64(len(n.Data)); {
		data, err := f.v.Seek(f.c, n.Ino, pos, volume.SeekData)
		if errors.Is(err, syscall.ENXIO) {
			data = int64(len(n.Data))
		} else {
			f.want(err, 0)
		}
		if i := bytes.IndexFunc(n.Data[pos:data], func(r rune) bool { return r != 0 }); i >= 0 {
			f.fatal("inode %d: hole %d..%d has data at %d", n.Ino, pos, data, pos+int64(i))
		}
		if data == int64(len(n.Data)) {
			return
		}
		hole, err := f.v.Seek(f.c, n.Ino, data, volume.SeekHole)
		f.want(err, 0)
		if hole <= data {
			f.fatal("inode %d: hole at %d, data at %d", n.Ino, hole, data)
		}
		pos = hole
	}
}

// forgetAll drops all references, as an unmount does.
func (f *tester) forgetAll() {
	for _, n := range f.m.All() {
		f.m.Forget(n)
	}
}
