// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"sync"
	"time"
)

// On a full link each request gets the same share, so an application would wait for all ranges of
// a job. These therefore pause while it waits, see [objects.Options.Yields].

const (
	// urgencyLinger bridges the time between two requests of one recall.
	urgencyLinger = 100 * time.Millisecond
	// maxUrgency is how long the other downloads pause in a row. Applications that keep reading
	// must not stop the read-backs, without which no file can be released.
	maxUrgency = 30 * time.Second
)

// urgency knows the ranges of a destination that are fetched for applications.
type urgency struct {
	mu     sync.Mutex
	ranges int       // guarded by mu
	began  time.Time // when the first range after a rest began; guarded by mu
	ended  time.Time // when the last one ended; guarded by mu
}

// PauseDownloads leaves the link to the recall of another process, until resume is called.
func (d *Destination) PauseDownloads() (resume func()) { return d.urgent.begin() }

// begin counts a range until end is called.
func (u *urgency) begin() (end func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.lastsLocked() {
		u.began = time.Now()
	}
	u.ranges++
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.ranges--
		u.ended = time.Now()
	}
}

func (u *urgency) lastsLocked() bool { return u.ranges > 0 || time.Since(u.ended) < urgencyLinger }

// needsLink reports whether the other downloads must pause.
func (u *urgency) needsLink() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.lastsLocked() && time.Since(u.began) < maxUrgency
}
