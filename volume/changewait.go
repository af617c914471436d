// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"math"
	"syscall"
	"time"

	"scoutfs/format"
)

// Linux locks an inode while a write or a truncation waits for offline data. A removal or a rename
// of that file then waits with the lock of its directory, and so stops all users of the directory.
// A mount that serves a file server bounds that. See doc/reference/semantics.md#data-waiting.

// changeLimit is well below the minute after which a client of SMB gives up its session.
const changeLimit = 20 * time.Second

// changeWait is the time limit of one call, for all its attempts.
type changeWait struct {
	ino   format.Ino
	since time.Time
	late  <-chan time.Time // nil: the call has no limit
}

// anyBlock is the place under which [waitStarts] has the changes of a file.
const anyBlock = math.MaxUint64

// limitChange sets the time limit for the wait of w. Many writers may be queued at the lock of the
// inode, so a call continues the time of one that has just given up.
func (o *op) limitChange(c *changeWait, w *waiter) {
	if c.late == nil {
		waits := &o.v.waits
		waits.mu.Lock()
		c.ino = w.ino
		c.since = waits.woken.startAt(waitPlace{uint64(w.ino), anyBlock})
		waits.mu.Unlock()
	}
	c.late = time.After(changeLimit - time.Since(c.since))
}

// endChange passes the time of a call that has given up on to the next change of its file.
func (o *op) endChange(c *changeWait, err error) {
	hasGivenUp := err == syscall.ETIMEDOUT || err == syscall.EINTR
	if c.late == nil || !hasGivenUp {
		return
	}
	waits := &o.v.waits
	waits.mu.Lock()
	defer waits.mu.Unlock()
	waits.woken.keepAt(waitPlace{uint64(c.ino), anyBlock}, c.since)
}

// timeOut leaves w as a placeholder, so that its recall goes on. It returns nil if the data has
// just come.
func (o *op) timeOut(w *waiter) error {
	now := time.Now()
	err := o.leavePlaceholder(w, &now)
	if err == errJukebox {
		return syscall.ETIMEDOUT
	}
	return err
}
