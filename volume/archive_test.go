// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

const blockSize = format.SmallSize

// from returns a function for [volume.Volume.Stage] that hands out the bytes of data.
func from(data []byte) func([]byte) error {
	return func(buf []byte) error {
		data = data[copy(buf, data):]
		return nil
	}
}

func random(rng *rand.Rand, n int) []byte {
	b := make([]byte, (n+7)&^7)
	for i := 0; i < n; i += 8 {
		// not zero, so that a hole is told from data
		binary.LittleEndian.PutUint64(b[i:], rng.Uint64()|0x0101010101010101)
	}
	return b[:n:n]
}

// create makes a file with data and returns its attributes.
func (m *mount) create(t testing.TB, name string, data []byte) volume.Attr {
	t.Helper()
	a := must[volume.Attr](t)(m.v().Create(root, rootIno, name, 0o644))
	if len(data) > 0 {
		n, a, err := m.v().Write(root, a.Ino, 0, data, 0)
		if n != len(data) || err != nil {
			t.Fatalf("write: %d, %v", n, err)
		}
		return a
	}
	return a
}

// A step of a stage takes 4 MiB, but no more extents than a step of a write.
func TestStepsOfAStage(t *testing.T) {
	const blocks = 2048
	for _, c := range []struct{ run, stride, steps uint64 }{{blocks, blocks, 2}, {1, 2, 8}} {
		m := one(t)
		v, data := m.v(), random(testenv.Rand(t), blocks*blockSize)
		a := m.create(t, "f", data)
		for b := uint64(0); b < blocks; b += c.stride {
			ok(t, v.Release(root, a.Ino, b*blockSize, c.run*blockSize, a.DataVersion))
		}
		before := must[volume.Attr](t)(v.Getattr(root, a.Ino)).Version
		must[int](t)(v.Stage(root, a.Ino, a.DataVersion, 0, len(data), from(data)))
		if steps := must[volume.Attr](t)(v.Getattr(root, a.Ino)).Version - before; steps != c.steps {
			t.Errorf("%+v: %d steps", c, steps)
		}
		m.holds(t, "after the stage", a.Ino, data)
	}
}

func TestReleaseAndStage(t *testing.T) {
	m := one(t)
	v := m.v()
	data := random(rand.New(rand.NewPCG(1, 1)), 3<<20+1234)
	a := m.create(t, "f", data)
	size := uint64(len(data)+blockSize-1) &^ (blockSize - 1)

	wantErr(t, "another version", v.Release(root, a.Ino, 0, size, a.DataVersion+1), syscall.ESTALE)
	wantErr(t, "unaligned", v.Release(root, a.Ino, 0, size-1, a.DataVersion), syscall.EINVAL)
	wantErr(t, "range that wraps", v.Release(root, a.Ino, 2*blockSize, ^uint64(0)&^(blockSize-1), a.DataVersion),
		syscall.EINVAL)
	wantErr(t, "directory", v.Release(root, rootIno, 0, size, 0), syscall.EINVAL)
	ok(t, v.Release(root, a.Ino, 0, size, a.DataVersion))
	b := must[volume.Attr](t)(v.Getattr(root, a.Ino))
	want := a.Inode
	want.OnlineBlocks, want.OfflineBlocks, want.MetaSeq = 0, size/blockSize, b.MetaSeq
	if b.Inode != want {
		t.Errorf("released: %+v, want %+v", b.Inode, want)
	}

	read := make(chan error, 1)
	buf := make([]byte, len(data)+1)
	go func() {
		n, err := v.Read(root, a.Ino, 0, buf)
		if err == nil && n != len(data) {
			err = fmt.Errorf("read %d bytes", n)
		}
		read <- err
	}()
	testenv.Await(t, "the reader", func() bool { return len(v.DataWaiting(0, 0, 10)) == 1 })
	if d := cmp.Diff([]volume.Waiting{{Ino: a.Ino, Op: 1}}, v.DataWaiting(0, 0, 10)); d != "" {
		t.Error(d)
	}
	for _, s := range []struct {
		version, off uint64
		n            int
		want         error
	}{
		{a.DataVersion + 1, 0, blockSize, syscall.ESTALE},
		{a.DataVersion, 1, blockSize, syscall.EINVAL},
		{a.DataVersion, 0, blockSize + 1, syscall.EINVAL},
		{a.DataVersion, 0, int(size), syscall.EINVAL}, // ends behind the end of the file
		{a.DataVersion, 0, -1, syscall.EINVAL},
		{a.DataVersion, 1<<63 - blockSize, blockSize, syscall.EINVAL},
	} {
		if n, err := v.Stage(root, a.Ino, s.version, s.off, s.n, from(data)); n != 0 || err != s.want {
			t.Errorf("stage %+v: %d, %v", s, n, err)
		}
	}
	half := 2 << 20
	for _, off := range []int{half, 0} { // in any order
		end := len(data)
		if off == 0 {
			end = half
		}
		n, err := v.Stage(root, a.Ino, a.DataVersion, uint64(off), end-off, from(data[off:end]))
		if n != end-off || err != nil {
			t.Fatalf("stage: %d, %v", n, err)
		}
	}
	ok(t, <-read)
	if !bytes.Equal(buf[:len(data)], data) {
		t.Error("the staged data differs")
	}
	c := must[volume.Attr](t)(v.Getattr(root, a.Ino))
	want = a.Inode
	want.MetaSeq, want.Version = c.MetaSeq, c.Version
	if c.Inode != want {
		t.Errorf("staged: %+v, want %+v", c.Inode, want)
	}
	v.Forget(a.Ino, 1)
}

