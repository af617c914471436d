// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// mappedFile is the pages that a kernel has of one file, and a program that maps it.
type mappedFile struct {
	testvolume.IdleKernel
	t   *testing.T
	v   *volume.Volume
	ino format.Ino

	mu    sync.Mutex
	pages map[int64][]byte // by number; guarded by mu
	dirty map[int64]bool   // guarded by mu
}

func (k *mappedFile) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	if pages {
		k.InvalidateRange(ino, 0, math.MaxInt64)
	}
	return true
}

// InvalidateRange writes dirty pages back, which must never fail.
func (k *mappedFile) InvalidateRange(ino format.Ino, from, to int64) {
	for _, nr := range k.cached() {
		if ino != k.ino || nr*blockSize < from || nr*blockSize >= to {
			continue
		}
		k.mu.Lock()
		page, isDirty := k.pages[nr], k.dirty[nr]
		delete(k.pages, nr)
		delete(k.dirty, nr)
		k.mu.Unlock()
		if !isDirty {
			continue
		}
		if _, _, err := k.v.Write(writeback(), ino, nr*blockSize, page, 0); err != nil {
			k.t.Errorf("the store to page %d is lost: %v", nr, err)
		}
	}
}

func (k *mappedFile) cached() []int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Sorted(maps.Keys(k.pages))
}

// load reads n pages from number nr on.
func (k *mappedFile) load(nr int64, n int) error {
	data := make([]byte, n*blockSize)
	c := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}
	if _, err := k.v.Read(c, k.ino, nr*blockSize, data); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.pages == nil {
		k.pages, k.dirty = map[int64][]byte{}, map[int64]bool{}
	}
	for page := range slices.Chunk(data, blockSize) {
		k.pages[nr] = page
		nr++
	}
	return nil
}

// store changes the first byte of a page. An error stands for SIGBUS.
func (k *mappedFile) store(nr int64) error {
	if !slices.Contains(k.cached(), nr) {
		if err := k.load(nr, 1); err != nil {
			return err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pages[nr][0] = 'x'
	k.dirty[nr] = true
	return nil
}

func openToMap(t *testing.T, v *volume.Volume, ino format.Ino) (closeFile func()) {
	ok(t, v.OpenForWriting(root, ino, false))
	v.OpenMappable(root, ino, false)
	return func() { v.CloseWritable(ino) }
}

// withSparseFile has a mappable file with a hole of some blocks on mount a.
func withSparseFile(t *testing.T, blocks uint64, fn func(t *testing.T, a, b *mount, k *mappedFile)) {
	synctest.Test(t, func(t *testing.T) {
		w, k := newWorld(t, 2), &mappedFile{t: t}
		a, b := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }}), w.mount(mountOptions{})
		k.v, k.ino = a.v(), a.create(t, "sparse", nil).Ino
		must[volume.Attr](t)(k.v.Setattr(root, k.ino, &volume.SetAttr{Valid: volume.SetSize, Size: blocks * blockSize}))
		fn(t, a, b, k)
		b.close()
		a.close()
		w.check()
	})
}

func (m *mount) blocks(t *testing.T, ino format.Ino) uint64 {
	a := must[volume.Attr](t)(m.v().Getattr(root, ino))
	return a.Blocks512() / 8
}

// TestHolesComeBack: each of these events leaves only the blocks to which a program has stored.
func TestHolesComeBack(t *testing.T) {
	for name, event := range map[string]func(t *testing.T, a, b *mount, k *mappedFile){
		"another mount looks":      func(t *testing.T, _, b *mount, k *mappedFile) { b.blocks(t, k.ino) },
		"another handle is closed": func(t *testing.T, a, _ *mount, k *mappedFile) { openToMap(t, a.v(), k.ino)() },
		"an upgrade begins": func(_ *testing.T, a, _ *mount, _ *mappedFile) {
			a.v().PauseWork()
			a.v().ResumeWork()
		},
		"the file is retained": func(t *testing.T, a, _ *mount, k *mappedFile) {
			retention := &format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention}
			ok(t, a.v().SetAttrX(root, k.ino, retention))
		},
		"a program seeks": func(t *testing.T, a, _ *mount, k *mappedFile) {
			if off := must[int64](t)(a.v().Seek(root, k.ino, 0, volume.SeekData)); off != 5*blockSize {
				t.Errorf("the data begins at %d", off)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSparseFile(t, 64, func(t *testing.T, a, b *mount, k *mappedFile) {
				defer openToMap(t, k.v, k.ino)()
				before := must[volume.Attr](t)(k.v.Getattr(root, k.ino))
				ok(t, k.load(0, 32))
				after := must[volume.Attr](t)(k.v.Getattr(root, k.ino))
				if after.Preallocated != 32 || after.DataVersion != before.DataVersion || after.Ctime != before.Ctime {
					t.Errorf("a READ has changed %+v to %+v", before, after)
				}
				ok(t, k.store(5))
				ok(t, k.v.Fallocate(root, k.ino, 0, 10*blockSize, 2*blockSize))
				event(t, a, b, k)
				if n := a.blocks(t, k.ino); n != 3 || len(k.cached()) > 0 || b.read(t, k.ino)[5*blockSize] != 'x' {
					t.Errorf("the file has %d blocks and the pages %v: %s", n, k.cached(), a.layout(t, k.ino))
				}
			})
		})
	}
}

