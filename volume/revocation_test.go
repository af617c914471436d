// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// busyKernel takes a millisecond for each invalidation, in which programs send more requests. It
// has a page of its file from a request that brings one until the next invalidation of pages.
type busyKernel struct {
	testvolume.IdleKernel
	ino     atomic.Uint64
	hasPage atomic.Bool
}

func (k *busyKernel) InvalidateRange(format.Ino, int64, int64) { k.hasPage.Store(false) }

func (k *busyKernel) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	if uint64(ino) == k.ino.Load() {
		if pages {
			k.hasPage.Store(false)
		}
		time.Sleep(time.Millisecond)
	}
	return true
}

// busyPrograms are the requests of programs that never pause.
var busyPrograms = map[string]func(v *volume.Volume, k *busyKernel, f format.Ino) error{
	"stat": func(v *volume.Volume, _ *busyKernel, f format.Ino) error {
		_, err := v.Getattr(root, f)
		return err
	},
	"slow replies with sizes": func(v *volume.Volume, _ *busyKernel, f format.Ino) error {
		c := &volume.Caller{Kernel: &volume.KernelRequest{SizeReply: true}}
		defer v.Answered(c)
		_, err := v.Getattr(c, f)
		time.Sleep(time.Millisecond) // the threads' uses of the lock overlap
		return err
	},
	"page faults": func(v *volume.Volume, k *busyKernel, f format.Ino) error {
		c := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true, SizeReply: true}}
		defer v.Answered(c)
		_, err := v.Read(c, f, 0, make([]byte, 4*blockSize))
		k.hasPage.Store(true)
		return err
	},
	"readahead": func(v *volume.Volume, _ *busyKernel, f format.Ino) error {
		c := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true, Readahead: true}}
		if _, err := v.Read(c, f, 0, make([]byte, blockSize)); err != syscall.EAGAIN {
			return err
		}
		return nil
	},
	"direct reads": func(v *volume.Volume, _ *busyKernel, f format.Ino) error {
		_, err := v.Read(root, f, 0, make([]byte, blockSize))
		return err
	},
	"truncations": func(v *volume.Volume, _ *busyKernel, f format.Ino) error {
		_, err := v.Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize, Size: blockSize})
		return err
	},
	"writes": func(v *volume.Volume, _ *busyKernel, f format.Ino) error {
		c := &volume.Caller{Kernel: &volume.KernelRequest{Buffered: true}}
		_, _, err := v.Write(c, f, 0, make([]byte, blockSize), 0)
		return err
	},
	"writeback": func(v *volume.Volume, _ *busyKernel, f format.Ino) error {
		c := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}
		_, _, err := v.Write(c, f, 0, make([]byte, blockSize), 0)
		return err
	},
}

// Another mount gets the lock of a group soon, whatever requests programs send for one of its
// files.
func TestEveryRevocationEnds(t *testing.T) {
	for name, request := range busyPrograms {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, k := newWorld(t, 2), &busyKernel{}
				m, other := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }}),
					w.mount(mountOptions{})
				f, near := m.create(t, "f", pattern(blockSize, 1)).Ino, m.create(t, "near", nil).Ino
				k.ino.Store(uint64(f))
				ok(t, m.v().OpenForWriting(root, f, false))
				var wg sync.WaitGroup
				var stop atomic.Bool
				end := time.Now().Add(time.Second)
				for i := range 3 {
					wg.Go(func() {
						time.Sleep(time.Duration(i) * 300 * time.Microsecond)
						for ; !stop.Load() && time.Now().Before(end); time.Sleep(300 * time.Microsecond) {
							if err := request(m.v(), k, f); err != nil {
								t.Error(err)
							}
						}
					})
				}
				time.Sleep(2 * time.Millisecond)
				other.read(t, near)
				time.Sleep(2 * time.Millisecond)
				other.write(t, near, 0, []byte("x"))
				if left := time.Until(end); left < 700*time.Millisecond {
					t.Errorf("two revocations took %v", time.Second-left)
				}
				stop.Store(true)
				wg.Wait()
				m.v().CloseWritable(f)
				m.close()
				other.close()
				w.check()
			})
		})
	}
}

// writingKernel is a busyKernel whose program writes a page behind each invalidation that passes.
type writingKernel struct {
	busyKernel
	write func()
}

func (k *writingKernel) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	k.busyKernel.InvalidateInode(ino, pages)
	if uint64(ino) == k.ino.Load() && pages {
		k.write()
	}
	return true
}