// Whatever is preallocated behind the end goes with the last data.
func TestReleaseRemovesPreallocation(t *testing.T) {
	m := one(t)
	v := m.v()
	a := m.create(t, "f", make([]byte, 3*blockSize))
	ok(t, v.Fallocate(root, a.Ino, volume.FallocKeepSize, 0, 100*blockSize))
	ok(t, v.Release(root, a.Ino, 0, 3*blockSize, a.DataVersion))
	if d := cmp.Diff([]volume.Extent{{Blocks: 3, Flags: format.ExtentOffline}},
		must[[]volume.Extent](t)(v.Extents(root, a.Ino, 0, 10))); d != "" {
		t.Error(d)
	}
	v.Forget(a.Ino, 1)
}

func TestFailWaiting(t *testing.T) {
	m := one(t)
	v := m.v()
	a := m.create(t, "f", make([]byte, 8*blockSize))
	ok(t, v.Release(root, a.Ino, 0, 8*blockSize, a.DataVersion))
	errs := make(chan error, 3)
	for b := range 2 {
		go func() {
			_, err := v.Read(root, a.Ino, int64(b*4*blockSize), make([]byte, 10))
			errs <- err
		}()
	}
	go func() {
		_, _, err := v.Write(root, a.Ino, 0, []byte("x"), 0)
		errs <- err
	}()
	want := []volume.Waiting{{a.Ino, 0, 3}, {a.Ino, 4, 1}}
	testenv.Await(t, "all that wait", func() bool { return cmp.Equal(want, v.DataWaiting(0, 0, 10)) })
	if got := v.DataWaiting(a.Ino, 0, 10); !cmp.Equal(got, want[1:]) {
		t.Errorf("behind the first: %v", got)
	}
	if got := v.DataWaiting(0, 0, 1); !cmp.Equal(got, want[:1]) {
		t.Errorf("one: %v", got)
	}
	_, err := v.FailWaiting(root, a.Ino+1, 0, 1, 1, syscall.EIO)
	wantErr(t, "an inode that is not in use", err, syscall.ESTALE)
	for _, s := range []struct {
		first, end uint64
		ops        uint8
		err        error
		n          int
	}{
		{1, 4, 7, syscall.EIO, 0}, {0, 8, 4, syscall.EIO, 0}, {0, 1, 2, syscall.ENOSPC, 1}, {4, 5, 1, syscall.EIO, 1},
		{0, 1, 1, syscall.ENODEV, 1},
	} {
		n, err := v.FailWaiting(root, a.Ino, s.first, s.end, s.ops, s.err)
		if n != s.n || err != nil {
			t.Errorf("%+v: %d, %v", s, n, err)
		}
		if n > 0 {
			wantErr(t, "the call that waited", <-errs, s.err)
		}
	}
	v.Forget(a.Ino, 1)
}

