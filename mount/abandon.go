// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/block"
)

// A request to a device that hangs cannot be ended, neither by a context nor by killing the
// process. The mount abandons such a request after a while, and the caller continues.
const (
	abandonPoll  = 500 * time.Millisecond
	abandonAfter = 5 * time.Second // once a mount is given up
)

// deviceWait is how long a device may leave requests unanswered before a mount on it fails. A
// path that fails for a moment is back by then.
var deviceWait = time.Minute

// errHangs matches syscall.ETIMEDOUT.
var errHangs = fmt.Errorf("mount: a device does not answer: pending requests may still reach it, "+
	"and this process cannot exit before: %w", syscall.ETIMEDOUT)

// alwaysClosed is passed to unlessHung for a wait that may be abandoned from the beginning.
var alwaysClosed = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// unlessHung returns the result of fn, or errHangs if a device hangs after givenUp is closed. In
// that case fn continues in the background and ends when the device answers.
func (m *Mount) unlessHung(givenUp <-chan struct{}, fn func() error) error {
	result := make(chan error, 1)
	go func() { result <- fn() }()
	select {
	case err := <-result:
		return err
	case <-givenUp:
	}
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(abandonPoll):
		}
		if m.dev.stalled() >= abandonAfter {
			m.log.Error("this mount ends while a device does not answer: check the devices (dmesg, multipath -ll)",
				"err", errHangs)
			return errHangs
		}
	}
}

// bringUpOrUnwind is bringUp, but unwinds after an error and also fails when a device does not
// answer.
func (m *Mount) bringUpOrUnwind(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	result := make(chan error, 1)
	go func() {
		err := m.bringUp(ctx)
		if err != nil {
			m.unwind()
		}
		result <- err
	}()
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(abandonPoll):
		}
		limit := deviceWait
		if ctx.Err() != nil {
			limit = abandonAfter
		}
		for _, d := range []*fencedDevice{m.dev.meta, m.dev.data} {
			if d.Stalled() >= limit {
				err := d.stallError(limit)
				cancel(err)
				return err
			}
		}
	}
}

// stallError says why a mount does not wait for a stalled device any longer. It always matches
// syscall.ETIMEDOUT, and also syscall.EIO if the device reports errors.
func (g *fencedDevice) stallError(limit time.Duration) error {
	if !g.failures.isRecent() {
		return noAnswer(g.Name(), limit)
	}
	return block.Refuse(errors.Join(syscall.ETIMEDOUT, syscall.EIO),
		"device %s fails: it reports I/O errors, and has not recovered in %v (check dmesg and the path to it)",
		g.Name(), limit)
}

func noAnswer(path string, limit time.Duration) error {
	return block.Refuse(syscall.ETIMEDOUT,
		"device %s does not answer: nothing was read or written for %v (see to the path to it)", path, limit)
}

// prepareInTime is prepare, but fails if a device does not answer. No other step of prepare can
// block for long.
func prepareInTime(o Options) (*Mount, error) {
	type result struct {
		m   *Mount
		err error
	}
	done := make(chan result, 1)
	var path atomic.Pointer[string] // names the device that is being opened
	var opened atomic.Pointer[devices]
	go func() {
		m, err := prepare(o, func(next string) { path.Store(&next) }, opened.Store)
		done <- result{m, err}
	}()
	select {
	case r := <-done:
		return r.m, r.err
	case <-time.After(deviceWait):
	}
	go func() {
		if r := <-done; r.err == nil {
			r.m.unwind()
		}
	}()
	hangs := *path.Load()
	if d := opened.Load(); d != nil && d.meta.progress.Waits() {
		hangs = d.meta.Name()
	}
	return nil, noAnswer(hangs, deviceWait)
}
