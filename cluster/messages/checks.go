// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"context"
	"encoding/binary"
	"sync"
	"time"
)

// maxGrace is how long a mount waits at most before it calls a check overdue that was so when it
// began. The volume may not have been mounted meanwhile.
const maxGrace = 48 * time.Hour

// CheckSettings are the options of a mount for the periodic check, and its role.
type CheckSettings struct {
	Leads    bool
	Interval time.Duration // 0: no checks
	Rate     uint64        // bytes a second
	Memory   uint64        // bytes
}

// ResultStore keeps a result over restarts. [CheckFile] implements it.
type ResultStore interface {
	Load() CheckResult
	Save(CheckResult) error
}

// Checks is what a mount knows of the checks of its volume. Its methods are safe for concurrent
// use.
type Checks struct {
	Pins     *PinClient
	Settings func() CheckSettings
	Store    ResultStore
	OnError  func(error) // gets the errors of Store.Save

	mu       sync.Mutex
	last     CheckResult   // guarded by mu
	interval time.Duration // the leader's interval between checks; guarded by mu
	since    time.Time     // when the mount first heard of that interval; guarded by mu
}

// Status returns what the mount has learned so far. It does not block.
func (c *Checks) Status() CheckStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := CheckStatus{IntervalSecs: uint32(c.interval / time.Second), Last: c.last}
	limit, watched := 2*c.interval, time.Since(c.since)
	switch {
	case c.interval == 0:
	case c.last.Nr == 0:
		s.Overdue = watched > limit
	default:
		s.Overdue = watched > min(limit, maxGrace) && time.Since(time.Unix(c.last.Time, 0)) > limit
	}
	return s
}

// Exchange tells the server the newest result of this host, and learns the newest one of all. It
// waits for a server until ctx is done.
func (c *Checks) Exchange(ctx context.Context) {
	c.learn(c.Store.Load())
	r := PinRequest{Kind: PinExchange, Number: uint32(c.Settings().Interval / time.Second), Result: c.Status().Last}
	conn := c.Pins.connection()
	if !conn.offered {
		c.setInterval(0)
		return
	}
	answer, err := c.Pins.call(ctx, held{conn: conn}, r)
	if err != nil || len(answer) < 4+CheckResultSize {
		return // the next call tries again
	}
	c.setInterval(time.Duration(binary.LittleEndian.Uint32(answer)) * time.Second)
	newest, _ := ParseCheckResult(answer[4:])
	c.learn(newest)
}

// Report makes the result of a check that has just finished the newest one.
func (c *Checks) Report(ctx context.Context, r CheckResult) {
	c.Exchange(ctx)
	c.learn(r.After(c.Status().Last))
	c.Exchange(ctx)
}

func (c *Checks) setInterval(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d != c.interval {
		c.interval, c.since = d, time.Now()
	}
}

func (c *Checks) learn(r CheckResult) {
	c.mu.Lock()
	isNews := r.Nr > c.last.Nr
	if isNews {
		c.last = r
	}
	c.mu.Unlock()
	if !isNews {
		return
	}
	if err := c.Store.Save(r); err != nil {
		c.OnError(err)
	}
}

// CheckBoard is the server's side of [Checks.Exchange]. The zero value is ready, and safe for
// concurrent use.
type CheckBoard struct {
	mu       sync.Mutex
	newest   CheckResult // guarded by mu
	interval uint32      // guarded by mu
}

// Exchange returns what follows the status in the answer to a request.
func (b *CheckBoard) Exchange(r PinRequest, ofLeader bool) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.Result.Nr > b.newest.Nr {
		b.newest = r.Result
	}
	if ofLeader {
		b.interval = r.Number
	}
	return b.newest.Append(binary.LittleEndian.AppendUint32(nil, b.interval))
}