func TestSetAttrX(t *testing.T) {
	m := one(t)
	v := m.v()
	a := m.create(t, "f", nil)
	set := func(x format.IocAttrX) error { return v.SetAttrX(root, a.Ino, &x) }
	const size, version = format.IocAttrSize, format.IocAttrDataVersion
	wantErr(t, "another user", v.SetAttrX(&volume.Caller{UID: 1}, a.Ino, &format.IocAttrX{}), syscall.EPERM)
	wantErr(t, "unknown attribute", set(format.IocAttrX{Mask: 1 << 10}), syscall.EINVAL)
	wantErr(t, "data version 0", set(format.IocAttrX{Mask: version}), syscall.EINVAL)
	wantErr(t, "size without data version", set(format.IocAttrX{Mask: size, Size: 1}), syscall.EINVAL)
	wantErr(t, "nothing offline", set(format.IocAttrX{Mask: version, DataVersion: 1, Flags: 1}), syscall.EINVAL)
	wantErr(t, "size of a directory",
		v.SetAttrX(root, rootIno, &format.IocAttrX{Mask: size | version, Size: 1, DataVersion: 1}), syscall.EINVAL)
	ok(t, set(format.IocAttrX{
		Mask:  size | version | format.IocAttrCtime | format.IocAttrCrtime | format.IocAttrProjectID,
		Flags: format.IocAttrSizeOffline,
		Size:  5*blockSize + 1, DataVersion: 7, CtimeSec: 10, CtimeNsec: 11, CrtimeSec: 12,
		CrtimeNsec: 13, ProjectID: 14,
	}))
	b := must[volume.Attr](t)(v.Getattr(root, a.Ino))
	want := a.Inode
	want.Size, want.DataVersion, want.OfflineBlocks, want.Proj, want.MetaSeq = 5*blockSize+1, 7, 6, 14, b.MetaSeq
	want.Ctime, want.Crtime = format.Timespec{Sec: 10, Nsec: 11}, format.Timespec{Sec: 12, Nsec: 13}
	if b.Inode != want {
		t.Errorf("%+v, want %+v", b.Inode, want)
	}
	wantErr(t, "size of a file with data", set(format.IocAttrX{Mask: size | version, Size: 1, DataVersion: 8}),
		syscall.EINVAL)

	ok(t, set(format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention}))
	wantErr(t, "time under retention", set(format.IocAttrX{Mask: format.IocAttrCtime}), syscall.EPERM)
	wantErr(t, "punch under retention", v.PunchOffline(root, a.Ino, 0, blockSize, 7), syscall.EPERM)
	ok(t, set(format.IocAttrX{Mask: format.IocAttrBits | format.IocAttrCtime, CtimeSec: 20}))

	wantErr(t, "punch of another version", v.PunchOffline(root, a.Ino, 0, blockSize, 8), syscall.ESTALE)
	wantErr(t, "unaligned punch", v.PunchOffline(root, a.Ino, 1, blockSize, 7), syscall.EOVERFLOW)
	wantErr(t, "punch without permission", v.PunchOffline(&volume.Caller{UID: 1, GID: 1}, a.Ino, 0, blockSize, 7),
		syscall.EACCES)
	ok(t, v.PunchOffline(root, a.Ino, blockSize, 2*blockSize, 7))
	exts := must[[]volume.Extent](t)(v.Extents(root, a.Ino, 0, 10))
	if d := cmp.Diff([]volume.Extent{{Blocks: 1, Flags: 1}, {Iblock: 3, Blocks: 3, Flags: 1}}, exts); d != "" {
		t.Error(d)
	}
	v.Forget(a.Ino, 1)
}

