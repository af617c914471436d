// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/base/invariants"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/txn"
	"scoutfs/volume"
)

const (
	punch    = volume.FallocPunchHole | volume.FallocKeepSize
	zero     = volume.FallocZeroRange
	zeroKeep = volume.FallocZeroRange | volume.FallocKeepSize
)

// sparse is what a file must hold.
type sparse []byte

// clearRange zeroes a range; without keep the file grows to its end.
func (s sparse) clearRange(off, n int, keep bool) sparse {
	if end := off + n; end > len(s) && !keep {
		s = append(s, make([]byte, end-len(s))...)
	}
	if off < len(s) {
		clear(s[off:min(off+n, len(s))])
	}
	return s
}

// TestFallocateModel compares writes, truncations and all modes of Fallocate with a slice. Two
// mounts take turns.
func TestFallocateModel(t *testing.T) {
	rng := testenv.Rand(t)
	for _, vers := range []uint64{1, 2} {
		w := newWorld(t, vers)
		ms := []*mount{w.mount(mountOptions{}), w.mount(mountOptions{})}
		f := must[volume.Attr](t)(ms[0].v().Create(root, rootIno, "f", 0o600)).Ino
		var want sparse
		for step := range fewer(1500) {
			m := ms[rng.IntN(2)]
			off, n := rng.IntN(40*4096), 1+rng.IntN(20*4096)
			if rng.IntN(2) == 0 {
				off, n = off&^4095, (n+4095)&^4095
			}
			before := must[volume.Attr](t)(m.v().Getattr(root, f))
			what := rng.IntN(6)
			switch what {
			case 0, 1:
				data := pattern(n, byte(step))
				m.write(t, f, int64(off), data)
				want = want.clearRange(off, n, false)
				copy(want[off:], data)
			case 2:
				must[volume.Attr](t)(m.v().Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(off)}))
				want = append(want[:min(off, len(want))], make([]byte, max(0, off-len(want)))...)
			case 3:
				ok(t, m.v().Fallocate(root, f, punch, int64(off), int64(n)))
				want = want.clearRange(off, n, true)
			default:
				mode := []uint32{zero, zeroKeep}[what-4]
				ok(t, m.v().Fallocate(root, f, mode, int64(off), int64(n)))
				want = want.clearRange(off, n, mode == zeroKeep)
			}
			got, a := m.read(t, f), must[volume.Attr](t)(m.v().Getattr(root, f))
			if !bytes.Equal(got, want) || a.Size != uint64(len(want)) {
				t.Fatalf("step %d: %d at %d with %d bytes: the contents differ", step, what, off, n)
			}
			if what >= 3 && a.DataVersion == before.DataVersion && a.OnlineBlocks != before.OnlineBlocks {
				t.Errorf("step %d: %d blocks less, and the data version did not move", step,
					before.OnlineBlocks-a.OnlineBlocks)
			}
		}
		for _, m := range ms {
			m.close()
		}
		w.check()
		ok(t, testvolume.FitsOriginal(w.meta, w.data))
	}
}

// TestPunchHole: whole blocks are freed, also behind the end; what is a hole already is no change
// of the data.
func TestPunchHole(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	v := m.v()
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o600)).Ino
	m.write(t, f, 0, pattern(40000, 1))
	ok(t, v.Fallocate(root, f, volume.FallocKeepSize, 0, 1<<20))
	ok(t, v.Commit(root))
	last := must[volume.Attr](t)(v.Getattr(root, f))
	for _, c := range []struct {
		name    string
		off, n  int64
		online  uint64
		changed bool
	}{
		{"a part of a block", 100, 50, 10, true},
		{"the same", 100, 50, 10, false},
		{"two parts", 4000, 200, 10, true},
		{"a block", 4096, 4096, 9, true},
		{"the same block", 4096, 4096, 9, false},
		{"behind the end", 45056, 1 << 40, 9, false},
		{"up to the end", 30000, 10000, 7, true},
		{"unaligned", 9000, 8000, 6, true},
		{"all that can be", 0, 1<<63 - 1, 0, true},
		{"nothing", 0, 1<<63 - 1, 0, false},
	} {
		ok(t, v.Commit(root)) // for another sequence number
		ok(t, v.Fallocate(root, f, punch, c.off, c.n))
		a := must[volume.Attr](t)(v.Getattr(root, f))
		moved := a.DataVersion != last.DataVersion && a.DataSeq != last.DataSeq
		if a.OnlineBlocks != c.online || a.Size != 40000 || moved != c.changed || !moved && a.DataSeq != last.DataSeq {
			t.Errorf("%s: %d blocks, size %d, data version %d after %d, data_seq %d after %d", c.name,
				a.OnlineBlocks, a.Size,
				a.DataVersion, last.DataVersion, a.DataSeq, last.DataSeq)
		}
		if a.Mtime == last.Mtime || a.Ctime != a.Mtime {
			t.Errorf("%s: mtime %v after %v, ctime %v", c.name, a.Mtime, last.Mtime, a.Ctime)
		}
		last = a
	}
	if x := must[[]volume.Extent](t)(v.Extents(root, f, 0, 100)); len(x) != 0 {
		t.Errorf("extents are left: %v", x)
	}
	for mode, want := range map[uint32]error{
		volume.FallocPunchHole: syscall.EOPNOTSUPP, punch | zero: syscall.EOPNOTSUPP, 0x08: syscall.EOPNOTSUPP,
		0x20 | punch: syscall.EOPNOTSUPP,
	} {
		wantErr(t, fmt.Sprintf("mode %#x", mode), v.Fallocate(root, f, mode, 0, 4096), want)
	}
	m.close()
	w.check()
}

