// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"fmt"
	"sync/atomic"
	"syscall"
)

// trigger forces an event once, for tests. It is armed by a file of the debug tree.
type trigger struct{ armed atomic.Bool }

// fire reports whether the trigger is armed, and disarms it. It may be called on hot paths.
func (t *trigger) fire() bool { return t.armed.Load() && t.armed.Swap(false) }

// triggers are listed in doc/reference/interfaces.md#triggers. Those of the server fire only on the
// mount that runs it.
type triggers struct {
	blockRemoveStale, forceFinalizeOurs, forcePartial, reclaimSkipFinalize, forceLogRotate,
	compactLogsPad, srchMergeStop, statfsLockPurge, fillFreedList trigger
}

// needCommit reports whether a trigger is armed that fires in a commit.
func (t *triggers) needCommit() bool {
	return t.forceFinalizeOurs.armed.Load() || t.forceLogRotate.armed.Load() || t.fillFreedList.armed.Load()
}

// node is the directory with a file for each trigger.
func (t *triggers) node() *Node {
	return dir("trigger",
		t.blockRemoveStale.file("block_remove_stale"),
		t.forceFinalizeOurs.file("log_merge_force_finalize_ours"),
		t.forcePartial.file("log_merge_force_partial"),
		t.reclaimSkipFinalize.file("reclaim_skip_finalize"),
		t.compactLogsPad.file("srch_compact_logs_pad_safe"),
		t.forceLogRotate.file("srch_force_log_rotate"),
		t.srchMergeStop.file("srch_merge_stop_safe"),
		t.statfsLockPurge.file("statfs_lock_purge"),
		t.fillFreedList.file("alloc_fill_freed_list"),
	)
}

// file reads 1 while the trigger is armed; writing any number but 0 arms it.
func (t *trigger) file(name string) *Node {
	return file(name, func() string { return fmt.Sprintf("%d\n", boolNumber(t.armed.Load())) }).
		writable(func(b []byte) error {
			v, ok := fileNumber(string(b))
			if !ok {
				return syscall.EINVAL
			}
			t.armed.Store(v != 0)
			return nil
		})
}
