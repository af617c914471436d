// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package online

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"scoutfs/cluster/messages"
	"scoutfs/format"
)

// This file is the task of a daemon that checks its volume while its mount leads. So a
// volume has one such check, however many mounts it has. On all mounts the task passes the last
// result on. See doc/guide/repair.md#tune-the-periodic-check.

const (
	// tick is the pause between looks at the options and the role, which cost no message.
	tick = time.Second
	// newsPause separates exchanges of results, and also questions about the pin.
	newsPause = time.Minute
	// serverWait is the time limit for an answer.
	serverWait = 10 * time.Second
	// settle delays a check after an election or a failure, when the volume has other work.
	settle      = time.Hour
	afterRepair = 10 * time.Second // the same if the volume may have been repaired since it was found damaged
)

// pinName is no application's, since no open directory has the handle.
var pinName = messages.PinName{Handle: ^uint64(0)}

var errPaused = errors.New("the check was stopped")

// Periodic is the task of one daemon. Its exported fields must be set before Start.
type Periodic struct {
	Checks     *messages.Checks
	Meta, Data string // the paths of the devices
	Log        *slog.Logger
	Work       func(context.Context, Job) (Answer, error)

	mu     sync.Mutex
	stop   func() // nil while the task does not run; guarded by mu
	closed bool   // guarded by mu

	// Only the loop uses these.
	began     time.Time
	settings  messages.CheckSettings
	exchanged time.Time
	led       time.Time // the time since which the mount leads
	failed    time.Time // the time of the last failed attempt
	failures  int       // the number of failures in a row
}

// Start starts the task, also after Stop. It does nothing after Close.
func (t *Periodic) Start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || t.stop != nil {
		return
	}
	if t.began.IsZero() {
		t.began = time.Now()
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { t.loop(ctx) })
	t.stop = func() {
		cancel()
		wg.Wait()
	}
}

// Stop gives up a check that runs, and waits until the task has stopped.
func (t *Periodic) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stop != nil {
		t.stop()
		t.stop = nil
	}
}

// Close stops the task for good.
func (t *Periodic) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.Stop()
}

func (t *Periodic) loop(ctx context.Context) {
	for ticks := time.Tick(tick); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
		t.refresh(ctx)
		if ctx.Err() != nil || !t.isDue() {
			continue
		}
		switch err := t.check(ctx); {
		case err == nil:
			t.failures = 0
		case ctx.Err() == nil && !errors.Is(err, errPaused):
			t.failed, t.failures = time.Now(), t.failures+1
			t.Log.Warn("the periodic check has no result, and is tried again later: "+
				"run scoutfs check --online if that repeats", "err", err)
		}
	}
}

// refresh reads the settings, and exchanges results if that is due. It reports whether it has.
func (t *Periodic) refresh(ctx context.Context) (exchanged bool) {
	old := t.settings
	if t.settings = t.Checks.Settings(); t.settings.Leads && !old.Leads {
		t.led = time.Now()
	}
	if t.settings == old && time.Since(t.exchanged) < newsPause {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, serverWait)
	defer cancel()
	t.Checks.Exchange(ctx)
	t.exchanged = time.Now()
	return true
}

func (t *Periodic) isDue() bool {
	interval, last := t.settings.Interval, t.Checks.Status().Last
	if !t.settings.Leads || interval == 0 {
		return false
	}
	if t.failures > 0 && time.Since(t.failed) < min(interval, settle<<min(t.failures-1, 16)) {
		return false
	}
	if last.Damaged() && last.Time < t.began.Unix() {
		return time.Since(t.led) >= min(interval, afterRepair)
	}
	// A result from the far future comes from a wrong clock.
	return time.Since(t.led) >= min(interval, settle) && time.Since(time.Unix(last.Time, 0)).Abs() >= interval
}

// check makes one attempt, and reports its result.
func (t *Periodic) check(ctx context.Context) error {
	brief, cancel := context.WithTimeout(ctx, serverWait)
	super, err := t.Checks.Pins.Take(brief, pinName)
	cancel()
	if err != nil {
		return fmt.Errorf("cannot pin a view: %w", err)
	}
	defer t.Checks.Pins.Drop(pinName)
	t.Log.Info("the periodic check begins")
	a, err := t.work(ctx, super)
	if err != nil {
		return err
	}
	if a.Result.Damaged() || len(a.Findings) > 0 { // a clean result needs no pin to be true
		if err := t.pinErr(ctx); err != nil {
			return err
		}
	}
	brief, cancel = context.WithTimeout(ctx, serverWait)
	defer cancel()
	t.Checks.Report(brief, a.Result)
	t.log(a.Result, a.Findings)
	return nil
}

// work waits for the worker. It stops one whose pin has ended, or that is not wanted any more.
func (t *Periodic) work(ctx context.Context, super *format.Super) (a Answer, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	job := Job{
		Meta: t.Meta, Data: t.Data, Super: format.Bytes(super), Rate: t.settings.Rate, Memory: t.settings.Memory,
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		a, err = t.Work(ctx, job)
	}()
	for ticks := time.Tick(tick); ; {
		select {
		case <-done:
			return a, err
		case <-ticks:
		}
		switch s := &t.settings; {
		case !t.refresh(ctx):
		case !s.Leads || s.Interval == 0 || s.Rate != job.Rate || s.Memory != job.Memory:
			cancel(errPaused)
		default:
			if err := t.pinErr(ctx); err != nil && !errors.Is(err, syscall.EINTR) {
				cancel(err)
			}
		}
	}
}

func (t *Periodic) pinErr(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, serverWait)
	defer cancel()
	switch err := t.Checks.Pins.Check(ctx, pinName); {
	case errors.Is(err, syscall.ENOSPC):
		return errors.New("its pin has ended, since metadata space ran low")
	case errors.Is(err, syscall.ESTALE):
		return errors.New("its pin has ended with the connection to the server")
	case err != nil:
		return fmt.Errorf("the server does not confirm its pin: %w", err)
	}
	return nil
}

func (t *Periodic) log(r messages.CheckResult, findings []string) {
	for _, f := range findings {
		t.Log.Warn("the periodic check has a finding: scoutfs check --online prints all", "finding", f)
	}
	if r.Damaged() {
		t.Log.Error("the periodic check has found damage: scoutfs health says what to do", "errors", r.Errors)
	} else {
		t.Log.Info("the periodic check has found no damage", "secs", r.Secs, "warnings", r.Warnings, "leaks", r.Leaks)
	}
}
