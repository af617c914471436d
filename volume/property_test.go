// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"testing"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// forgetfulKernel forgets inodes while the revocation that asks for it still waits.
type forgetfulKernel struct {
	testvolume.IdleKernel
	m *mount
}

func (k *forgetfulKernel) Prune(inos []format.Ino) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, ino := range inos {
			if ino != rootIno {
				k.m.v().Forget(ino, 1)
			}
		}
	}()
	select {
	case <-done:
	case <-time.After(10 * time.Second):
		k.m.w.t.Error("a revocation waits for an inode to go, and that for the lock")
	}
}

// TestProperty29_RevocationDoesNotWaitForEviction: the last reference to a file without a name goes
// while the lock that its deletion needs is taken away.
func TestProperty29_RevocationDoesNotWaitForEviction(t *testing.T) {
	w := newWorld(t, 2)
	k := &forgetfulKernel{}
	m1 := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
	k.m = m1
	m2 := w.mount(mountOptions{})
	var inos []format.Ino
	for i := range 5 {
		a := must[volume.Attr](t)(m1.v().Create(root, rootIno, fmt.Sprint("f", i), 0o600))
		m1.write(t, a.Ino, 0, pattern(5000, 1))
		ok(t, m1.v().Unlink(root, rootIno, fmt.Sprint("f", i)))
		must[volume.Attr](t)(m2.v().Setattr(root, a.Ino, &volume.SetAttr{Valid: volume.SetMode, Mode: 0o644}))
		inos = append(inos, a.Ino)
	}
	for _, ino := range inos {
		testenv.Await(t, "the deletion", func() bool {
			ok(t, m2.v().ScanOrphans(t.Context()))
			return !m2.exists(ino)
		})
	}
	m1.close()
	m2.close()
	w.check()
}

// TestProperty43_TimestampsKeepNanoseconds, over a mount too.
func TestProperty43_TimestampsKeepNanoseconds(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	f := must[volume.Attr](t)(m.v().Create(root, rootIno, "f", 0o600)).Ino
	at, mt, ct := format.Timespec{Sec: 1, Nsec: 999999999}, format.Timespec{Sec: 2, Nsec: 1}, format.Timespec{Sec: 3,
		Nsec: 123456789}
	must[volume.Attr](t)(m.v().Setattr(root, f, &volume.SetAttr{
		Valid: volume.SetAtime | volume.SetMtime | volume.SetCtime, Atime: at, Mtime: mt, Ctime: ct,
	}))
	m.close()
	m = w.mount(mountOptions{})
	if a := must[volume.Attr](t)(m.v().Getattr(root, f)); a.Atime != at || a.Mtime != mt || a.Ctime != ct {
		t.Errorf("%+v", a)
	}
	m.close()
	w.check()
}

// TestProperty65_IndexDeletionsBeatOlderCreations removes an indexed xattr in a transaction that
// was opened before that of the other mount, which made it.
func TestProperty65_IndexDeletionsBeatOlderCreations(t *testing.T) {
	w := newWorld(t, 2)
	early, late := w.quietMount(), w.quietMount()
	f := must[volume.Attr](t)(late.v().Create(root, rootIno, "f", 0o600)).Ino
	ok(t, late.v().Fsync(root, f)) // now its transaction is the newer one
	if early.Engine.Seq() >= late.Engine.Seq() {
		t.Fatalf("transactions %d and %d", early.Engine.Seq(), late.Engine.Seq())
	}
	ok(t, late.v().Setxattr(root, f, "scoutfs.indx.x.5.6", nil, 0))
	ok(t, early.v().Removexattr(root, f, "scoutfs.indx.x.5.6"))
	ok(t, early.v().Fsync(root, f))
	if places := early.allPlaces(t); len(places) != 0 {
		t.Errorf("the index still has %+v", places)
	}
	early.close()
	late.close()
	w.check()
}
