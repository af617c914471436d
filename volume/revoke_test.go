// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// pageCache behaves like the kernel's cache of one page of one file: the page
// is locked while a read or write of it runs, an invalidation waits for the
// lock, and first writes back what a mapping has stored.
type pageCache struct {
	testvolume.IdleKernel
	m   *mount
	ino format.Ino

	page sync.Mutex // the lock of the page

	mu    sync.Mutex
	dirty []byte // stored through a mapping; guarded by mu

	names, pages, writes atomic.Int64
}

func (k *pageCache) InvalidateGroupNames(format.Ino) { k.names.Add(1) }

func (k *pageCache) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	if ino != k.ino || !pages {
		return true
	}
	if k.pages.Add(1) <= 20 {
		time.Sleep(5 * time.Millisecond) // lets reads in, until the revocation shuts the inode
	}
	k.mu.Lock()
	dirty := k.dirty
	k.dirty = nil
	k.mu.Unlock()
	k.page.Lock()
	defer k.page.Unlock()
	if dirty != nil {
		k.writes.Add(1)
		if _, _, err := k.m.v().Write(root, ino, 0, dirty, 0); err != nil {
			k.m.w.t.Errorf("write back: %v", err)
		}
	}
	return true
}

// skipPage is the [volume.Sleeper] of a read. As on a real mount, invalidations do not wait for the
// page of a request that sleeps.
type skipPage func()

func (skip skipPage) Asleep(bool) { skip() }

// read is a page fault.
func (k *pageCache) read() {
	k.page.Lock()
	unlock := sync.OnceFunc(k.page.Unlock)
	defer unlock()
	c := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true, Sleeper: skipPage(unlock)}}
	buf := block.AlignedBuf(4096)
	defer block.FreeBuf(buf)
	if _, err := k.m.v().Read(c, k.ino, 0, buf); err != nil {
		k.m.w.t.Errorf("read: %v", err)
	}
}

// TestRevocationWithPages takes locks from a mount whose kernel has dirty and
// locked pages. Nothing may deadlock, and no store may be lost.
func TestRevocationWithPages(t *testing.T) {
	w := newWorld(t, 2)
	k := &pageCache{}
	m1 := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
	m2 := w.mount(mountOptions{})
	f := must[volume.Attr](t)(m1.v().Create(root, rootIno, "f", 0o600)).Ino
	k.m, k.ino = m1, f
	ok(t, m1.v().OpenForWriting(root, f, false))
	defer m1.v().CloseWritable(f)
	m1.write(t, f, 0, make([]byte, 4096))

	var stop atomic.Bool
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for !stop.Load() {
				k.read()
				time.Sleep(100 * time.Microsecond)
			}
		})
	}
	const rounds = 40
	done := make(chan struct{}, rounds)
	go func() {
		for i := range rounds {
			page := bytes.Repeat([]byte{byte(i + 1)}, 4096)
			// A page is dirtied under W only: then it is still there when the
			// lock goes.
			m1.write(t, f, 4096, []byte("take W"))
			k.mu.Lock()
			k.dirty = page
			k.mu.Unlock()
			got := m2.read(t, f)
			if i%3 == 0 {
				m2.write(t, f, 8192, []byte{1})
				got = m2.read(t, f)
			}
			k.mu.Lock()
			written := k.dirty == nil
			k.mu.Unlock()
			if written && !bytes.Equal(got[:4096], page) {
				t.Errorf("round %d: the store is lost", i)
			}
			done <- struct{}{}
		}
	}()
	for i := range rounds {
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Fatal("deadlock in round", i)
		}
	}
	stop.Store(true)
	wg.Wait()
	if k.pages.Load() == 0 || k.names.Load() != 0 || k.writes.Load() < 20 {
		t.Errorf("invalidated pages %d, names %d times, %d writes", k.pages.Load(), k.names.Load(), k.writes.Load())
	}
	must[volume.Attr](t)(m2.v().Create(root, rootIno, "g", 0o600))
	if k.names.Load() == 0 {
		t.Error("names stayed although a directory's lock went")
	}
	m1.close()
	m2.close()
	w.check()
}

