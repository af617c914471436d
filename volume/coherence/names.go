// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"log/slog"
	"sync"
	"time"

	"scoutfs/format"
)

// A revocation cannot take a name from the kernel. To expire one name needs the kernel's lock of
// the directory, which a thread may hold while it waits for the cluster lock. To drop all names
// unmounts what is mounted on them. So the kernel keeps names only while the volume has one mount.
// See doc/design/locking.md#names.

// Name is an entry of a directory.
type Name struct {
	Dir  format.Ino
	Name string
}

// NameConn is the kernel's cache of names.
type NameConn interface {
	// KeepsNames reports whether the kernel may get names without a time limit.
	KeepsNames() bool
	// DropUnusedNames drops the names that no thread, file or mount holds, and those that are
	// missing.
	DropUnusedNames() error
	// ExpireName makes the kernel ask before it uses a name again. It blocks while a thread has the
	// lock of the directory.
	ExpireName(Name) error
	// DropName removes a name, and unmounts all that is below it. It blocks as ExpireName does.
	DropName(Name) error
	// InvalInode is that of [Conn].
	InvalInode(ino format.Ino, off, n int64) (known bool)
	// ParentOf returns the parent in which the kernel has a directory, or 0 if that is unknown. It
	// needs none of the kernel's locks.
	ParentOf(dir format.Ino) format.Ino
	// LookUp makes the kernel look a name up, as a program would. It blocks as ExpireName does.
	LookUp(Name) error
	// MoveName gives a directory its present name in the kernel, and changes nothing in the volume.
	// Unlike a lookup, it waits for the kernel's locks.
	MoveName(dir format.Ino, to Name) error
}

// NameVolume is the file system whose names the kernel caches.
type NameVolume interface {
	// EachName calls fn for each name of the inodes that the kernel refers to. It fails with
	// EINTR when the mount ends.
	EachName(fn func(Name)) error
	// IsUsed reports whether the kernel refers to an inode, and References how often. They do not
	// block.
	IsUsed(ino format.Ino) bool
	References(ino format.Ino) uint64
	// LeadsTo reports whether a name is that of ino, and IsRemoved whether ino has none. Both take
	// a cluster lock, and return false after an error or at the deadline.
	LeadsTo(name Name, ino format.Ino, deadline time.Time) bool
	IsRemoved(ino format.Ino, deadline time.Time) bool
	// PathOf returns the names that lead from the root to a directory. It takes cluster locks, and
	// returns nil if there is no path, after an error, or at the deadline.
	PathOf(dir format.Ino, deadline time.Time) []Name
}

// NameRules decides how long the kernel may keep each name.
type NameRules struct {
	conn   NameConn
	tasks  Tasks
	log    *slog.Logger
	volume NameVolume

	mu      sync.Mutex  // guards the rest
	isAlone func() bool // nil until [NameRules.Serve]
	state   NameState
	keeping bool      // replies have no time limit
	last    time.Time // the time of the last reply without a limit
	shares  uint64    // how often that has stopped
	expiry  *expiry   // nil unless one is under way
	leases  leases
	places  places
}

// NameState is what a new daemon needs of [NameRules].
type NameState struct {
	Kept     bool // the kernel may have names without a time limit
	Unlocked bool // the mount has given back a lock that covered some of them
}

// Init connects the names to a kernel. Without one, all their timeouts are 0.
func (n *NameRules) Init(conn NameConn, tasks Tasks, log *slog.Logger) {
	n.conn = conn
	n.tasks = tasks
	n.log = log
	n.leases.init()
	n.places.init()
}

// SetVolume must precede [NameRules.Serve].
func (n *NameRules) SetVolume(v NameVolume) { n.volume = v }

// Serve lets the kernel keep names while isAlone returns true. When that stops, the caller has to
// call [NameRules.Share] before another mount gets a lock.
func (n *NameRules) Serve(isAlone func() bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conn != nil {
		n.isAlone = isAlone
	}
}

// Naming is a request that finds or makes names in a directory.
type Naming struct {
	keeping bool
	shares  uint64
	dir     format.Ino
	losses  uint64 // the locks that the mount had lost before the request
	began   time.Time
}

// Begin must be called before such a request takes its lock.
func (n *NameRules) Begin(dir format.Ino) Naming {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.startKeepingLocked()
	return Naming{keeping: n.keeping, shares: n.shares, dir: dir, losses: n.leases.losses, began: time.Now()}
}

func (n *NameRules) startKeepingLocked() {
	if !n.keeping && n.expiry == nil && n.isAlone != nil && n.isAlone() && n.conn.KeepsNames() {
		n.keeping = true
		n.state.Kept = true
	}
}

// Found returns the timeout of the name of a file.
func (n *NameRules) Found(q Naming) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !q.keeping || q.shares != n.shares {
		return 0
	}
	n.last = time.Now()
	return forever
}

// Missing returns the timeout of a name that does not exist.
func (n *NameRules) Missing(q Naming) time.Duration { return min(n.Found(q), missingTime) }

// Made follows the creation of a name of which the kernel does not know. The caller holds no lock.
func (n *NameRules) Made(name Name) {
	n.mu.Lock()
	kept := n.state.Kept
	n.mu.Unlock()
	if kept {
		n.warn(n.conn.ExpireName(name))
	}
}

// LoseLock is called before the mount gives back the lock of the group of ino, and before it
// invalidates the attributes there.
func (n *NameRules) LoseLock(ino format.Ino) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state.Unlocked = n.state.Kept
	n.leases.losses++
	n.leases.lastLoss[groupStripeOf(ino)] = n.leases.losses
	n.places.suspectGroup(group(ino))
}

// State returns the state of a mount that serves no request.
func (n *NameRules) State() NameState {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state
}

// Restore continues from a state, before [NameRules.Serve].
func (n *NameRules) Restore(s NameState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state = s
}

func (n *NameRules) unlocked(fn func()) {
	n.mu.Unlock()
	defer n.mu.Lock()
	fn()
}

func (n *NameRules) warn(err error) {
	if err != nil {
		n.log.Warn("the kernel may keep names that have changed: if programs see old names, unmount and mount again",
			"err", err)
	}
}
