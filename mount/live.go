// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/volume"
)

// liveOptions are the options that can be changed while the volume is mounted.
// All its methods may be called at any time.
type liveOptions struct {
	mu       sync.Mutex // held while an option changes, so that no change undoes another
	o        atomic.Pointer[mountstate.MountOptions]
	tunables volume.Tunables

	compactDelayMS atomic.Uint64 // a file of its own, no mount option
}

// store replaces all options. The caller holds mu, or no other goroutine knows the options yet.
func (l *liveOptions) store(o mountstate.MountOptions) {
	l.o.Store(&o)
	for i := range optionTable {
		if apply := optionTable[i].apply; apply != nil {
			apply(&l.tunables, &o)
		}
	}
}

func (l *liveOptions) snapshot() *mountstate.MountOptions { return l.o.Load() }

// set parses a write to an option's file. It fails with EINVAL if the text is not a number in
// range.
func (l *liveOptions) set(opt *option, text string) error {
	n := opt.kind.(number)
	v, ok := fileNumber(text)
	if !ok || !n.contains(v) {
		return syscall.EINVAL
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o := *l.snapshot()
	n.store(opt.field(&o), v)
	o.DataPreallocGiven = o.DataPreallocGiven || opt.preallocates
	l.store(o)
	return nil
}

func (l *liveOptions) heartbeatTimeout() time.Duration {
	return milliseconds(l.snapshot().QuorumHeartbeatMS)
}

// mergeWait is how long the server lets mounts wait for each other to start a log merge.
func (l *liveOptions) mergeWait() time.Duration { return milliseconds(l.snapshot().LogMergeWaitMS) }

// revokeTimeout is how long a mount whose devices hang may keep locks that other mounts wait for.
func (l *liveOptions) revokeTimeout() time.Duration { return milliseconds(l.snapshot().LockRevokeMS) }

func (l *liveOptions) idleLocks() int { return int(l.snapshot().LockIdleCount) }

// lockTurn is how long the mount keeps a busy lock that another mount wants.
func (l *liveOptions) lockTurn() time.Duration { return milliseconds(l.snapshot().LockTurnMS) }

// compactDelay is the time between requests for compaction of srch files.
func (l *liveOptions) compactDelay() time.Duration { return milliseconds(l.compactDelayMS.Load()) }