// The last invalidation of a revocation cannot be repeated for the pages of a write that it has
// missed, so such a write drops them itself.
func TestLateWriteLeavesNoPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, k := newWorld(t, 2), &writingKernel{}
		m, other := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }}), w.mount(mountOptions{})
		f := m.create(t, "f", nil).Ino
		ok(t, m.v().OpenForWriting(root, f, false))
		var last atomic.Int32
		k.write = func() {
			k.hasPage.Store(true)
			c := &volume.Caller{Kernel: &volume.KernelRequest{Buffered: true}}
			if _, _, err := m.v().Write(c, f, 0, pattern(blockSize, byte(last.Add(1))), 0); err != nil {
				t.Error(err)
			}
		}
		k.ino.Store(uint64(f))
		if got := other.read(t, f); string(got) != string(pattern(blockSize, byte(last.Load()))) {
			t.Errorf("the other mount does not read write %d", last.Load())
		}
		if k.hasPage.Load() {
			t.Error("the kernel keeps a page that programs can store to")
		}
		k.ino.Store(0)
		m.v().CloseWritable(f)
		m.close()
		other.close()
		w.check()
	})
}

// repliedKernel knows no inode until it has the reply to a listing.
type repliedKernel struct {
	testvolume.IdleKernel
	replied   atomic.Bool
	nameDrops atomic.Int32
}

func (k *repliedKernel) InvalidateGroupNames(format.Ino) { k.nameDrops.Add(1) }

func (k *repliedKernel) InvalidateInode(format.Ino, bool) bool { return k.replied.Load() }

// A revocation waits for the reply that brings inodes to the kernel. So a listing ends early rather
// than wait for that revocation, and the kernel does not keep attributes that were never dropped.
func TestListingEndsForRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, k := newWorld(t, 2), &repliedKernel{}
		m, other := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }}), w.mount(mountOptions{})
		var first format.Ino
		for i := range 40 {
			if ino := other.create(t, fmt.Sprint("f", i), nil).Ino; i == 0 {
				first = ino
			}
		}
		var wg sync.WaitGroup
		entries, began := 0, time.Now()
		c := &volume.Caller{Kernel: &volume.KernelRequest{Partial: true}}
		err := m.v().ReadDirPlus(c, rootIno, 0, func(*volume.DirEntry, *volume.Attr) bool {
			if entries++; entries == 1 {
				wg.Go(func() { other.write(t, first, 0, []byte("x")) })
				time.Sleep(100 * time.Millisecond)
			}
			return true
		})
		k.replied.Store(true)
		wg.Wait()
		wantErr(t, "list", err, syscall.EINTR)
		if took := time.Since(began); entries != 32 || took > 500*time.Millisecond {
			t.Errorf("%d entries and a revocation took %v, want 32 entries at once", entries, took)
		}
		m.close()
		other.close()
		w.check()
	})
}

// The thread that reads a list waits for a lookup of one of its names. So that lookup does not wait
// for the revocation that waits for the list, whether it needs that lock for the name or the inode.
// It reports the loss of the lock again if that covers the name, or a directory that can then move.
func TestLookupBesideListing(t *testing.T) {
	for _, c := range []struct {
		changed, name string
		wantDrops     int32
	}{{"f", "f", 0}, {"d", "f", 1}, {"sub", "sub", 1}} {
		synctest.Test(t, func(t *testing.T) {
			w, k := newWorld(t, 2), &repliedKernel{}
			m := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
			other := w.mount(mountOptions{})
			dir, err := other.v().Mkdir(root, rootIno, "d", 0o755)
			ok(t, err)
			file, err := other.v().Create(root, dir.Ino, "f", 0o644)
			ok(t, err)
			sub, err := m.v().Mkdir(root, dir.Ino, "sub", 0o755) // in a group of this mount
			ok(t, err)
			changed := map[string]format.Ino{"d": dir.Ino, "f": file.Ino, "sub": sub.Ino}[c.changed]
			for _, listed := range []format.Ino{rootIno, dir.Ino} {
				ok(t, m.v().ReadDirPlus(root, listed, 0, func(*volume.DirEntry, *volume.Attr) bool { return true }))
			}
			var wg sync.WaitGroup
			began := time.Now()
			wg.Go(func() {
				if _, err := other.v().Setattr(root, changed, &volume.SetAttr{Valid: volume.SetUID}); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(15 * time.Millisecond)
			k.nameDrops.Store(0)
			_, err = m.v().Lookup(root, dir.Ino, c.name)
			ok(t, err)
			k.replied.Store(true)
			wg.Wait()
			took, drops := time.Since(began), k.nameDrops.Load()
			if took > 100*time.Millisecond || drops != c.wantDrops {
				t.Errorf("the revocation took %v; the lookup dropped names %d times, not %d", took, drops, c.wantDrops)
			}
			m.close()
			other.close()
			w.check()
		})
	}
}
