// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"syscall"
	"time"

	"scoutfs/base/stats"
	"scoutfs/base/syncs"
	"scoutfs/host/procfs"
)

// This file accounts for the requests of a mount that may wait for hours: for offline data, for
// free space, or for memory of their caller. It gives each user a share of them, keeps them from
// using up the kernel's background requests, and finds those whose process has exited.
//
// See doc/design/security.md#resources.

// A wait costs one unit, and one more for each unitBytes of memory that it holds now or needs when
// it continues.
const (
	unitBytes = 32 << 10
	units     = 64_000 // the kernel's limit on background requests cannot exceed 65535

	// scarceCost is the least cost of a wait if [Host].IsScarce. It admits 2560 of them.
	scarceCost = 25

	// HandlerBytes is the size of a request that keeps its handler: that has a ring and buffers.
	HandlerBytes = 31 * unitBytes
)

// exitPoll is the time between two looks at the processes that wait.
const exitPoll = time.Second

// Host is what a [Waits] needs of the kernel.
type Host struct {
	AccountOf func(thread int32) procfs.Account
	HasLeft   func(procfs.Process) bool
	// Waiting is told each new number of waits, in order.
	Waiting func(n int)
	// IsScarce reports whether a CPU can have only 4000 requests under way, as with zero copy. It
	// may be nil.
	IsScarce func() bool
}

// Waits has the waits of one mount.
type Waits struct {
	host Host
	rare *stats.RateLog
	pool syncs.FairPool

	mu        sync.Mutex
	count     int                                // guarded by mu
	processes map[procfs.Process]*waitingProcess // guarded by mu
	watching  bool                               // watchLoop runs; guarded by mu
}

// waitingProcess has requests that wait.
type waitingProcess struct {
	waits   int
	ctx     context.Context
	abandon context.CancelFunc
}

// NewWaits returns an empty table.
func NewWaits(host Host, log *slog.Logger) *Waits {
	return &Waits{
		host: host, rare: stats.NewRateLog(log), pool: syncs.FairPool{Size: units},
		processes: make(map[procfs.Process]*waitingProcess),
	}
}

// Wait is one request that waits. A nil Wait is accounted nowhere.
type Wait struct {
	table   *Waits
	account procfs.Account
	cost    int
	process *waitingProcess // nil if it is not known
}

// Begin admits a wait of a thread for a request of so many bytes. It fails with EAGAIN if the
// thread's user has no share left. t may be nil.
func (t *Waits) Begin(thread int32, bytes int) (*Wait, error) {
	if t == nil {
		return nil, nil
	}
	w := &Wait{table: t, account: t.host.AccountOf(thread), cost: 1 + bytes/unitBytes}
	if t.host.IsScarce != nil && t.host.IsScarce() {
		w.cost = max(w.cost, scarceCost)
	}
	if !t.pool.Take(w.account.User, w.cost) {
		t.rare.Warn("share", "a user has too many calls that wait, and further ones fail: "+
			"stage the data or free space first", "uid", int32(w.account.User))
		return nil, syscall.EAGAIN
	}
	t.add(w)
	return w, nil
}

func (t *Waits) add(w *Wait) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count++
	t.host.Waiting(t.count)
	id := w.account.Process
	if id == 0 {
		return
	}
	if w.process = t.processes[id]; w.process == nil {
		w.process = new(waitingProcess)
		w.process.ctx, w.process.abandon = context.WithCancel(context.Background())
		t.processes[id] = w.process
	}
	w.process.waits++
	if !t.watching {
		t.watching = true
		go t.watchLoop()
	}
}

// End ends the wait. It is called once.
func (w *Wait) End() {
	if w == nil {
		return
	}
	t := w.table
	t.pool.Give(w.account.User, w.cost)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count--
	t.host.Waiting(t.count)
	if p := w.process; p != nil {
		if p.waits--; p.waits == 0 && t.processes[w.account.Process] == p {
			delete(t.processes, w.account.Process)
		}
	}
}

// User returns the user whose share the wait uses.
func (w *Wait) User() uint32 {
	if w == nil {
		return procfs.UnknownUser
	}
	return w.account.User
}

// Context is done when the process that sent the request exits. The kernel never interrupts an
// asynchronous request, and the exit waits for its reply.
func (w *Wait) Context() context.Context {
	if w == nil || w.process == nil {
		return context.Background()
	}
	return w.process.ctx
}

// watchLoop abandons the waits of processes that exit. It returns when no process waits.
func (t *Waits) watchLoop() {
	for more := true; more; {
		time.Sleep(exitPoll)
		t.mu.Lock()
		all := maps.Clone(t.processes)
		more = len(all) > 0
		t.watching = more
		t.mu.Unlock()
		for id, p := range all {
			if t.host.HasLeft(id) {
				t.abandon(id, p)
			}
		}
	}
}

func (t *Waits) abandon(id procfs.Process, p *waitingProcess) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.processes[id] == p { // a later process may get the number
		delete(t.processes, id)
	}
	p.abandon()
}
