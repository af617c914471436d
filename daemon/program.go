// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/host/mountpoint"
)

// Program is what this run of the program has got from the one that started it. The zero value is
// a program that has got nothing, and that cannot be upgraded.
type Program struct {
	successor *succession     // nil unless this program takes a mount over
	launched  bool            // a mount command has started this process, and waits for the result on descriptor 3
	caller    *rundir.Process // the mount(8) that runs this program as its helper, or nil
	children  atomic.Int32    // the daemons that have failed, but cannot exit yet

	// firstThread takes functions that Main runs. An exec by another thread would kill the first
	// one, and for that moment other daemons would take this one for killed.
	firstThread chan func()
}

// ThisProgram reads what this program has got, and can be called only once. The call has to come as
// early as possible: until then a signal to a daemon that is being upgraded kills it or is lost,
// and a parent that has exited cannot be found.
func ThisProgram() *Program {
	return &Program{
		successor: findSuccession(), launched: os.Getenv(readyEnv) != "", caller: openMountProgram(),
		firstThread: make(chan func()),
	}
}

// IsDaemon reports whether this process is a daemon in the background.
func (p *Program) IsDaemon() bool { return p.launched || p.successor != nil && !p.successor.Foreground }

// Main calls run and exits with its result. If this program was to take a mount over and has failed
// early enough, Main runs the previous program instead. It must be called on the first thread.
func (p *Program) Main(run func() (exitCode int)) {
	// The kernel delivers signals to the first thread. If that thread waited for a mount that
	// does not answer, the program could not even be interrupted.
	go func() {
		code := run()
		p.giveBack()
		os.Exit(code)
	}()
	for fn := range p.firstThread {
		fn()
	}
}

// ErrNotRoot is the error of a mount by another user.
var ErrNotRoot = fmt.Errorf("only root can mount a volume: run the command as root: %w", text.Explained(syscall.EPERM))

// ErrReported stands for an error that a daemon has logged and sent to its mount command.
var ErrReported = errors.New("reported")

// Mount runs the mount command. A daemon and a mount in the foreground return after the unmount.
// Otherwise Mount starts a daemon, and returns when the volume can be used.
func (p *Program) Mount(a Args) (err error) {
	if a.Dir, err = rundir.RealDir(a.Dir); err != nil {
		return err
	}
	switch {
	case a.Supervise != "":
		return p.supervise(&a)
	case !a.Foreground && !p.IsDaemon():
		return p.mountInBackground(&a)
	}
	if a.Foreground {
		// A mount prints nothing there. A script that starts it within $(...) would otherwise wait
		// for the unmount.
		_ = syscall.Dup3(syscall.Stderr, syscall.Stdout, 0) // the mount works without it
	}
	d := newDaemon(p, &a)
	err = d.run()
	if err != nil && d.ready.socket != nil {
		d.log.Error("the daemon ends with an error: fix the cause and mount again", "dir", a.Dir, "err", err)
		d.ready.failed(err)
		return ErrReported
	}
	return err
}

func (p *Program) mountInBackground(a *Args) error {
	o, err := parseMountOptions(a.Options)
	if err != nil {
		return err
	}
	if o.remount {
		return remount(a, o)
	}
	if p.isRepeatedByMountAll(a) {
		return nil
	}
	opts, err := parseOptions(o.ours)
	if err != nil {
		return err
	}
	if opts.NoHostChanges {
		mountpoint.ForbidHostChanges()
	}
	if os.Geteuid() != 0 {
		return ErrNotRoot
	}
	if err := a.runDir().Check(); err != nil { // this must precede the opening of the log there
		return err
	}
	if err := mountpoint.CheckTimeLimits(); err != nil {
		fmt.Fprintf(a.Say, "%s: %v\n", a.Dir, err)
	}
	ctx, stop := p.untilInterrupt()
	defer stop()
	if inUnlimitedUnit(a.Dir) {
		return p.launchUntilMounted(ctx, a, opts.MetadevPath)
	}
	return p.launch(ctx, a)
}
