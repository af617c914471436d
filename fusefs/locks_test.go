// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"os"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// The user of a lock is remembered only for the same thread and the same open file.
func TestLockUser(t *testing.T) {
	f := new(FS)
	for i, step := range []struct{ file, thread, uid, want int }{
		{1, os.Getpid(), 5, 5}, {1, os.Getpid(), 6, 5}, {1, 0, 7, 7}, {1 + len(f.lockers), 0, 8, 8},
	} {
		in := fuse.LkIn{Fh: uint64(step.file) << 32}
		in.Pid = uint32(step.thread)
		in.Uid = uint32(step.uid)
		if got := f.lockUser(&in); got != uint32(step.want) {
			t.Errorf("step %d counts for user %d, want %d", i, got, step.want)
		}
	}
}