func TestPagesFromBeforeTheOpen(t *testing.T) {
	withSparseFile(t, 8, func(t *testing.T, a, _ *mount, k *mappedFile) {
		ok(t, k.v.OpenForWriting(root, k.ino, false)) // O_WRONLY allows no mapping
		defer k.v.CloseWritable(k.ino)
		ok(t, k.load(0, 8))
		if n := a.blocks(t, k.ino); n != 0 {
			t.Errorf("a plain read has allocated %d blocks", n)
		}
		defer openToMap(t, k.v, k.ino)()
		if pages := k.cached(); len(pages) > 0 {
			t.Errorf("the pages %v have no blocks", pages)
		}
	})
}

// TestLoansAreBounded reads a hole that is larger than the volume could lend.
func TestLoansAreBounded(t *testing.T) {
	const step, generation = 256, 1 << 16
	withSparseFile(t, 4*generation, func(t *testing.T, a, _ *mount, k *mappedFile) {
		defer openToMap(t, k.v, k.ino)()
		ok(t, k.store(3))
		data := make([]byte, step*blockSize)
		for nr := int64(step); nr < 4*generation; nr += step {
			must[int](t)(k.v.Read(writeback(), k.ino, nr*blockSize, data))
			synctest.Wait()
			if n := a.blocks(t, k.ino); n > 2*generation+step {
				t.Fatalf("the file has %d blocks after page %d", n, nr)
			}
		}
		if len(k.cached()) > 0 {
			t.Error("the first page has lost its block, and is still cached")
		}
	})
}

func TestFaultWithoutSpace(t *testing.T) {
	withFullVolume(t, func(t *testing.T, f *fullVolume) {
		v, k := f.a.v(), f.pages
		defer openToMap(t, v, f.file)()
		ahead := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true, Readahead: true}}
		_, err := v.Read(ahead, f.file, 0, make([]byte, 8*blockSize))
		wantErr(t, "readahead", err, syscall.EAGAIN)

		done := f.start(func() error { return k.store(0) })
		f.free(f.a, f.small)
		f.ends(done, nil)

		f.a.tun.SpaceWait.Store(0)
		wantErr(t, "a store to a second page", k.store(1), syscall.ENOSPC)
		if got := f.b.read(t, f.file); got[0] != 'x' || bytes.Count(got, []byte{0}) != len(got)-1 {
			t.Error("the file lacks the store")
		}
	})
}

// TestWriteTakesLentBlocks: the pages that a program has only read keep no space from others.
func TestWriteTakesLentBlocks(t *testing.T) {
	withFullVolume(t, func(t *testing.T, f *fullVolume) {
		f.a.tun.SpaceWait.Store(0)
		defer openToMap(t, f.a.v(), f.file)()
		f.free(f.a, f.small)
		ok(t, f.pages.load(0, 1))
		ok(t, f.pages.load(1, 1))
		f.a.write(t, f.small, 0, pattern(blockSize, 3))
		wantErr(t, "a store to the page that was read", f.pages.store(1), syscall.ENOSPC)
	})
}

func TestPageNeedsWholeFile(t *testing.T) {
	withOfflineFile(t, 4, func(t *testing.T, f *offlineFile) {
		_, err := f.v.Stage(root, f.Ino, f.DataVersion, 0, blockSize, func(b []byte) error {
			copy(b, f.data)
			return nil
		})
		ok(t, err)
		k := &mappedFile{t: t, v: f.v, ino: f.Ino}
		ok(t, k.load(0, 1))
		closeFile, done := openToMap(t, f.v, f.Ino), make(chan error, 1)
		must[int](t)(f.v.Read(root, f.Ino, 0, make([]byte, blockSize))) // a direct read needs only its piece
		go func() { done <- k.load(0, 1) }()
		time.Sleep(time.Minute)
		if waiting := f.v.DataWaiting(0, 0, 10); len(done) > 0 || len(waiting) != 1 || waiting[0].Iblock != 1 {
			t.Errorf("the waiters are %+v", waiting)
		}
		closeFile()
		ok(t, <-done)
	})
}

// TestKilledWithLentBlocks: the blocks of a loan never show what they had before.
func TestKilledWithLentBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, k := newWorld(t, 2), &mappedFile{t: t}
		defer w.confirmDeath()()
		m := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
		k.v, k.ino = m.v(), m.create(t, "f", pattern(64*blockSize, 1)).Ino
		ok(t, k.v.Fallocate(root, k.ino, volume.FallocPunchHole|volume.FallocKeepSize, 0, 64*blockSize))
		ok(t, k.v.Fsync(root, k.ino))
		openToMap(t, k.v, k.ino)
		ok(t, k.load(0, 64))
		ok(t, k.store(7))
		k.InvalidateRange(k.ino, 7*blockSize, 8*blockSize)
		ok(t, k.v.Fsync(root, k.ino))
		m.kill()

		m = w.mount(mountOptions{})
		want := make([]byte, 64*blockSize)
		want[7*blockSize] = 'x'
		m.holds(t, "after the kill", k.ino, want)
		m.close()
		w.check()
	})
}