// TestZeroRange: blocks stay, and read as zeros.
func TestZeroRange(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	v := m.v()
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o600)).Ino
	m.write(t, f, 8192, pattern(40960, 1))
	for _, c := range []struct {
		mode   uint32
		off, n int64
		size   uint64
		want   string
	}{
		{zeroKeep, 12288, 8192, 49152, "2+1 written; 3+2 unwritten; 5+7 written"},
		{zeroKeep, 4000, 5000, 49152, "0+2 unwritten; 2+1 written; 3+2 unwritten; 5+7 written"},
		{zeroKeep, 45000, 100000, 49152, "0+2 unwritten; 2+1 written; 3+2 unwritten; 5+6 written; 11+25 unwritten"},
		{zero, 40960, 200000, 240960, "0+2 unwritten; 2+1 written; 3+2 unwritten; 5+5 written; 10+49 unwritten"},
		{zero, 0, 240960, 240960, "0+59 unwritten"},
	} {
		ok(t, v.Fallocate(root, f, c.mode, c.off, c.n))
		if a := must[volume.Attr](t)(v.Getattr(root, f)); a.Size != c.size || m.layout(t, f) != c.want {
			t.Errorf("mode %#x, %d bytes at %d: size %d, %s", c.mode, c.n, c.off, a.Size, m.layout(t, f))
		}
	}
	m.close()
	w.check()
}

// TestZeroArchived: what zeroes bytes of a file waits until its data is back, even where the range
// has none, as a write does. Blocks that are archived behind the end go at once.
func TestZeroArchived(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	v := m.v()
	for _, mode := range []uint32{punch, zero, zeroKeep} {
		f := must[volume.Attr](t)(v.Create(root, rootIno, fmt.Sprint(mode), 0o600)).Ino
		offline := volume.Extent{Iblock: 2, Blocks: 8, Flags: format.ExtentOffline}
		m.edit(t, f, func(in *format.Inode) { in.Size = 10 * 4096 }, offline)
		cancel := make(chan struct{})
		done := make(chan error, 1)
		go func() { done <- v.Fallocate(&volume.Caller{Cancel: cancel}, f, mode, 0, 4096) }()
		m.hold(t, f)() // it waits without the lock
		close(cancel)
		wantErr(t, fmt.Sprintf("mode %#x interrupted", mode), <-done, syscall.EINTR)

		other := w.mount(mountOptions{})
		go func() { done <- v.Fallocate(root, f, mode, 0, 4096) }()
		must[volume.Attr](t)(other.v().Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize})) // needs no data
		ok(t, <-done)
		other.close()
	}
	f := must[volume.Attr](t)(v.Create(root, rootIno, "behind", 0o600)).Ino
	m.edit(t, f, func(in *format.Inode) { in.Size = 4096 },
		volume.Extent{Iblock: 2, Blocks: 8, Flags: format.ExtentOffline})
	ok(t, v.Fallocate(root, f, punch, 8192, 1<<20))
	if got := m.layout(t, f); got != "" {
		t.Errorf("archived blocks behind the end: %s", got)
	}
	m.edit(t, f, func(in *format.Inode) { in.Flags |= format.InodeRetention })
	for _, mode := range []uint32{punch, zero, zeroKeep} {
		wantErr(t, fmt.Sprintf("mode %#x under retention", mode), v.Fallocate(root, f, mode, 0, 4096), syscall.EPERM)
	}
	m.close()
	w.check()
}

// TestPunchQuota: a user over the limit can give space back, and not take more.
func TestPunchQuota(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	v := m.v()
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o600)).Ino
	m.write(t, f, 0, pattern(40000, 1))
	ok(t, v.Setxattr(root, f, "scoutfs.totl.a.7.7.7", []byte("100"), 0))
	ok(t, v.Fsync(root, f))
	ok(t, v.AddQuotaRule(root, rule(1, format.QuotaOpData, 1)))
	wantErr(t, "zero range", v.Fallocate(root, f, zeroKeep, 0, 4096), syscall.EDQUOT)
	ok(t, v.Fallocate(root, f, punch, 0, 4096))
	m.close()
	w.check()
}

