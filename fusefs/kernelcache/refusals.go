// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/format"
)

// A page fault gets SIGBUS only when its READ has failed twice, and a signal makes it begin again.
// It takes commits to find out that there is no space, so a program with a timer would fault for
// ever. Therefore the next two READs of that page fail at once. They may come from another thread,
// since the runtime of Go moves a goroutine after its signal.

const (
	repeatedRefusals = 2
	refusalLife      = 100 * time.Millisecond
)

// fault is a READ of one page.
type fault struct {
	ino format.Ino
	off int64
}

// refusal is the result of a fault that has found no space.
type refusal struct {
	err   error
	since time.Time
	left  int
}

// refusals are the recent ones.
type refusals struct {
	n  atomic.Int32 // length of m
	mu sync.Mutex
	m  map[fault]refusal // guarded by mu
}

// note records the result of a fault.
func (r *refusals) note(f fault, err error) {
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.m == nil {
		r.m = make(map[fault]refusal)
	}
	r.m[f] = refusal{err, time.Now(), repeatedRefusals}
	r.n.Store(int32(len(r.m)))
}

// repeat returns the error that a fault has just had, or nil.
func (r *refusals) repeat(f fault) error {
	if r.n.Load() == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.m, func(_ fault, x refusal) bool { return x.left == 0 || time.Since(x.since) > refusalLife })
	r.n.Store(int32(len(r.m)))
	x, isRefused := r.m[f]
	if isRefused {
		x.left--
		r.m[f] = x
	}
	return x.err
}
