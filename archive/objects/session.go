// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"scoutfs/base/syncs"
)

// stallTime is how long one operation of a disk or a request to a server may make no progress: more
// than a disk needs to spin up or a file server to restart. Tests shorten it.
var stallTime = 5 * time.Minute

// session runs the file operations of one call, in order, on a goroutine of its own. So the caller
// is not blocked when a disk or a file server hangs: the goroutine is left behind, and cleans up if
// the disk responds again.
type session struct {
	jobs chan func()
	// err is why the caller does not wait any longer; no operation is started after it.
	err   error
	ended bool
	steps steps
	done  <-chan struct{} // the Done channel of the last operation's context
}

// steps lets a long operation say that it advances. The zero value ignores that.
type steps chan struct{}

func (s steps) report() { syncs.Wake(s) }

func newSession() *session {
	s := &session{jobs: make(chan func(), 2), steps: make(steps, 1)}
	go func() {
		for job := range s.jobs {
			job()
		}
	}()
	return s
}

// start begins an operation. The returned function waits for it and must be called before the next
// start.
func (s *session) start(ctx context.Context, op func() error) (wait func() error) {
	if s.err == nil {
		s.err, s.done = ended(ctx), ctx.Done()
	}
	if s.err != nil {
		return func() error { return s.err }
	}
	done := make(chan error, 1)
	s.jobs <- func() { done <- op() }
	return func() error { return s.wait(ctx, done) }
}

// wait counts its time from now: the caller may have spent any time on other work since start.
func (s *session) wait(ctx context.Context, done <-chan error) error {
	timer := time.NewTimer(stallTime)
	defer timer.Stop()
	for s.err == nil {
		select {
		case err := <-done:
			ReportProgress(ctx)
			return err
		case <-s.steps:
			ReportProgress(ctx)
			timer.Reset(stallTime)
		case <-ctx.Done():
			s.err = ended(ctx)
		case <-timer.C:
			s.err = fmt.Errorf("the disk or file server did not respond for %v: %w", stallTime, syscall.ETIMEDOUT)
		}
	}
	return s.err
}

func (s *session) do(ctx context.Context, op func() error) error { return s.start(ctx, op)() }

// end runs cleanup after all other operations. If the disk responds, it waits for that, but only
// for a moment after the end of the context.
func (s *session) end(cleanup func()) {
	if s.ended {
		return
	}
	s.ended = true
	done := make(chan struct{})
	s.jobs <- func() { cleanup(); close(done) }
	close(s.jobs)
	if errors.Is(s.err, syscall.ETIMEDOUT) {
		return
	}
	if s.err == nil {
		s.err = fs.ErrClosed
	}
	select {
	case <-done:
	case <-time.After(stallTime):
	case <-s.done:
		select {
		case <-done:
		case <-time.After(cleanupTime):
		}
	}
}