func TestMoveBlocks(t *testing.T) {
	m := one(t)
	v := m.v()
	rng := rand.New(rand.NewPCG(2, 2))
	whole := random(rng, 9*blockSize+100)
	to := m.create(t, "whole", nil)
	at := 0
	for i, n := range []int{3 * blockSize, 4 * blockSize, 2*blockSize + 100} {
		a := m.create(t, fmt.Sprint("part", i), whole[at:at+n])
		ok(t, v.MoveBlocks(root, &volume.Move{From: a.Ino, To: to.Ino, Len: uint64(n), ToOff: uint64(at)}))
		at += n
		b := must[volume.Attr](t)(v.Getattr(root, a.Ino))
		if b.Size != uint64(n) || b.OnlineBlocks != 0 || b.DataVersion != a.DataVersion+1 {
			t.Errorf("source: %+v", b)
		}
		if c := must[volume.Attr](t)(v.Getattr(root, to.Ino)); c.Size != uint64(at) {
			t.Errorf("destination has %d bytes of %d", c.Size, at)
		}
		v.Forget(a.Ino, 1)
	}
	buf := make([]byte, len(whole)+1)
	if n := must[int](t)(v.Read(root, to.Ino, 0, buf)); !bytes.Equal(buf[:n], whole) {
		t.Errorf("%d bytes differ from the parts", n)
	}

	src := m.create(t, "src", whole[:2*blockSize])
	off := m.create(t, "offline", whole[:2*blockSize])
	ok(t, v.Release(root, off.Ino, 0, blockSize, off.DataVersion))
	for name, s := range map[string]struct {
		c    *volume.Caller
		m    volume.Move
		want error
	}{
		"onto data": {root, volume.Move{From: src.Ino, To: to.Ino, Len: blockSize}, syscall.EINVAL},
		"itself":    {root, volume.Move{From: src.Ino, To: src.Ino, Len: blockSize}, syscall.EINVAL},
		"unaligned": {root, volume.Move{From: src.Ino, To: to.Ino, FromOff: 1, Len: blockSize},
			syscall.EINVAL},
		"unaligned length": {root, volume.Move{From: src.Ino, To: to.Ino, Len: 1, ToOff: 1 << 20},
			syscall.EINVAL},
		"a range that wraps": {root, volume.Move{From: src.Ino, To: to.Ino, FromOff: ^uint64(0), Len: 2},
			syscall.EOVERFLOW},
		"offline data": {root, volume.Move{From: off.Ino, To: to.Ino, Len: blockSize, ToOff: 1 << 20},
			syscall.ENODATA},
		"to a directory":  {root, volume.Move{From: src.Ino, To: rootIno, Len: blockSize}, syscall.EISDIR},
		"to offline data": {root, volume.Move{From: src.Ino, To: off.Ino, Len: blockSize}, syscall.ENODATA},
		"staging, other version": {root, volume.Move{From: src.Ino, To: off.Ino, Len: blockSize, Stage: true},
			syscall.ESTALE},
		"staging over data": {root, volume.Move{
			From: src.Ino, To: off.Ino, Len: 2 * blockSize, Stage: true, Version: off.DataVersion,
		}, syscall.EINVAL},
		"another user's file": {&volume.Caller{UID: 5, GID: 5},
			volume.Move{From: src.Ino, To: to.Ino, Len: blockSize, ToOff: 1 << 20}, syscall.EACCES},
		"from behind the end": {root, volume.Move{From: src.Ino, To: to.Ino, FromOff: 1 << 20, Len: blockSize}, nil},
	} {
		if err := v.MoveBlocks(s.c, &s.m); err != s.want {
			t.Errorf("%s: %v, want %v", name, err, s.want)
		}
	}
	ok(t, v.MoveBlocks(root, &volume.Move{
		From: src.Ino, To: off.Ino, Len: blockSize, Stage: true, Version: off.DataVersion,
	}))
	if n := must[int](t)(v.Read(root, off.Ino, 0, buf)); !bytes.Equal(buf[:n], whole[:2*blockSize]) {
		t.Error("data that was moved to stage it differs")
	}
	for _, a := range []volume.Attr{to, src, off} {
		v.Forget(a.Ino, 1)
	}
}

