// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/volume"
)

func TestReadFailsWhenNothingWillRecall(t *testing.T) {
	withOfflineFile(t, 2, func(t *testing.T, f *offlineFile) {
		var isUnserved atomic.Bool
		read := func(c *volume.Caller, block int64) error {
			c.Unserved = func(*volume.Caller, format.Ino) bool { return isUnserved.Load() }
			_, err := f.v.Read(c, f.Ino, block*blockSize, make([]byte, blockSize))
			return err
		}
		var reader sync.WaitGroup
		reader.Go(func() { wantErr(t, "the read that waits", read(&volume.Caller{}, 0), syscall.ENODATA) })
		wantErr(t, "the first try of a server", read(serverThread(), 1), syscall.EAGAIN)
		f.v.WakeWaiters()
		wantErr(t, "the second try of a server", read(serverThread(), 1), syscall.EAGAIN)
		synctest.Wait()
		f.wantListed(2)

		isUnserved.Store(true)
		f.v.WakeWaiters()
		reader.Wait()
		wantErr(t, "a new read", read(&volume.Caller{}, 0), syscall.ENODATA)
		wantErr(t, "the third try of a server", read(serverThread(), 1), syscall.EIO)
		f.wantListed(0)

		f.stage()
		ok(t, read(&volume.Caller{}, 0))
	})
}
