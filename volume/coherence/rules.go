// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// Kernel is the kernel's caches as [Rules] sees them. Its methods must not call the volume. A
// [Cache] has those that need rules of their own. On a real mount, the type kernel of package
// kernelcache embeds a Cache and adds the rest, and package volume passes it to [Rules.Init].
type Kernel interface {
	// InvalidateInode drops the attributes of ino. With pages it also drops its pages, and waits
	// for the requests that have locked them. It reports whether the kernel knows the inode.
	InvalidateInode(ino format.Ino, pages bool) (known bool)
	// InvalidateRange is InvalidateInode for the pages of the bytes [from, to).
	InvalidateRange(ino format.Ino, from, to int64)
	// InvalidateGroupNames says that no lock covers the names in the group of ino any more.
	InvalidateGroupNames(ino format.Ino)
	// Changed keeps replies that are under way from hiding a change. It waits for no request.
	Changed(c Change)
	// SyncPages waits until dropped pages of the inodes, which have writable handles, are written.
	SyncPages(inos []format.Ino)
	// BeginRevocation has requests for pages and sizes served without delay until end is called.
	BeginRevocation() (end func())
	// Prune makes the kernel forget those of the inodes that no application uses.
	Prune(inos []format.Ino)
	// Prunes reports whether Prune works. Then the inodes that the kernel refers to are in use.
	Prunes() bool
	// Correct gives the kernel the mode and the owner of an inode, and lowers its size if that is
	// too great. The caller holds the cluster lock.
	Correct(c Correction) Corrected
	// FinishAppends is [Cache.FinishAppends].
	FinishAppends(first format.Ino, over <-chan struct{}) (wait func())
	// LoseLock is the last step for each inode in use, before other mounts may change it. The
	// kernel's size of a file is at least least.
	LoseLock(ino format.Ino, least uint64)
	// DoubtEnd says that the kernel may have a wrong size of a file, which is at least least.
	DoubtEnd(ino format.Ino, least uint64)

	// GrowPending tells the kernel that an inode has at least that size. It may wait for requests.
	GrowPending(p *PendingSize)
	// GrowUnlocked does so for a mount without the write lock. It does not wait for requests.
	GrowUnlocked(ino format.Ino, size uint64)
	// Cover is GrowUnlocked for a request of a thread, if the kernel's size is less than end. It
	// returns a size that the kernel has at least.
	Cover(ino format.Ino, thread int32, end uint64) (least uint64)
}

// Parts are the rules for the caches of one FUSE connection. kernelcache.Cache makes them, and the
// volume, the mount and package fusefs share them.
type Parts struct {
	Kernel Kernel
	Inodes *Cache
	Names  *NameRules
}

// Locks is the methods of [lock.Client] that the rules use.
type Locks interface {
	Acquire(ctx context.Context, r lock.Range, mode format.LockMode) (*lock.Lock, error)
	AcquirePage(ctx context.Context, ino format.Ino, mode format.LockMode) (*lock.Lock, error)
	Again(lk *lock.Lock, mode format.LockMode)
	Release(lk *lock.Lock, mode format.LockMode, transSeq uint64)
	CloseAdmission(lk *lock.Lock) (late []format.Ino)
}

// Inode is what the rules need to know of an inode.
type Inode struct {
	Size    uint64 // bytes
	Regular bool
	Access  Access
	Stamp   Stamp
}

// Volume is the file system whose inodes the kernel caches.
type Volume interface {
	// CachedInode returns an inode if that needs no I/O.
	CachedInode(lk *lock.Lock, ino format.Ino) (Inode, bool)
	// Mode returns the mode in which the mount has a lock now.
	Mode(lk *lock.Lock) format.LockMode
	// ReturnBlocks follows a drop of pages by a revocation of W. It frees the blocks that these
	// files have got for pages to which no program has stored.
	ReturnBlocks(inos []format.Ino)
	// WakePages ends the waits that [Operation].WaitForPages has begun.
	WakePages(ino format.Ino)
	// CountRevoked counts inodes that a revocation invalidates.
	CountRevoked(n int)
	// IsAlone reports whether the volume is known to have no other mount.
	IsAlone() bool
}

