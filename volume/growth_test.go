// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// growingKernel remembers the sizes that it was told.
type growingKernel struct {
	testvolume.IdleKernel
	mu    sync.Mutex
	sizes map[format.Ino]uint64

	grows, invalidations map[format.Ino]int
}

func newGrowingKernel() *growingKernel {
	return &growingKernel{
		sizes: map[format.Ino]uint64{}, grows: map[format.Ino]int{}, invalidations: map[format.Ino]int{},
	}
}

func (k *growingKernel) InvalidateInode(ino format.Ino, _ bool) (known bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.invalidations[ino]++
	return true
}

func (k *growingKernel) Prunes() bool { return true }

func (k *growingKernel) GrowPending(p *coherence.PendingSize)     { k.grow(p.Ino, p.Take()) }
func (k *growingKernel) GrowUnlocked(ino format.Ino, size uint64) { k.grow(ino, size) }

func (k *growingKernel) Cover(ino format.Ino, _ int32, end uint64) (least uint64) {
	k.grow(ino, end)
	return end
}

func (*growingKernel) Correct(c coherence.Correction) coherence.Corrected {
	return coherence.Corrected{Lasts: c.ForRead}
}

func (k *growingKernel) grow(ino format.Ino, size uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sizes[ino] = size
	k.grows[ino]++
}

// counts returns how often an inode was grown and invalidated since the last call.
func (k *growingKernel) counts(ino format.Ino) (grows, invalidations int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	grows, invalidations = k.grows[ino], k.invalidations[ino]
	k.grows[ino], k.invalidations[ino] = 0, 0
	return grows, invalidations
}

func (k *growingKernel) told(ino format.Ino) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.sizes[ino]
}

// TestKernelHearsOfGrowth: a mount tells its kernel how long files have become on another mount, if
// they are in use.
func TestKernelHearsOfGrowth(t *testing.T) {
	w := newWorld(t, 2)
	k := newGrowingKernel()
	m := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
	other := w.mount(mountOptions{vol: func(o *volume.Options) {
		o.Kernel.Kernel = newGrowingKernel()
		o.AnnounceSize = func(_ context.Context, ino format.Ino, size uint64, _ bool) ([16]uint64, error) {
			return m.v().Grown(ino, size), nil
		}
	}})
	const used, unused, dir = 0, 1, 2
	var inos [3]format.Ino
	for i, name := range []string{"used", "unused"} {
		inos[i] = must[volume.Attr](t)(other.v().Create(root, rootIno, name, 0o600)).Ino
	}
	inos[dir] = must[volume.Attr](t)(other.v().Mkdir(root, rootIno, "dir", 0o700)).Ino
	for _, name := range []string{"used", "unused", "dir"} {
		must[volume.Attr](t)(m.v().Lookup(root, rootIno, name))
	}
	m.v().Forget(inos[unused], 1)
	for _, size := range []int{3000, 50000, 400000} {
		other.write(t, inos[unused], 0, make([]byte, size))
		other.write(t, inos[used], 0, make([]byte, size))
		if told := k.told(inos[used]); told != uint64(size) {
			t.Errorf("the kernel knows %d of %d bytes", told, size)
		}
	}
	if n := k.told(inos[unused]) + k.told(inos[dir]); n != 0 {
		t.Errorf("the kernel was told %d bytes of what is not in use", n)
	}
	begin := time.Now()
	m.close()
	if d := time.Since(begin); d > 30*time.Second {
		t.Errorf("the unmount took %v", d)
	}
	other.close()
	w.check()
}

// TestNotificationsAfterRevocations counts them: a read learns a size by one Grow after another
// mount had the lock, and a revocation invalidates only inodes that were used since the last one.
func TestNotificationsAfterRevocations(t *testing.T) {
	w := newWorld(t, 2)
	k := newGrowingKernel()
	m := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
	other := w.mount(mountOptions{})
	file := must[volume.Attr](t)(other.v().Create(root, rootIno, "file", 0o600)).Ino
	near := must[volume.Attr](t)(other.v().Create(root, rootIno, "near", 0o600)).Ino
	other.write(t, file, 0, []byte("a"))
	must[volume.Attr](t)(m.v().Lookup(root, rootIno, "file"))
	askSize := func() {
		c := &volume.Caller{Kernel: &volume.KernelRequest{SizeReply: true}}
		must[volume.Attr](t)(m.v().Getattr(c, file))
		m.v().Answered(c)
	}
	revoke := func() {
		must[volume.Attr](t)(m.v().Getattr(root, near))
		other.write(t, near, 0, []byte("x"))
	}
	for _, c := range []struct {
		what                 string
		do                   func()
		grows, invalidations int
	}{
		{"a size under the first lock", askSize, 0, 0},
		{"an append of the other mount", func() { other.write(t, file, 1, []byte("b")) }, 0, 1},
		{"revocations without a use", func() { revoke(); revoke() }, 0, 0},
		{"two sizes", func() { askSize(); askSize() }, 1, 0},
		{"a revocation after a size", revoke, 0, 1},
		{"a revocation after a read", func() { m.read(t, file); revoke() }, 0, 1},
		{"a revocation after a lookup", func() {
			must[volume.Attr](t)(m.v().Lookup(root, rootIno, "file"))
			revoke()
		}, 0, 1},
		{"a revocation after a write", func() { m.write(t, file, 0, []byte("c")); revoke() }, 0, 1},
		{"a revocation after an xattr", func() {
			_, _ = m.v().Getxattr(root, file, "system.posix_acl_access", nil)
			revoke()
		}, 0, 1},
	} {
		c.do()
		if grows, invalidations := k.counts(file); grows != c.grows || invalidations != c.invalidations {
			t.Errorf("%s: %d Grows and %d invalidations, want %d and %d", c.what, grows, invalidations,
				c.grows, c.invalidations)
		}
	}
	if size := k.told(file); size != 2 {
		t.Errorf("the kernel was told %d bytes, want 2", size)
	}
	m.close()
	other.close()
	w.check()
}
