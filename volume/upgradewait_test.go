// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// lockedPage is a kernel with one page, which is locked while a request for it is served.
type lockedPage struct {
	testvolume.IdleKernel
	t    *testing.T
	ino  format.Ino
	lock chan struct{} // of capacity 1; full while the page is locked
}

func (k *lockedPage) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	if ino == k.ino && pages {
		select {
		case k.lock <- struct{}{}:
			<-k.lock
		case <-time.After(10 * time.Second):
			k.t.Error("a revocation waits for a page whose request does not end")
		}
	}
	return true
}

// TestReadOutlastsWritableHandle closes the last writable handle while the read of a page waits for
// the upgrade to W, behind the request of another mount.
func TestReadOutlastsWritableHandle(t *testing.T) { synctest.Test(t, testReadOutlastsWritableHandle) }

func testReadOutlastsWritableHandle(t *testing.T) {
	w := newWorld(t, 2)
	k := &lockedPage{t: t, lock: make(chan struct{}, 1)}
	m1, m2 := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }}), w.mount(mountOptions{})
	v := m1.v()
	f, neighbour := m1.create(t, "f", []byte("old")).Ino, m1.create(t, "neighbour", nil).Ino
	k.ino = f
	ok(t, v.OpenForWriting(root, f, false))
	m2.read(t, f) // leaves R to m1

	// A user of the lock delays the revocation that the other mount's write causes.
	user := &volume.Caller{Kernel: &volume.KernelRequest{SizeReply: true}}
	must[volume.Attr](t)(v.Getattr(user, neighbour))
	var wg sync.WaitGroup
	wg.Go(func() { m2.write(t, f, 0, []byte("new")) })
	synctest.Wait()
	wg.Go(func() {
		k.lock <- struct{}{}
		defer func() { <-k.lock }()
		buf := make([]byte, 3)
		_, err := v.Read(&volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}, f, 0, buf)
		if err != nil || string(buf) != "new" {
			t.Errorf("read %q: %v", buf, err)
		}
	})
	synctest.Wait()
	v.CloseWritable(f)
	v.Answered(user)
	wg.Wait()
	if left := v.State().Writers; len(left) != 0 {
		t.Errorf("writable handles are left: %v", left)
	}
	m1.close()
	m2.close()
	w.check()
}
