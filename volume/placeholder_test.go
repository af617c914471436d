// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/volume"
)

// serverThread returns a thread of a file server.
func serverThread() *volume.Caller {
	return &volume.Caller{Repeats: func(*volume.Caller) bool { return true }}
}

// offlineFile is a released file on a mount in fake time.
type offlineFile struct {
	t   *testing.T
	v   *volume.Volume
	tun *volume.Tunables
	volume.Attr
	data []byte
}

func withOfflineFile(t *testing.T, blocks int, test func(t *testing.T, f *offlineFile)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m := w.mount(mountOptions{})
		f := &offlineFile{t: t, v: m.v(), tun: m.tun, data: pattern(blocks*blockSize, 1)}
		f.Attr = m.create(t, "f", f.data)
		ok(t, f.v.Release(root, f.Ino, 0, uint64(len(f.data)), f.DataVersion))
		test(t, f)
		m.close()
		w.check()
	})
}

func (f *offlineFile) read(block int) error {
	got := make([]byte, blockSize)
	_, err := f.v.Read(serverThread(), f.Ino, int64(block)*blockSize, got)
	if err == nil && !bytes.Equal(got, f.data[block*blockSize:][:blockSize]) {
		f.t.Errorf("block %d is wrong", block)
	}
	return err
}

func (f *offlineFile) stage() {
	must[int](f.t)(f.v.Stage(root, f.Ino, f.DataVersion, 0, len(f.data), from(f.data)))
}

func (f *offlineFile) wantListed(n int) {
	f.t.Helper()
	if got := f.v.DataWaiting(0, 0, 2*n+1); len(got) != n {
		f.t.Errorf("%d places are listed, want %d", len(got), n)
	}
}

func TestServerThreadsDoNotWaitForRecalls(t *testing.T) {
	const readers = 1000
	withOfflineFile(t, readers, func(t *testing.T, f *offlineFile) {
		var threads sync.WaitGroup
		var waiting atomic.Int32
		for block := range readers {
			waiting.Add(1)
			threads.Go(func() {
				defer waiting.Add(-1)
				wantErr(t, "the first try", f.read(block), syscall.EAGAIN)
			})
		}
		synctest.Wait()
		if n := waiting.Load(); n != 2 {
			t.Errorf("%d threads wait, want 2", n)
		}
		threads.Wait()
		f.wantListed(readers)
		start := time.Now()
		wantErr(t, "the second try", f.read(0), syscall.EAGAIN)
		if took := time.Since(start); took > 0 {
			t.Errorf("the second try has waited for %v", took)
		}
		f.stage()
		f.wantListed(0)
		ok(t, f.read(0))
	})
}

func TestServerThreadGetsQuickRecall(t *testing.T) {
	withOfflineFile(t, 1, func(t *testing.T, f *offlineFile) {
		var agent sync.WaitGroup
		agent.Go(func() {
			time.Sleep(100 * time.Millisecond)
			f.stage()
		})
		ok(t, f.read(0))
		agent.Wait()
	})
}

func TestPlaceholderLastsWhileClientTries(t *testing.T) {
	withOfflineFile(t, 1, func(t *testing.T, f *offlineFile) {
		for range 8 {
			_, _, err := f.v.Write(serverThread(), f.Ino, 0, []byte("x"), 0)
			wantErr(t, "a write", err, syscall.EAGAIN)
			time.Sleep(15 * time.Second)
			f.wantListed(1)
		}
		if longest, _ := f.v.LongestWaits(); longest < 2*time.Minute {
			t.Errorf("the wait has lasted %v", longest)
		}
		time.Sleep(time.Minute)
		f.wantListed(0)
	})
}

func TestFailedRecallReachesNextTry(t *testing.T) {
	for failure, want := range map[syscall.Errno]error{syscall.EDQUOT: syscall.EDQUOT, syscall.ENODATA: syscall.EIO} {
		withOfflineFile(t, 1, func(t *testing.T, f *offlineFile) {
			wantErr(t, "the first try", f.read(0), syscall.EAGAIN)
			must[int](t)(f.v.FailWaiting(root, f.Ino, 0, 1, 1, failure))
			time.Sleep(15 * time.Second)
			wantErr(t, "the next try", f.read(0), want)
			f.wantListed(0)
			wantErr(t, "a new read", f.read(0), syscall.EAGAIN)
			f.wantListed(1)
		})
	}
}

func TestPlaceholdersAreBounded(t *testing.T) {
	const limit = 8192
	withOfflineFile(t, 1, func(t *testing.T, f *offlineFile) {
		a := must[volume.Attr](t)(f.v.Create(root, rootIno, "large", 0o644))
		ok(t, f.v.SetAttrX(root, a.Ino, &format.IocAttrX{
			Mask: format.IocAttrSize | format.IocAttrDataVersion, Size: 2 * limit * blockSize, DataVersion: 1, Flags: 1,
		}))
		var threads sync.WaitGroup
		for block := range int64(limit + 100) {
			threads.Go(func() {
				_, err := f.v.Read(serverThread(), a.Ino, block*blockSize, make([]byte, 1))
				wantErr(t, "a read", err, syscall.EAGAIN)
			})
		}
		threads.Wait()
		f.wantListed(limit)
	})
}

func TestServerThreadsDoNotWaitForSpace(t *testing.T) {
	withFullVolume(t, func(t *testing.T, f *fullVolume) {
		v := f.a.v()
		write := func() error {
			_, _, err := v.Write(serverThread(), f.file, 0, pattern(blockSize, 1), 0)
			return err
		}
		for _, want := range []error{syscall.EAGAIN, syscall.EAGAIN, syscall.ENOSPC} {
			wantErr(t, "a write", write(), want)
			f.wantWaiters(1)
			time.Sleep(spaceWait * 6 / 10)
		}
		ballast := must[volume.Attr](t)(v.GetVersion(root, f.ballast))
		ok(t, v.Release(root, f.ballast, 0, ballast.Size, ballast.DataVersion))
		f.wantWaiters(0)
		ok(t, write())
	})
}