// Options are the surroundings of [Rules].
type Options struct {
	Kernel Kernel // nil: nothing is cached
	Locks  Locks
	Volume Volume
	Tasks  Tasks
	Log    *slog.Logger

	// Announce has [Rules.Grown] called on the other mounts, and combines their results. With
	// again, it may leave out those that returned nothing for this group last time. nil: they are
	// not told.
	// After the limit it fails with [context.DeadlineExceeded].
	Announce func(ino format.Ino, size uint64, again bool, limit time.Duration) (GroupBits, error)
}

// Rules decides what the kernel of one mount may cache under the cluster locks, and what it has to
// drop or to be told. Its methods may be called by many goroutines at once.
type Rules struct {
	Refs Refs

	kernel Kernel
	locks  Locks
	volume Volume
	tasks  Tasks
	log    *slog.Logger

	lateRequests uint8 // see maxLateRequests; small worlds of the search need a smaller number

	keepsNoPages atomic.Bool // see DropKeptPages

	writers     writers
	pages       pageGate
	revocations revocations
	late, stuck lateReplies
	growth      growth
	announcer   announcer
	resizes     recentInodes[resize]
	closed      atomic.Bool
	telling     sync.WaitGroup // tasks of tellSize
}

// Init must precede all other methods.
func (r *Rules) Init(o Options) {
	r.kernel, r.locks, r.volume, r.tasks, r.log = o.Kernel, o.Locks, o.Volume, o.Tasks, o.Log
	r.lateRequests = maxLateRequests
	if o.Kernel != nil {
		r.announcer.send = o.Announce
	}
}

// Close cancels later drops, and waits until the kernel has the sizes that are being sent to it.
func (r *Rules) Close() {
	r.closed.Store(true)
	r.telling.Wait()
}

// HasKernel reports whether a kernel caches the volume.
func (r *Rules) HasKernel() bool { return r.kernel != nil }

// DropAttributes makes the kernel ask for the attributes of ino again, after a change that it does
// not know of. For a directory, that includes its listing.
func (r *Rules) DropAttributes(ino format.Ino) {
	if r.kernel != nil {
		r.kernel.InvalidateInode(ino, false)
	}
}

// Changed follows a [Change], and precedes its reply.
func (r *Rules) Changed(c Change) {
	if r.kernel == nil {
		return
	}
	if c.Old != c.New { // an ACL has set the mode, and the reply does not have it
		r.Refs.doubt(c.Ino)
	}
	r.kernel.Changed(c)
}

// DropNames says that the names in dir may change without a request of the kernel.
func (r *Rules) DropNames(dir format.Ino) {
	if r.kernel != nil {
		r.kernel.InvalidateGroupNames(dir)
	}
}

// DropPages makes the kernel drop the pages of ino, after a write that it does not know of.
func (r *Rules) DropPages(ino format.Ino) {
	if r.kernel != nil {
		r.dropPages(ino)
	}
}

// Request says how a call takes part in the kernel's caches.
type Request struct {
	Thread    int32 // the thread that has caused the request
	Pages     bool  // a read fills the page cache, or a write is the writeback of a mapping
	Readahead bool  // a read of pages fails with EAGAIN where it would have to wait
	Buffered  bool  // the data of a write is also in the kernel's pages
	Stat      bool  // an application gets the size in the reply, and may map as much
	SizeReply bool  // a read goes by the size in the reply
}

// Operation is the volume's side of a [Call].
type Operation interface {
	// Inode reads an inode under the lock of its group.
	Inode(lk *lock.Lock, ino format.Ino) (Inode, error)
	// WaitForPages returns the error that makes a read of pages release its locks, wait for
	// [Volume].WakePages and begin again. crowded says that many reads wait like that.
	WaitForPages(ino format.Ino, crowded bool) error
}

// Call is what the rules know of one call of the volume. It can be used again after
// [Call.Unlocking].
type Call struct {
	Request
	Rules     *Rules
	Context   context.Context // ends the waits of the call
	Operation Operation

	mode      format.LockMode // of the last lock that [Call.Acquire] has returned, while it is in use
	mustLower bool            // see [Call.ConfirmSize]
	shut      *revocation     // the call uses the lock of an inode that this revocation has shut
	grown     format.Ino      // a file that has got a page of which other mounts do not know yet, or 0
	grownSize uint64
	cut       format.Ino // a file that the call has made shorter, or 0
	cutSize   uint64
}