// archived is a file and what it should hold: the contents of each block, and whether that is
// online.
type archived struct {
	ino     format.Ino
	version uint64
	size    int
	data    []byte // whole blocks
	offline []bool
	used    []bool // has an extent
	mapped  []bool // which has blocks on the device
}

// TestArchiveModel makes random calls on a few files through two mounts, and compares errors,
// contents, versions and block counts with a model after each one.
func TestArchiveModel(t *testing.T) {
	w := newWorld(t, 2)
	mounts := []*mount{w.mount(mountOptions{}), w.mount(mountOptions{})}
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	files := make([]*archived, 3)
	for i := range files {
		a := mounts[0].create(t, fmt.Sprint("f", i), nil)
		files[i] = &archived{ino: a.Ino}
	}
	for i := range fewer(3000) {
		f := files[rng.IntN(len(files))]
		v := mounts[rng.IntN(2)].v()
		what := f.step(t, rng, v, files)
		f.compare(t, mounts[rng.IntN(2)].v(), what)
		if t.Failed() {
			t.Fatalf("step %d: %s", i, what)
		}
	}
	for _, f := range files {
		mounts[0].v().Forget(f.ino, 1)
	}
	for _, m := range mounts {
		m.close()
	}
	w.check()
	ok(t, testvolume.FitsOriginal(w.meta, w.data))
}

const modelBlocks = 24

func (f *archived) grow(blocks int) {
	for len(f.offline) < blocks {
		f.offline, f.used, f.mapped = append(f.offline, false), append(f.used, false), append(f.mapped, false)
		f.data = append(f.data, make([]byte, blockSize)...)
	}
}

// count returns how many of the blocks [first, end) are offline.
func (f *archived) count(first, end int) (n int) {
	for b := first; b < min(end, len(f.offline)); b++ {
		if f.offline[b] {
			n++
		}
	}
	return n
}

// step makes one call and says which.
func (f *archived) step(t *testing.T, rng *rand.Rand, v *volume.Volume, files []*archived) string {
	first := rng.IntN(modelBlocks)
	end := first + 1 + rng.IntN(modelBlocks-first)
	off, n := uint64(first*blockSize), uint64((end-first)*blockSize)
	offline := f.count(0, (f.size+blockSize-1)/blockSize)
	switch rng.IntN(7) {
	case 0:
		if offline > 0 {
			return "write would wait"
		}
		data := random(rng, int(n)-rng.IntN(blockSize))
		if _, _, err := v.Write(root, f.ino, int64(off), data, 0); err != nil {
			t.Errorf("write: %v", err)
		}
		f.grow(end)
		copy(f.data[off:], data)
		for b := first; b < end; b++ {
			f.used[b], f.offline[b] = true, false
		}
		f.size = max(f.size, int(off)+len(data))
		return fmt.Sprintf("write %d bytes at block %d", len(data), first)
	case 1:
		if err := v.Release(root, f.ino, off, n, f.version); err != nil {
			t.Errorf("release: %v", err)
		}
		for b := first; b < min(end, len(f.used)); b++ {
			f.offline[b] = f.used[b]
		}
		return fmt.Sprintf("release blocks %d to %d", first, end)
	case 2:
		return f.stage(t, rng, v, first, end)
	case 3:
		size := rng.IntN(modelBlocks * blockSize)
		if f.count(0, (size+blockSize-1)/blockSize) > 0 && size != f.size {
			return "truncation would wait"
		}
		if _, err := v.Setattr(root, f.ino, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(size)}); err != nil {
			t.Errorf("truncate: %v", err)
		}
		f.cut(size)
		return fmt.Sprintf("truncate to %d", size)
	case 4:
		err := v.PunchOffline(root, f.ino, off, n, f.version)
		for b := first; b < min(end, len(f.used)); b++ {
			if f.mapped[b] {
				if err != syscall.EINVAL {
					t.Errorf("punch of data: %v", err)
				}
				return fmt.Sprintf("punch from %d up to data at block %d", first, b)
			}
			f.used[b], f.offline[b] = false, false
			clear(f.data[b*blockSize:][:blockSize])
		}
		if err != nil {
			t.Errorf("punch: %v", err)
		}
		return fmt.Sprintf("punch blocks %d to %d", first, end)
	default:
		return f.move(t, rng, v, files[rng.IntN(len(files))], first, end)
	}
}