// TestCrashWhilePunching cuts the power at writes of a punched hole of many extents. A cut leaves
// each block of the range either as it was or zeroed, and all others as they were.
func TestCrashWhilePunching(t *testing.T) {
	testenv.Slow(t)
	blocks, halfway := fewer(20000), 0
	w := newWorld(t, 2)
	m := w.mountToCut()
	v := m.v()
	m.tun.DataPreallocBlocks.Store(1)
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o600)).Ino
	for i := 0; i < blocks; i += 2 {
		m.write(t, f, int64(i)*4096, pattern(4096, byte(i)))
	}
	ok(t, v.Fsync(root, f))
	rng := testenv.Rand(t)
	const off = 3*4096 + 100
	end := int64(blocks-5)*4096 + 200
	images := m.cutWhile(t, rng, 5, func() {
		ok(t, v.Fallocate(root, f, punch, off, end-off))
		ok(t, v.Fsync(root, f))
	})
	want := sparse(m.read(t, f))
	m.close()
	w.check()
	for i, img := range images {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			images[i] = crashImage{}
			synctest.Test(t, func(t *testing.T) {
				w := openWorld(t, img.meta, img.data)
				defer w.confirmDeath()()
				w.check()
				m := w.mount(mountOptions{})
				got := m.read(t, f)
				left := 0
				for b := range blocks - 1 {
					have, now := got[b*4096:][:4096], want[b*4096:][:4096]
					if bytes.Equal(have, now) {
						continue
					}
					if left++; b%2 != 0 || !bytes.Equal(have, pattern(4096, byte(b))) {
						t.Fatalf("block %d is neither as before nor as after", b)
					}
				}
				if left > 0 && left < blocks/2-5 {
					halfway++
				}
				ok(t, m.v().Fallocate(root, f, punch, off, end-off)) // ends the work
				if !bytes.Equal(m.read(t, f), want) {
					t.Error("another attempt does not end the work")
				}
				m.close()
				w.check()
			})
		})
	}
	if halfway == 0 && !invariants.Enabled { // there the file is too small to force a commit
		t.Error("no cut was in the middle of the work")
	}
}

// cutMount is a mount whose power is cut while it frees many extents.
type cutMount struct {
	*mount
	freed atomic.Pointer[func()] // called after the next commit that has freed file data
}

// mountToCut makes a mount with so small an item cache that it cannot free thousands of extents
// in one transaction.
func (w *world) mountToCut() *cutMount {
	m := &cutMount{}
	m.mount = w.mount(mountOptions{
		budget: 256 << 10, txn: func(o *txn.Options) { o.Service = cutService{o.Service, m} },
	})
	return m
}

// cutService tells a cutMount of its commits.
type cutService struct {
	txn.Service
	m *cutMount
}

func (s cutService) CommitLogTrees(ctx context.Context, lt *format.LogTrees) error {
	err := s.Service.CommitLogTrees(ctx, lt)
	if err == nil && lt.DataFreed.TotalLen > 0 {
		if fn := s.m.freed.Swap(nil); fn != nil {
			(*fn)()
		}
	}
	return err
}

// cutWhile returns images of the disks while fn runs and all is synced again and again. Some are
// from metadata writes, each as likely as any other. The last image is from right after the first
// commit that has freed data, which is in the middle of the work.
func (m *cutMount) cutWhile(t *testing.T, rng *rand.Rand, most int, fn func()) (images []crashImage) {
	t.Helper()
	var mu sync.Mutex
	cut := func() crashImage {
		return crashImage{meta: m.w.meta.Crash(rng, 50), data: m.w.data.Crash(rng, 100)}
	}
	first := make(chan crashImage, 1)
	m.freed.Store(new(func() {
		mu.Lock()
		defer mu.Unlock()
		first <- cut()
	}))
	writes := 0
	m.w.meta.OnWrite(func(simdisk.FaultOp) {
		mu.Lock()
		defer mu.Unlock()
		at := len(images)
		if writes++; at == most {
			at = rng.IntN(writes)
		} else {
			images = append(images, crashImage{})
		}
		if at < most {
			images[at] = cut()
		}
	})
	var done atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !done.Load() {
			if err := m.v().Fsync(root, rootIno); err != nil {
				t.Error(err)
			}
		}
	})
	fn()
	done.Store(true)
	wg.Wait()
	ok(t, m.v().Commit(root)) // each fsync may have written only a record
	m.w.meta.OnWrite(nil)
	mu.Lock()
	defer mu.Unlock()
	select {
	case img := <-first:
		return append(slices.Clone(images), img)
	default:
		t.Fatal("no commit has freed data")
		return nil
	}
}
