// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/daemon/lifecycle"
)

// fakeSteps notes the calls of a loop. A step waits until the test lets it return.
type fakeSteps struct {
	t       *testing.T
	loop    *loop
	names   map[*upgrade]string
	returns chan error    // takes the result of the step that runs
	rest    chan struct{} // brings the mount to rest
	result  chan error    // of the loop

	mu    sync.Mutex
	calls []string
}

// inLoop runs a test in fake time with a loop that is starting.
func inLoop(t *testing.T, m lifecycle.Machine, test func(*fakeSteps)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeSteps{
			t: t, names: make(map[*upgrade]string),
			returns: make(chan error), rest: make(chan struct{}), result: make(chan error, 1),
		}
		f.loop = newLoop(f, m, slog.New(slog.DiscardHandler))
		go func() {
			defer close(f.result)
			f.result <- f.loop.run()
		}()
		f.expect("start")
		test(f)
	})
}

// whileServing is inLoop with a loop that has started.
func whileServing(t *testing.T, test func(*fakeSteps)) {
	inLoop(t, lifecycle.Machine{}, func(f *fakeSteps) {
		f.finish(nil, "offer upgrades")
		test(f)
	})
}

func (f *fakeSteps) note(call string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, call)
}

// expect compares the calls since the last check, in any order.
func (f *fakeSteps) expect(want ...string) {
	f.t.Helper()
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	slices.Sort(want)
	slices.Sort(f.calls)
	if !slices.Equal(f.calls, want) {
		f.t.Errorf("calls %q, want %q", f.calls, want)
	}
	f.calls = nil
}

// signal delivers an event in the way of a signal.
func (f *fakeSteps) signal(kind lifecycle.Event, want ...string) {
	f.t.Helper()
	ctx, cancel := context.WithCancelCause(context.Background())
	f.loop.postWhen(ctx, kind)
	cancel(errors.New(kind.String()))
	f.expect(want...)
}

func (f *fakeSteps) request(name string, want ...string) {
	f.t.Helper()
	u := new(upgrade)
	f.names[u] = name
	f.loop.post(event{kind: lifecycle.Upgrade, upgrade: u})
	f.expect(want...)
}

// finish lets the running step return.
func (f *fakeSteps) finish(err error, want ...string) {
	f.t.Helper()
	f.returns <- err
	f.expect(want...)
}

// exits lets the last step return, and compares the result of the loop.
func (f *fakeSteps) exits(err error, want string) {
	f.t.Helper()
	f.finish(err)
	if got := fmt.Sprint(<-f.result); got != want {
		f.t.Errorf("the daemon exits with %q, want %q", got, want)
	}
}

func (f *fakeSteps) step(ctx context.Context, name string) error {
	f.note(name)
	defer context.AfterFunc(ctx, func() { f.note(fmt.Sprint("cancel ", name, ": ", context.Cause(ctx))) })()
	return <-f.returns
}

func (f *fakeSteps) start(ctx context.Context) (lifecycle.Event, error) {
	err := f.step(ctx, "start")
	switch err {
	case nil:
		return lifecycle.Ready, nil
	case syscall.ENODEV: // of mount(2)
		return lifecycle.Unwanted, err
	}
	return lifecycle.StartFailed, err
}

func (f *fakeSteps) bringToRest(ctx context.Context, u *upgrade, atRest func()) error {
	f.note("pause for " + f.names[u])
	select {
	case err := <-f.returns:
		return err
	case <-f.rest:
	}
	atRest()
	select {
	case <-ctx.Done():
	case <-f.loop.exited:
	}
	return context.Cause(ctx)
}

func (f *fakeSteps) refuse(u *upgrade, why error) {
	f.note(fmt.Sprint("refuse ", f.names[u], ": ", why))
}
func (f *fakeSteps) offerUpgrades()                     { f.note("offer upgrades") }
func (f *fakeSteps) save(u *upgrade)                    { _ = f.step(context.Background(), "save for "+f.names[u]) }
func (f *fakeSteps) awaitDevices()                      { _ = f.step(context.Background(), "await devices") }
func (f *fakeSteps) close(ctx context.Context) error    { return f.step(ctx, "close") }
func (f *fakeSteps) takeBack(ctx context.Context) error { return f.step(ctx, "take back") }
func (f *fakeSteps) forceOff() error                    { return f.step(context.Background(), "force off") }
func (f *fakeSteps) cutOff() error                      { return f.step(context.Background(), "cut off") }

func (f *fakeSteps) exec(u *upgrade, leave bool) {
	f.note(fmt.Sprint("exec ", f.names[u], ", leave ", leave))
	runtime.Goexit()
}