func (f *archived) cut(size int) {
	f.grow((size + blockSize - 1) / blockSize)
	f.size = size
	clear(f.data[min(size, len(f.data)):])
	blocks := (size + blockSize - 1) / blockSize
	f.offline, f.used, f.mapped, f.data = f.offline[:blocks], f.used[:blocks], f.mapped[:blocks],
		f.data[:blocks*blockSize]
}

func (f *archived) stage(t *testing.T, rng *rand.Rand, v *volume.Volume, first, end int) string {
	off := first * blockSize
	to := min(end*blockSize, f.size)
	if to <= off {
		return "nothing to stage"
	}
	data := f.data[off:to]
	if rng.IntN(4) == 0 { // whatever the archive gives is what the file has
		data = random(rng, len(data))
	}
	if n, err := v.Stage(root, f.ino, f.version, uint64(off), len(data), from(data)); n != len(data) || err != nil {
		t.Errorf("stage: %d, %v", n, err)
	}
	copy(f.data[off:], data)
	for b := first; b*blockSize < to; b++ {
		f.used[b], f.offline[b] = true, false
	}
	return fmt.Sprintf("stage %d bytes at block %d", len(data), first)
}

func (f *archived) move(t *testing.T, rng *rand.Rand, v *volume.Volume, g *archived, first, end int) string {
	at := rng.IntN(modelBlocks)
	err := v.MoveBlocks(root, &volume.Move{
		From: g.ino, To: f.ino, FromOff: uint64(first * blockSize), Len: uint64((end - first) * blockSize),
		ToOff: uint64(at * blockSize),
	})
	what := fmt.Sprintf("move blocks %d to %d of %d to %d of %d: %v", first, end, g.ino, at, f.ino, err)
	want, moves := error(nil), false
	end = min(end, (g.size+blockSize-1)/blockSize)
	switch {
	case f == g:
		want = syscall.EINVAL
	case first*blockSize >= g.size:
	case g.count(0, modelBlocks*2) > 0, f.count(0, modelBlocks*2) > 0:
		want = syscall.ENODATA
	default:
		for b := first; b < end; b++ {
			moves = moves || g.used[b]
			if to := b - first + at; g.used[b] && to < len(f.used) && f.used[to] {
				want = syscall.EINVAL
			}
		}
	}
	if err != want {
		t.Errorf("%s, want %v", what, want)
	}
	if err != nil || !moves {
		return what
	}
	for b := first; b < end; b++ {
		if !g.used[b] {
			continue
		}
		to := b - first + at
		f.grow(to + 1)
		copy(f.data[to*blockSize:], g.data[b*blockSize:][:blockSize])
		clear(g.data[b*blockSize:][:blockSize])
		f.used[to], g.used[b] = true, false
		f.size = max(f.size, min((b+1)*blockSize, g.size)-first*blockSize+at*blockSize)
	}
	g.compare(t, v, what)
	return what
}

