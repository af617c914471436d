// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"log/slog"

	"scoutfs/daemon/lifecycle"
	"scoutfs/fusefs/fuseconn"
)

// steps carries out the actions of package lifecycle. [Daemon] implements it, and tests replace it.
type steps interface {
	// start returns Ready, Unwanted or StartFailed.
	start(ctx context.Context) (lifecycle.Event, error)
	offerUpgrades()
	// bringToRest returns only if the mount continues. When the mount is at rest it calls atRest,
	// and waits until ctx is done.
	bringToRest(ctx context.Context, u *upgrade, atRest func()) error
	refuse(u *upgrade, why error)
	save(u *upgrade)
	// exec and quit do not return.
	exec(u *upgrade, leave bool)
	quit(why error)
	leaveWhenFree(ctx context.Context)
	awaitDevices()
	close(ctx context.Context) error
	takeBack(ctx context.Context) error
	forceOff() error
	cutOff() error
}

// event is a [lifecycle.Event] with its details.
type event struct {
	kind    lifecycle.Event
	cause   error    // the reason that comes with a signal
	result  error    // a step's result, which becomes part of the daemon's result
	upgrade *upgrade // the request that comes with the event Upgrade
	refusal error    // the reason that comes with the event UpgradeFailed
}

// The reasons for which the state of a daemon rules an upgrade out.
var (
	errStopping      = errors.New("its daemon was told to end")
	errSecondUpgrade = errors.New("another upgrade is in progress")
)

// loop drives a daemon by its state machine. Only post, postWhen and their channels may be used by
// other goroutines than that of run.
type loop struct {
	steps  steps
	log    *slog.Logger
	events chan event
	exited chan struct{} // closed when run has returned

	machine lifecycle.Machine
	cancel  context.CancelCauseFunc // cancels the step that was begun last
	upgrade *upgrade                // the one that runs
}

func newLoop(s steps, m lifecycle.Machine, log *slog.Logger) *loop {
	return &loop{steps: s, log: log, machine: m, events: make(chan event), exited: make(chan struct{})}
}

// post hands an event to the loop. It returns false if the daemon exits.
func (l *loop) post(e event) bool {
	select {
	case l.events <- e:
		return true
	case <-l.exited:
		return false
	}
}

// postWhen posts an event when ctx is done.
func (l *loop) postWhen(ctx context.Context, kind lifecycle.Event) {
	context.AfterFunc(ctx, func() { l.post(event{kind: kind, cause: context.Cause(ctx)}) })
}

// run starts the daemon, and handles events until it has to exit.
func (l *loop) run() (result error) {
	defer close(l.exited)
	l.begin(func(ctx context.Context) event {
		kind, err := l.steps.start(ctx)
		return event{kind: kind, result: err}
	})
	for {
		e := <-l.events
		result = errors.Join(result, e.result)
		actions := l.machine.Step(e.kind)
		l.log.Debug("the daemon handles an event", "event", e.kind, "state", l.machine.State())
		for _, a := range actions {
			if a == lifecycle.Exit {
				return result
			}
			l.do(a, e)
		}
	}
}

// do carries out an action that follows from e. It does not wait for the mount.
func (l *loop) do(a lifecycle.Action, e event) {
	switch a {
	case lifecycle.CancelStart, lifecycle.CancelClose, lifecycle.StopLeaving:
		l.cancel(e.cause)
	case lifecycle.OfferUpgrades:
		l.steps.offerUpgrades()
	case lifecycle.BeginUpgrade:
		l.upgrade = e.upgrade
		l.begin(func(ctx context.Context) event {
			err := l.steps.bringToRest(ctx, e.upgrade, func() { l.post(event{kind: lifecycle.AtRest}) })
			return event{kind: lifecycle.UpgradeFailed, refusal: err}
		})
	case lifecycle.CancelUpgrade:
		if e.kind == lifecycle.Unmounted {
			l.cancel(fuseconn.ErrNotServed)
		} else {
			l.cancel(errStopping)
		}
	case lifecycle.ReportFailure:
		l.steps.refuse(l.upgrade, e.refusal)
	case lifecycle.RefuseSecond:
		l.steps.refuse(e.upgrade, errSecondUpgrade)
	case lifecycle.RefuseStopping:
		l.steps.refuse(e.upgrade, errStopping)
	case lifecycle.RefuseUnserved:
		l.steps.refuse(e.upgrade, fuseconn.ErrNotServed)
	case lifecycle.HandOver:
		u := l.upgrade
		l.begin(func(context.Context) event { l.steps.save(u); return event{kind: lifecycle.Saved} })
	case lifecycle.Exec, lifecycle.ExecLeaving:
		l.steps.exec(l.upgrade, a == lifecycle.ExecLeaving)
	case lifecycle.Quit:
		l.steps.quit(errStopping)
	case lifecycle.BeginLeaving:
		go l.steps.leaveWhenFree(l.newContext())
	case lifecycle.AwaitDevices:
		l.begin(func(context.Context) event { l.steps.awaitDevices(); return event{kind: lifecycle.Detached} })
	case lifecycle.Close:
		l.finish(l.steps.close)
	case lifecycle.TakeBack:
		l.finish(l.steps.takeBack)
	case lifecycle.ForceOff:
		l.finish(func(context.Context) error { return l.steps.forceOff() })
	case lifecycle.CutOff:
		l.finish(func(context.Context) error { return l.steps.cutOff() })
	}
}

// begin runs a step in the background, and posts the event that it returns.
func (l *loop) begin(step func(context.Context) event) {
	ctx := l.newContext()
	go func() { l.post(step(ctx)) }()
}

// finish begins the last step.
func (l *loop) finish(step func(context.Context) error) {
	l.begin(func(ctx context.Context) event { return event{kind: lifecycle.Finished, result: step(ctx)} })
}

// newContext returns the context of the next step.
func (l *loop) newContext() (ctx context.Context) {
	ctx, l.cancel = context.WithCancelCause(context.Background())
	return ctx
}
