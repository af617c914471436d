// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// slowKernel takes a minute for each invalidation while isSlow is set.
type slowKernel struct {
	testvolume.IdleKernel
	isSlow atomic.Bool
}

func (k *slowKernel) InvalidateInode(format.Ino, bool) (known bool) {
	if k.isSlow.Load() {
		time.Sleep(time.Minute)
	}
	return true
}

// signaledRead reads a page as the connection would for a thread that gets a signal after a second.
func signaledRead(f *Files, r *Read, isKilled bool) (wasDeferred bool, err error) {
	signal := make(chan struct{})
	time.AfterFunc(time.Second, func() { close(signal) })
	dying := func(*volume.Caller) bool { return isKilled }
	_, err = f.Read(&volume.Caller{Cancel: signal, Dying: dying}, r, make([]byte, pageSize))
	wait := f.Deferred(r.Unique)
	if wait != nil {
		<-signal
		wait.Interrupt()
		_, err = f.Read(&volume.Caller{Cancel: make(chan struct{}), Dying: dying}, r, make([]byte, pageSize))
	}
	if reply := f.Follow(r.Unique); reply != nil {
		reply.Replied()
	}
	return wait != nil, err
}

// A read that waits for a revocation gets its data in spite of a signal, as on ext4. It ends at
// once if its thread is being killed. Both hold for reads that sleep, and for those that are
// deferred.
func TestSignalDuringRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		vol, k := testvolume.New(t, testvolume.Options{}), new(slowKernel)
		m, other := vol.MountWithKernel(coherence.Parts{Kernel: k}), vol.Mount()
		err := m.Use(func(v *volume.Volume) error {
			a, err := v.Create(&volume.Caller{}, format.RootIno, "f", 0o600)
			if err != nil {
				return err
			}
			write := func(v *volume.Volume) error {
				_, _, err := v.Write(&volume.Caller{}, a.Ino, 0, make([]byte, 2*pageSize), 0)
				return err
			}
			if err := write(v); err != nil {
				return err
			}
			k.isSlow.Store(true)
			revoked := make(chan error)
			go func() { revoked <- other.Use(write) }()
			time.Sleep(2 * time.Second)
			k.isSlow.Store(false)
			checkSignaledReads(t, NewFiles(v, New(slog.New(slog.DiscardHandler), nil)), a.Ino)
			return <-revoked
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

func checkSignaledReads(t *testing.T, f *Files, ino format.Ino) {
	const reads = 101 // the first one is served, and shuts the inode
	ended := make(chan bool, reads)
	for i := range uint64(reads) {
		go func() {
			began, isKilled := time.Now(), i%2 == 1
			wasDeferred, err := signaledRead(f, &Read{Unique: 1 + i, Ino: ino, Pages: true}, isKilled)
			if took := time.Since(began); isKilled && (err != syscall.EINTR || took != time.Second) ||
				!isKilled && err != nil {
				t.Errorf("read %d (killed: %t, deferred: %t): %v after %v", i, isKilled, wasDeferred, err, took)
			}
			ended <- wasDeferred
		}()
		synctest.Wait()
	}
	counts := map[bool]int{}
	for range reads {
		counts[<-ended]++
	}
	if counts[true] != 36 {
		t.Errorf("%d reads were deferred, want 36", counts[true])
	}
}
