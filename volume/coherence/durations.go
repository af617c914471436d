// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync/atomic"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// Limit is a duration after which a rule stops waiting. It counts how often that happens.
type Limit struct {
	time.Duration
	name    string
	expired atomic.Uint64
}

// These are all time limits of the rules. Each comment says what happens when the limit expires.
var (
	// The request is answered although the kernel's size is too great, so a read can see zeros. A
	// READ that has waited for a write to return fails.
	correctWait = newLimit("correction", 3*time.Second)
	// OwnCallWait is for a call of the daemon on its own mount. The request goes on without it.
	OwnCallWait = newLimit("own_call", time.Second)
	// The cluster lock goes while a stat of the daemon is still to clear the last page. A READ of
	// bytes that are appended meanwhile waits as long again, and then fails.
	clearWait = newLimit("clear", 100*time.Millisecond)
	// The notification that waits for a page goes on in the background, and the reply overtakes it.
	pageWait = newLimit("page", time.Second)
	// A write to an overlong file is taken to wait for the pages of a READ, which is then answered.
	// The write raises the size afterwards, so the read can see zeros.
	appendPause = newLimit("append_pause", 100*time.Millisecond)
	// Other mounts get no sizes until the leader answers, so their mappings can give SIGBUS.
	announceWait = newLimit("announcement", format.SizeNewsWait+time.Second)

	// A page is taken to be locked for the write that wants it dropped, which then returns.
	lastPageWait = newLimit("last_page", 20*time.Millisecond)

	// The write lock goes although a call that appends may have more to write, so another mount can
	// append inside of its record. Only the time between its WRITEs counts. A new call that has
	// waited as long for the revocation goes on too.
	appendCallWait = newLimit("append_call", 10*time.Second)

	// A WRITE that is probably the first part of its append is stored without an earlier one.
	firstPartWait = newLimit("first_part", 5*time.Millisecond)
	// The same for a WRITE that is the first part only if a stat has just overtaken it.
	doubtfulPartWait = newLimit("doubtful_part", 100*time.Millisecond)
	// A later part of an asynchronous append is stored before an earlier one.
	laterPartWait = newLimit("later_part", 500*time.Millisecond)

	// A revocation of this age shuts an inode at its next request.
	openTime = newLimit("open_revocation", time.Second)
	// A revocation that waits for a thread to take its list begins to serve lookups.
	stuckTime = newLimit("stuck_reply", 20*time.Millisecond)
	// It lets the lock go, and the attributes in that list can show until the next attempt.
	lateTime = newLimit("late_reply", time.Second)

	// The drop of a listing, whose page a thread has locked, goes on in the background.
	listingWait = newLimit("listing", 100*time.Millisecond)

	// A request that waits for a changed name takes its lease for over. The timeout starts when the
	// thread takes its reply, and is rounded up by two ticks. A later thread can leave an old name.
	leaseLife = newLimit("name_lease", lateTime.Duration+leaseTime+20*time.Millisecond)
	// A call goes on with a moved directory still in its old parent, and can fail with ESTALE.
	// Each rename between directories restarts the call's wait, up to longestMoveWait in all.
	moveWait        = newLimit("moved_directory", syncs.Scaled(5*time.Second))
	longestMoveWait = 12 * moveWait.Duration
	// JoinLimits end the wait of a new mount for the names of a lone one, which can then show old
	// names. The new mount has no lock yet, so no thread can be waiting for it.
	JoinLimits = ShareLimits{newLimit("join_names", 30*time.Second), newLimit("join_directories", 10*time.Second)}
	// RunningLimits are the same after an upgrade or an election. Threads may be waiting for the
	// other mounts then, and a new leader fences a mount that takes too long.
	RunningLimits = ShareLimits{
		newLimit("running_names", syncs.Scaled(3*time.Second)), newLimit("running_directories", 100*time.Millisecond),
	}

	// The records of recent changes of sizes may go, if their room is needed. A thread that has not
	// returned from such a change by then can leave a reader zeros.
	recentTime = newLimit("recent_sizes", 2*correctWait.Duration)
)

// These are the pauses between two looks at what the kernel does not report. They decide nothing.
const (
	// lookupPause is for a LOOKUP whose name a rename is about to move, or that was refused.
	lookupPause = time.Millisecond

	kernelPoll = 50 * time.Microsecond // applies to the kernel's copy of an inode, and to writes
	firstPoll  = 20 * time.Microsecond // the first of pauses that grow
	lastPoll   = 16 * time.Millisecond // the last of them
	appendPoll = 5 * time.Millisecond  // for an append that a revocation waits for
	// PagePoll is for a notification or a reader that may be about to wait for a page.
	PagePoll = time.Millisecond
	// FirstReaderPoll and LastReaderPoll bound the growing pauses for a reader of offline data.
	FirstReaderPoll, LastReaderPoll = 200 * time.Millisecond, time.Minute
)

// These are the timeouts of names. The kernel sends a LOOKUP when one expires.
const (
	forever = 10 * 365 * 24 * time.Hour
	// missingTime is for names that do not exist on a lone mount. The daemon does not know these
	// names, so it cannot expire them singly.
	missingTime = 20 * time.Second
	// leaseTime is for the names of directories in a cluster.
	leaseTime = 50 * time.Millisecond
	// leasePause is how long a directory lends no names after a wait has reached leaseLife.
	leasePause = time.Minute
)

var limits []*Limit

func newLimit(name string, d time.Duration) *Limit {
	l := &Limit{Duration: d, name: name}
	limits = append(limits, l)
	return l
}

// Expire counts an expiry.
func (l *Limit) Expire() { l.expired.Add(1) }

// IsOver reports whether a wait has reached the limit, and counts that.
func (l *Limit) IsOver(began time.Time) bool {
	over := time.Since(began) >= l.Duration
	if over {
		l.Expire()
	}
	return over
}

// await reports whether done is closed within the limit.
func (l *Limit) await(tasks Tasks, done <-chan struct{}) bool {
	tasks.Wait(l.Duration, done, nil)
	closed := syncs.IsClosed(done)
	if !closed {
		l.Expire()
	}
	return closed
}

// These count the results that no time limit stands for.
var refusedWrites, abandonedCorrections atomic.Uint64

// Counters returns the counters of the rules by name. They are those of the process, which serves
// one mount.
func Counters() map[string]uint64 {
	all := map[string]uint64{
		"kernel_write_refused":        refusedWrites.Load(),
		"kernel_correction_abandoned": abandonedCorrections.Load(),
	}
	for _, l := range limits {
		all["kernel_"+l.name+"_expired"] = l.expired.Load()
	}
	return all
}