// adopt learns which blocks are preallocated, and all about those behind the end of the file.
func (f *archived) adopt(t *testing.T, v *volume.Volume, what string) {
	t.Helper()
	blocks := (f.size + blockSize - 1) / blockSize
	f.grow(blocks)
	f.offline, f.used, f.mapped, f.data = f.offline[:blocks], f.used[:blocks], f.mapped[:blocks],
		f.data[:blocks*blockSize]
	there := make([]bool, blocks)
	clear(f.mapped)
	for _, e := range must[[]volume.Extent](t)(v.Extents(root, f.ino, 0, 1000)) {
		f.grow(int(e.Iblock + e.Blocks))
		for b := int(e.Iblock); b < int(e.Iblock+e.Blocks); b++ {
			if b < blocks {
				there[b] = true
				if offline := e.Flags&format.ExtentOffline != 0; offline != f.offline[b] {
					t.Errorf("%s: block %d of inode %d offline: %v", what, b, f.ino, offline)
				}
			} else {
				f.offline[b] = e.Flags&format.ExtentOffline != 0
			}
			f.used[b], f.mapped[b] = true, e.Blkno != 0
		}
	}
	for b, is := range there {
		if f.used[b] && !is {
			t.Errorf("%s: block %d of inode %d is gone", what, b, f.ino)
		}
	}
}

// compare reads what is online, and takes over the data version, which only calls that change data
// may change.
func (f *archived) compare(t *testing.T, v *volume.Volume, what string) {
	t.Helper()
	a := must[volume.Attr](t)(v.Getattr(root, f.ino))
	f.version = a.DataVersion
	f.adopt(t, v, what)
	if a.Size != uint64(f.size) || a.OfflineBlocks != uint64(f.count(0, len(f.offline))) {
		t.Errorf("%s: inode %d has %d bytes and %d offline blocks, want %d and %d", what, f.ino, a.Size,
			a.OfflineBlocks, f.size, f.count(0, len(f.offline)))
	}
	buf := make([]byte, blockSize)
	for b := 0; b*blockSize < f.size; b++ {
		if f.offline[b] {
			continue
		}
		n := must[int](t)(v.Read(root, f.ino, int64(b*blockSize), buf))
		if want := f.data[b*blockSize : min((b+1)*blockSize, f.size)]; !bytes.Equal(buf[:n], want) {
			t.Errorf("%s: block %d of inode %d differs: %x, want %x", what, b, f.ino, buf[:8], want[:min(8, len(want))])
		}
	}
}

// TestWrittenOfflineExtent reads data in an extent that still has the flag OFFLINE, which direct
// writes of the original can leave, while other data of the file is archived. Staging would not
// clear the flag.
func TestWrittenOfflineExtent(t *testing.T) {
	m := one(t)
	v := m.v()
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o600)).Ino
	m.write(t, f, 0, pattern(4096, 1))
	e := must[[]volume.Extent](t)(v.Extents(root, f, 0, 1))[0]
	m.put(t, f, format.KeyExtent(f, 0, 1), format.Bytes(&format.Extent{Blkno: e.Blkno, Flags: format.ExtentOffline}))
	m.edit(t, f, func(in *format.Inode) { in.Size = 2 * 4096 },
		volume.Extent{Iblock: 1, Blocks: 1, Flags: format.ExtentOffline})
	buf := make([]byte, 4096)
	ahead := &volume.Caller{Kernel: &volume.KernelRequest{Readahead: true}} // EAGAIN instead of waiting
	must[int](t)(v.Read(ahead, f, 0, buf))
	if !bytes.Equal(buf, pattern(4096, 1)) {
		t.Error("wrong data")
	}
	_, err := v.Read(ahead, f, 4096, buf)
	wantErr(t, "read of archived data", err, syscall.EAGAIN)
}