// linkCache is a kernel that reads a symbolic link, and has its page locked, just when a revocation
// wants to drop that page.
type linkCache struct {
	pageCache
	reads atomic.Int64
}

func (k *linkCache) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	if ino != k.ino || !pages || k.reads.Add(1) > 1 {
		return true
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		if target, err := k.m.v().Readlink(root, ino); target != "target" || err != nil {
			k.m.w.t.Errorf("readlink: %q %v", target, err)
		}
	}()
	select {
	case <-read:
	case <-time.After(10 * time.Second):
		k.m.w.t.Error("a revocation waits for the page of a link, and the link for the lock")
	}
	return true
}

func TestRevocationWithReadlink(t *testing.T) {
	w := newWorld(t, 2)
	k := &linkCache{}
	m1 := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
	m2 := w.mount(mountOptions{})
	k.m, k.ino = m1, must[volume.Attr](t)(m1.v().Symlink(root, rootIno, "l", "target")).Ino
	ok(t, m2.v().Unlink(root, rootIno, "l"))
	if k.reads.Load() == 0 {
		t.Error("the link's page was not dropped")
	}
	m1.close()
	m2.close()
	w.check()
}

// sizeCache notes invalidations that come before the kernel has an answer.
type sizeCache struct {
	testvolume.IdleKernel
	waiting, early, all atomic.Int64
}

func (k *sizeCache) InvalidateInode(format.Ino, bool) (known bool) {
	k.all.Add(1)
	if k.waiting.Load() != 0 {
		k.early.Add(1)
	}
	return true
}

// TestRevocationWaitsForAnswers makes sure that a kernel gets the size that it was told before
// the attributes are invalidated, otherwise it would ignore it.
func TestRevocationWaitsForAnswers(t *testing.T) { synctest.Test(t, testRevocationWaitsForAnswers) }

func testRevocationWaitsForAnswers(t *testing.T) {
	w := newWorld(t, 2)
	k := &sizeCache{}
	m1, m2 := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }}), w.mount(mountOptions{})
	f := must[volume.Attr](t)(m1.v().Create(root, rootIno, "f", 0o600)).Ino
	for what, ask := range map[string]func(c *volume.Caller) error{
		"attributes": func(c *volume.Caller) error { _, err := m1.v().Getattr(c, f); return err },
		"read up to the end": func(c *volume.Caller) error {
			buf := block.AlignedBuf(4096)
			defer block.FreeBuf(buf)
			_, err := m1.v().Read(c, f, 0, buf)
			return err
		},
	} {
		for _, writable := range []bool{false, true} {
			if writable {
				ok(t, m1.v().OpenForWriting(root, f, false))
			}
			m2.write(t, f, 0, []byte("abc"))
			c := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true, SizeReply: true}}
			k.waiting.Store(1)
			if err := ask(c); err != nil || !c.Kept() {
				t.Fatalf("%s: %v, keeps the lock: %t", what, err, c.Kept())
			}
			k.early.Store(0) // those of the call's own locks
			before := k.all.Load()
			var wg sync.WaitGroup
			wg.Go(func() {
				if writable { // then the other mount only reads, which does not concern readers
					m2.read(t, f)
				} else {
					m2.write(t, f, 0, []byte("abcdef"))
				}
			})
			synctest.Wait() // a revocation that does not wait has finished now
			k.waiting.Store(0)
			m1.v().Answered(c)
			wg.Wait()
			if n := k.early.Load(); n != 0 || k.all.Load() == before {
				t.Errorf("%s, writable %t: %d of %d invalidations came before the kernel had the answer", what,
					writable, n, k.all.Load()-before)
			}
			if writable {
				m1.v().CloseWritable(f)
			}
		}
	}
	m1.close()
	m2.close()
	w.check()
}