func (f *fakeSteps) quit(why error) {
	f.note(fmt.Sprint("quit: ", why))
	runtime.Goexit()
}

func (f *fakeSteps) leaveWhenFree(ctx context.Context) {
	f.note("leave")
	<-ctx.Done()
	f.note("stop leaving")
}

func TestSignalWhileStarting(t *testing.T) {
	inLoop(t, lifecycle.Machine{}, func(f *fakeSteps) {
		f.signal(lifecycle.Terminate, "cancel start: terminate")
		f.exits(syscall.EINTR, "interrupted system call")
		if f.loop.post(event{kind: lifecycle.Upgrade}) {
			t.Error("a daemon that has exited takes an upgrade")
		}
	})
}

// A daemon whose mount(2) fails leaves the cluster cleanly, even after SIGTERM, and reports both
// errors.
func TestMountCallFails(t *testing.T) {
	inLoop(t, lifecycle.Machine{}, func(f *fakeSteps) {
		f.signal(lifecycle.Terminate, "cancel start: terminate")
		f.finish(syscall.ENODEV, "take back")
		f.exits(syscall.EIO, "no such device\ninput/output error")
	})
}

func TestSignalWhileResuming(t *testing.T) {
	inLoop(t, lifecycle.Resumed(), func(f *fakeSteps) {
		f.signal(lifecycle.Terminate)
		f.finish(nil, "offer upgrades", "leave")
		f.signal(lifecycle.Unmounted, "stop leaving", "await devices")
		f.finish(nil, "close")
		f.exits(nil, "<nil>")
	})
}

func TestFenceWhileLeaving(t *testing.T) {
	whileServing(t, func(f *fakeSteps) {
		f.signal(lifecycle.Terminate, "leave")
		f.request("a", "refuse a: its daemon was told to end")
		f.signal(lifecycle.Fence, "stop leaving", "cut off")
		f.signal(lifecycle.Unmounted)
		f.exits(syscall.ENOLINK, "link has been severed")
	})
}

func TestForceWhileClosing(t *testing.T) {
	whileServing(t, func(f *fakeSteps) {
		f.signal(lifecycle.Unmounted, "await devices")
		f.finish(nil, "close")
		f.request("a", "refuse a: the mount is starting or ending")
		f.signal(lifecycle.Terminate)
		f.signal(lifecycle.Force, "cancel close: force")
		f.exits(syscall.EINTR, "interrupted system call")
	})
}

// Each command gets its own answer, and the program that runs is that of the upgrade that succeeds.
func TestSeveralUpgrades(t *testing.T) {
	whileServing(t, func(f *fakeSteps) {
		f.request("a", "pause for a")
		f.request("b", "refuse b: another upgrade is in progress")
		f.finish(errors.New("no server"), "refuse a: no server")
		f.request("c", "pause for c")
		f.rest <- struct{}{}
		f.expect("save for c")
		f.request("d", "refuse d: another upgrade is in progress")
		f.finish(nil, "exec c, leave false")
	})
}

// The daemon acts on a reason to stop only when the upgrade has let go of the mount.
func TestStopWhileUpgrading(t *testing.T) {
	for kind, want := range map[lifecycle.Event][]string{
		lifecycle.Unmounted:   {"refuse a: the mount is starting or ending", "await devices"},
		lifecycle.Terminate:   {"refuse a: its daemon was told to end", "leave"},
		lifecycle.Force:       {"refuse a: its daemon was told to end", "force off"},
		lifecycle.Fence:       {"refuse a: its daemon was told to end", "cut off"},
		lifecycle.FoundFenced: {"refuse a: its daemon was told to end", "cut off"},
	} {
		whileServing(t, func(f *fakeSteps) {
			f.request("a", "pause for a")
			f.signal(kind)
			f.rest <- struct{}{}
			f.expect(want...)
			switch kind {
			case lifecycle.Terminate:
				f.signal(lifecycle.Force, "stop leaving", "force off")
			case lifecycle.Unmounted:
				f.finish(nil, "close")
			}
			f.exits(nil, "<nil>")
		})
	}
}

func TestStopWhileHandingOver(t *testing.T) {
	for kind, want := range map[lifecycle.Event]string{
		lifecycle.Unmounted: "exec a, leave false",
		lifecycle.Terminate: "exec a, leave true",
		lifecycle.Force:     "quit: its daemon was told to end",
		lifecycle.Fence:     "quit: its daemon was told to end",
	} {
		whileServing(t, func(f *fakeSteps) {
			f.request("a", "pause for a")
			f.rest <- struct{}{}
			f.expect("save for a")
			f.signal(kind)
			f.finish(nil, want)
		})
	}
}
