// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/volume"
)

const changeWait = 20 * time.Second

// changes returns each kind of call that needs all data of the file.
func (f *offlineFile) changes(c *volume.Caller) map[string]func() error {
	return map[string]func() error{
		"write": func() error {
			_, _, err := f.v.Write(c, f.Ino, 0, []byte("x"), 0)
			return err
		},
		"truncate": func() error {
			_, err := f.v.Setattr(c, f.Ino, &volume.SetAttr{Valid: volume.SetSize, Size: 1})
			return err
		},
		"punch": func() error { return f.v.Fallocate(c, f.Ino, 3, 0, 1) },
	}
}

// wantTimeout demands that a call fails after so much fake time.
func (f *offlineFile) wantTimeout(what string, call func() error, want time.Duration) {
	f.t.Helper()
	start := time.Now()
	wantErr(f.t, what, call(), syscall.ETIMEDOUT)
	if took := time.Since(start); took != want {
		f.t.Errorf("%s has waited for %v, want %v", what, took, want)
	}
}

func TestChangeGivesUpAndStaysListed(t *testing.T) {
	withOfflineFile(t, 2, func(t *testing.T, f *offlineFile) {
		f.tun.Export.Store(true)
		for name, change := range f.changes(root) {
			f.wantTimeout(name, change, changeWait)
			time.Sleep(time.Minute - time.Second)
			f.wantListed(1)
			time.Sleep(2 * time.Second)
			f.wantListed(0)
		}
		f.stage()
		ok(t, f.read(0))
	})
}

// Linux passes the writers of a file to the mount one after the other.
func TestQueuedChangesShareTheirLimit(t *testing.T) {
	withOfflineFile(t, 2, func(t *testing.T, f *offlineFile) {
		f.tun.Export.Store(true)
		signal := make(chan struct{})
		time.AfterFunc(changeWait/4, func() { close(signal) })
		wantErr(t, "the first write", f.changes(&volume.Caller{Cancel: signal})["write"](), syscall.EINTR)
		f.wantTimeout("the second write", f.changes(root)["write"], changeWait*3/4)
		for name, change := range f.changes(root) {
			f.wantTimeout(name, change, 0)
		}
		time.Sleep(10 * time.Second)
		f.wantTimeout("a later write", f.changes(root)["write"], changeWait)
		f.stage()
		ok(t, f.changes(root)["write"]())
	})
}

func TestSlowRecallDoesNotProlongChange(t *testing.T) {
	const blocks = 8
	withOfflineFile(t, blocks, func(t *testing.T, f *offlineFile) {
		f.tun.Export.Store(true)
		var agent sync.WaitGroup
		agent.Go(func() {
			for off := 0; off < len(f.data); off += blockSize {
				time.Sleep(7 * time.Second)
				block := from(f.data[off:][:blockSize])
				must[int](t)(f.v.Stage(root, f.Ino, f.DataVersion, uint64(off), blockSize, block))
			}
		})
		f.wantTimeout("a write", f.changes(root)["write"], changeWait)
		agent.Wait()
	})
}

func TestOnlyChangesOfExportsGiveUp(t *testing.T) {
	for _, isExport := range []bool{false, true} {
		withOfflineFile(t, 1, func(t *testing.T, f *offlineFile) {
			f.tun.Export.Store(isExport)
			var calls sync.WaitGroup
			for _, k := range []*volume.KernelRequest{nil, {Pages: true}} {
				calls.Go(func() {
					_, err := f.v.Read(&volume.Caller{Kernel: k}, f.Ino, 0, make([]byte, 1))
					wantErr(t, "a read", err, nil)
				})
			}
			if !isExport {
				calls.Go(func() { wantErr(t, "a write", f.changes(root)["write"](), nil) })
			}
			time.Sleep(3 * changeWait)
			f.stage()
			calls.Wait()
		})
	}
}

func TestGroupCannotRecall(t *testing.T) {
	const scanners = 77
	withOfflineFile(t, 2, func(t *testing.T, f *offlineFile) {
		f.tun.NoRecallGID.Store(scanners)
		memberOf := func(group uint32) *volume.Caller {
			return &volume.Caller{HasGroup: func(_ int32, gid uint32) bool { return gid == group }}
		}
		read := func(c *volume.Caller, block int64) error {
			_, err := f.v.Read(c, f.Ino, block*blockSize, make([]byte, 1))
			return err
		}
		must[int](t)(f.v.Stage(root, f.Ino, f.DataVersion, 0, blockSize, from(f.data[:blockSize])))
		ok(t, read(memberOf(scanners), 0))
		wantErr(t, "a read", read(memberOf(scanners), 1), syscall.EACCES)
		for name, change := range f.changes(memberOf(scanners)) {
			if name != "truncate" { // it keeps only data that is online
				wantErr(t, name, change(), syscall.EACCES)
			}
		}
		f.wantListed(0)

		var other sync.WaitGroup
		other.Go(func() { wantErr(t, "the read of another user", read(memberOf(scanners+1), 1), nil) })
		time.Sleep(time.Second)
		f.wantListed(1)
		must[int](t)(f.v.Stage(root, f.Ino, f.DataVersion, blockSize, blockSize, from(f.data[blockSize:])))
		other.Wait()
	})
}
