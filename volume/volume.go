// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/stats"
	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/messages"
	"scoutfs/format"
	"scoutfs/host/jobs"
	"scoutfs/txn"
	"scoutfs/volume/coherence"
)

// Volume is one mount's view of the file system. All methods may be called by
// many goroutines at once, Close last.
type Volume struct {
	jobs atomic.Pointer[jobs.Table] // see WatchJobs

	engine  *txn.Engine
	locks   *lock.Client
	service Service
	trim    func(context.Context, messages.TrimRange) (uint64, error) // may be nil
	publish func(context.Context, bool) error                         // may be nil
	cache   *block.Cache
	weak    *txn.Weak
	data    block.Device
	vers    uint64
	rid     format.Rid
	tun     *Tunables
	acls    bool
	clients func() (int, bool)
	names   *coherence.NameRules
	naming  sync.Mutex // held while the kernel's names are read in the background
	now     func() time.Time
	log     *slog.Logger
	rare    *stats.RateLog

	writeback               *block.Writeback // is data, or nil
	fileMisses, blockMisses misses

	readOnly   bool
	deleteWait time.Duration // how long Close waits for deletions

	// stripes are the mutexes of the inodes. Within a mount, only they order the changes of an
	// inode and the reads of several of its items.
	stripes [1 << stripeBits]syncs.RWMutex
	// edits are taken last, by tasks that change an inode with its stripe locked for reading
	edits   [64]syncs.Mutex
	quota   atomic.Pointer[quotaSet]
	opens   atomic.Uint32 // see Opened
	ledger  ledger
	inos    [2]inoPool // directories, others
	lanes   lanes
	waits   waiters
	bad     badChunks
	space   spaceWaits
	loans   loans
	atimes  atimes
	orphans orphanWork
	m       liveCounters

	rules coherence.Rules // decides what the kernel may cache, and when it has to drop that
	refs  *coherence.Refs // points to rules.Refs, the kernel's references to inodes

	attached     attachments
	versions     versions
	placeholders placeholders
	blockSums    blockSumCache
	busy         busyFiles
	archive      archivePresence
	doubt        doubt

	work syncs.Gate // pauses deleteLoop, atimeLoop and quietLoop

	stop    context.CancelFunc // ends background work
	stopped <-chan struct{}    // closed by stop
	bg      sync.WaitGroup
}

// Open makes a Volume of what a mount has opened and begins its background
// work. It reads inode 1, so it waits until the server answers or ctx is done.
func Open(ctx context.Context, o Options) (*Volume, error) {
	if o.Engine == nil || o.Locks == nil || o.Service == nil || o.Cache == nil || o.Data == nil {
		return nil, errors.New("volume: open: an option is missing")
	}
	v := &Volume{
		engine: o.Engine, locks: o.Locks, service: o.Service, cache: o.Cache, weak: txn.NewWeak(o.Cache), data: o.Data,
		trim: o.Trim, publish: o.Publish,
		vers: uint64(o.Super.FmtVers), rid: o.Rid, tun: o.Tunables, acls: !o.NoACL,
		clients: o.ServerClients, now: o.Now, log: o.Log, deleteWait: cmp.Or(o.DeleteWait, 3*time.Second),
	}
	v.writeback, _ = o.Data.(*block.Writeback)
	if v.tun == nil {
		v.tun = new(Tunables)
	}
	if v.now == nil {
		v.now = time.Now
	}
	v.log = cmp.Or(v.log, slog.Default())
	v.readOnly, v.rare = o.ReadOnly, stats.NewRateLog(v.log)
	v.ExpectHealing()
	bg, stop := context.WithCancel(context.Background())
	v.stop, v.stopped = stop, bg.Done()
	v.attached.isMounted = o.IsMounted
	if o.IsMounted == nil {
		v.attached.isMounted = func(rid format.Rid) (bool, error) { return IsListed(o.Cache, rid) }
	}
	v.doubt.lastCrash = o.LastForeignCrash
	v.doubt.refresh(v.log)
	v.initRules(bg, &o)
	v.orphans.init()
	v.atimes.many = make(chan struct{}, 1)
	v.timestamp() // sets atimes.now
	if o.Inherit != nil {
		v.restore(o.Inherit) // the root's lock may wait for a revocation, which needs the volume
	} else if err := v.readRoot(ctx); err != nil {
		stop()
		return nil, fmt.Errorf("volume: open: read the root directory: %w", err)
	}
	if o.Inherit != nil {
		v.adoptMappable()
	}
	v.bg.Go(func() { v.deleteLoop(bg) })
	v.bg.Go(func() { v.atimeLoop(bg) })
	v.bg.Go(func() { v.quietLoop(bg, o.Inherit != nil) })
	if !o.NoOrphanScan && !o.ReadOnly {
		v.bg.Go(func() { v.scanLoop(bg) })
	}
	return v, nil
}

