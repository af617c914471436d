// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package online

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/messages"
)

const interval = 2 * time.Hour

// cluster is a server with pins, and what its workers find.
type cluster struct {
	t *testing.T

	mu      sync.Mutex
	board   *messages.CheckBoard
	leader  *node
	nodes   []*node
	pins    int
	lowMeta bool // pins end
	takes   time.Duration
	finds   messages.CheckResult
	begun   int // checks
}

// node is a host with a mount. It is the link of its pins, and the store of its result.
type node struct {
	*Periodic
	c        *cluster
	interval time.Duration
	saved    messages.CheckResult
}

func (c *cluster) locked(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

func (n *node) Load() (r messages.CheckResult) { n.c.locked(func() { r = n.saved }); return r }
func (n *node) Save(r messages.CheckResult) error {
	n.c.locked(func() { n.saved = r })
	return nil
}
func (n *node) Withdraw() {}

func (n *node) Send(request []byte, reply func([]byte, error)) {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	r, err := messages.ParsePinRequest(request)
	answer := []byte{byte(messages.PinHolds)}
	switch r.Kind {
	case messages.PinTake:
		c.pins++
	case messages.PinDrop:
		c.pins--
	case messages.PinRead:
		answer = append(answer, make([]byte, messages.PinPiece)...)
	case messages.PinCheck:
		if c.lowMeta {
			answer[0] = byte(messages.PinLowSpace)
		}
	case messages.PinExchange:
		answer = append(answer, c.board.Exchange(r, n == c.leader)...)
	}
	reply(answer, err)
}

func (c *cluster) work(ctx context.Context, _ Job) (a Answer, err error) {
	var takes time.Duration
	c.locked(func() { c.begun, a.Result, takes = c.begun+1, c.finds, c.takes })
	select {
	case <-time.After(takes):
		return a, nil
	case <-ctx.Done():
		return Answer{}, context.Cause(ctx)
	}
}

func (n *node) mount() {
	c := n.c
	n.Periodic = &Periodic{Log: slog.New(slog.DiscardHandler), Work: c.work, Checks: &messages.Checks{
		Pins: messages.NewPinClient(n), Store: n, Settings: func() (s messages.CheckSettings) {
			c.locked(func() { s = messages.CheckSettings{Leads: c.leader == n, Interval: n.interval} })
			return s
		},
	}}
	n.Start()
	c.t.Cleanup(n.Close)
}

func newCluster(t *testing.T) (c *cluster, a, b *node) {
	c = &cluster{t: t, board: new(messages.CheckBoard)}
	a, b = &node{c: c, interval: interval}, &node{c: c, interval: interval}
	c.nodes, c.leader = []*node{a, b}, a
	a.mount()
	b.mount()
	return c, a, b
}

// after lets time pass. Then so many checks must have begun, and all mounts must have the status.
func (c *cluster) after(d time.Duration, begun int, damaged, overdue bool) {
	c.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	c.locked(func() {
		if c.begun != begun || c.pins > 1 {
			c.t.Errorf("%d checks, want %d; %d pins", c.begun, begun, c.pins)
		}
	})
	for i, n := range c.nodes {
		if s := n.Checks.Status(); s.Last.Damaged() != damaged || s.Overdue != overdue {
			c.t.Errorf("mount %d: %+v, want damaged %v, overdue %v", i, s, damaged, overdue)
		}
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// A volume has one check in each interval. Its result outlives the leader and all mounts.
func TestSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := newCluster(t)
		c.after(settle-time.Minute, 0, false, false)
		c.after(5*time.Minute, 1, false, false)
		c.locked(func() { c.leader, c.board, c.finds = b, new(messages.CheckBoard), messages.CheckResult{Errors: 1} })
		c.after(interval-5*time.Minute, 1, false, false)
		c.after(5*time.Minute, 2, true, false)

		a.Close()
		b.Close()
		time.Sleep(100 * interval)
		c.leader, c.board = a, new(messages.CheckBoard)
		c.finds, a.saved = messages.CheckResult{}, messages.CheckResult{} // repaired, and a has a new disk
		b.mount()
		time.Sleep(tick)
		a.mount()
		c.after(2*tick, 2, true, false)
		c.after(afterRepair+2*newsPause, 3, false, false)
	})
}

// A check whose pin has ended has no result. Only a leader that makes checks can be overdue.
func TestOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := newCluster(t)
		c.locked(func() { c.lowMeta, c.finds = true, messages.CheckResult{Errors: 1} })
		c.after(2*interval-time.Minute, 2, false, false) // after one hour, and after one more
		c.after(10*time.Minute, 3, false, true)
		c.locked(func() { a.interval = 0 })
		c.after(interval, 3, false, false)

		c.locked(func() { a.interval, c.lowMeta, c.takes = time.Minute, false, 100*interval })
		c.after(10*time.Minute, 4, false, true)
		a.Close()
		c.nodes = []*node{b}
		b.Checks.Pins.Greeted(false) // a leader of an earlier release
		c.after(2*newsPause, 4, false, false)
		if c.pins != 0 {
			t.Errorf("%d pins are left", c.pins)
		}
	})
}

// The result of check --online on any mount counts, while the leader's own check is too slow.
func TestCheckByHandClearsOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, b := newCluster(t)
		c.locked(func() { c.takes = 100 * interval })
		c.after(3*interval, 1, false, true)
		b.Checks.Report(t.Context(), messages.CheckResult{Time: time.Now().Unix()})
		c.after(2*newsPause, 1, false, false)
	})
}
