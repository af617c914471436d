// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package zerocopy

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
)

// Requests is where a handler finds the pages of the requests that it is handling. The zero value
// is ready, and nil stands for a mount without zero copy.
type Requests struct {
	on, stopped atomic.Bool
	users       atomic.Int32 // requests with operations on their pages

	mu    sync.Mutex
	pages map[uint64]*Pages // guarded by mu
}

// SwitchOn records that the kernel has agreed to zero copy. The transport calls it before the first
// file is opened.
func (r *Requests) SwitchOn() { r.on.Store(true) }

// IsOn reports whether the connection has zero copy.
func (r *Requests) IsOn() bool { return r != nil && r.on.Load() }

// Add enters the pages of a request.
func (r *Requests) Add(unique uint64, p *Pages) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pages == nil {
		r.pages = make(map[uint64]*Pages)
	}
	r.pages[unique], p.requests = p, r
}

// Remove undoes Add.
func (r *Requests) Remove(unique uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pages, unique)
}

// Find returns the pages of a request, or nil if the kernel has lent none.
func (r *Requests) Find(unique uint64) *Pages {
	if !r.IsOn() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pages[unique]
}

// ErrStopped is the error of a copy after [Requests.Stop].
var ErrStopped = fmt.Errorf("the mount is ending: %w", syscall.EIO)

// Stop forbids further operations on pages, and reports whether all earlier ones have ended. The
// end of a connection fails all requests at once, and applications may then use their memory for
// something else.
func (r *Requests) Stop() (isQuiet bool) {
	if r == nil {
		return true
	}
	r.stopped.Store(true)
	return r.users.Load() == 0
}

func (r *Requests) enter() bool {
	r.users.Add(1)
	if r.stopped.Load() {
		r.leave()
		return false
	}
	return true
}

func (r *Requests) leave() { r.users.Add(-1) }