// readRoot loads inode 1. See doc/reference/protocol.md#mount-and-unmount.
func (v *Volume) readRoot(ctx context.Context) error {
	_, err := v.Getattr(&Caller{Cancel: ctx.Done()}, format.RootIno)
	if err == nil {
		v.findArchive(ctx)
	}
	return err
}

// Close stores times of last access, treats all inodes as forgotten, deletes those without a link,
// and ends background work. It leaves deletions that take longer than [Options].DeleteWait to the
// orphan scan of any mount, and also those that take longer than ctx, which is an error. The caller
// must then close the engine, which commits.
func (v *Volume) Close(ctx context.Context) error {
	v.waits.close(syscall.ESHUTDOWN)
	gone := v.refs.DropAll() // first, or a revocation would wait for a kernel that has left
	select {
	case <-v.stopped: // aborted
	default:
		v.StoreAtimes(ctx)
		v.closeOpenRuns(ctx, true)
	}
	for _, ino := range gone {
		v.orphans.push(ino)
	}
	limited, cancel := context.WithTimeout(ctx, v.deleteWait)
	defer cancel()
	err := v.orphans.drain(limited, v.stopped)
	if err != nil && ctx.Err() == nil {
		v.log.Info("volume: leaving the rest of the deletions to the orphan scan of the next mount")
		err = nil
	}
	v.stop()
	v.bg.Wait()
	v.naming.Lock()
	defer v.naming.Unlock()
	v.rules.Close()
	return err
}

// Abort is for a forced unmount, beside aborting the engine: calls that wait
// for offline data or space fail with ENOLINK, and background work ends. It does not
// wait. Close must still be called.
func (v *Volume) Abort() {
	v.waits.close(syscall.ENOLINK)
	v.stop()
}

// Revoke is what [lock.Client] calls when the server takes a lock away or
// reduces it: it makes the kernel and the item cache forget what the lock
// covered, after committing what was changed under it. Pages go first, and
// writes that this brings are served under the old mode: see doc/design/locking.md#cluster-locks.
// It implements [lock.Revoker].
func (v *Volume) Revoke(lk *lock.Lock, old, new format.LockMode, lastDirty uint64) error {
	defer v.engine.Hurry()()
	isInodes := lk.Start.Zone == format.ZoneFS
	if isInodes {
		v.rules.Revoke(lk, old, new)
	}
	if isInodes && old == format.LockWrite {
		// Other mounts can now show the data versions to programs, so this mount forgets which ones
		// were unseen. It does so after the commit below.
		defer v.versions.dropGroup(group(format.Ino(lk.Start.First)))
	}
	if isInodes && new == format.LockNull {
		grp := group(format.Ino(lk.Start.First))
		// The other mount may stage a file without telling this one. So the waiters for offline
		// data look again, which makes them ask for the lock.
		defer v.waits.wakeGroup(grp)
		defer v.dropAhead(grp)
		v.orphans.forgetMap(grp)
		v.lanes.abandon(grp)
		if grp == group(format.RootIno) {
			defer v.archive.isLacking.Store(false)
		}
	}
	if lk.Start.Zone == format.ZoneQuota && new != format.LockRead {
		v.DropQuota()
	}
	// The pages that were written back above may have dirtied a later transaction than lastDirty.
	return v.engine.Revoke(lk, old, new, max(lastDirty, lk.LastDirty()))
}

// timestamp is the current time for inodes.
func (v *Volume) timestamp() format.Timespec {
	t := format.TimespecOf(v.now())
	if sec := int64(t.Sec); v.atimes.now.Load() != sec {
		v.atimes.now.Store(sec)
	}
	return t
}

// corrupt makes the error of items that contradict the format.
func corrupt(f string, args ...any) error {
	return &format.CorruptError{Device: "items", Reason: fmt.Sprintf(f, args...)}
}
