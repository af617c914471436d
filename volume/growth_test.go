// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"sync"
	"testing"
	"time"

	"scoutfs/format"
	"scoutfs/volume"
)

// growingKernel remembers the sizes that it was told.
type growingKernel struct {
	mu    sync.Mutex
	sizes map[format.Ino]uint64
}

func (k *growingKernel) InvalidateNames()                              {}
func (k *growingKernel) InvalidateInode(format.Ino, bool) (known bool) { return true }
func (k *growingKernel) Prune([]format.Ino)                            {}
func (k *growingKernel) Prunes() bool                                  { return true }
func (k *growingKernel) Grow(ino format.Ino, size uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sizes[ino] = size
}

func (k *growingKernel) told(ino format.Ino) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.sizes[ino]
}

// TestKernelHearsOfGrowth: a mount tells its kernel how long files have become on another mount, if they are in use.
func TestKernelHearsOfGrowth(t *testing.T) {
	w := newWorld(t, 2)
	k := &growingKernel{sizes: map[format.Ino]uint64{}}
	m := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel = k }})
	other := w.mount(mountOptions{})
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
		eventually(t, "the kernel to hear of the size", func() bool { return k.told(inos[used]) == uint64(size) })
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
