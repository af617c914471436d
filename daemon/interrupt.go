// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"scoutfs/client/rundir"
	"scoutfs/host/procfs"
)

// openMountProgram returns a handle on the mount(8) that runs this program as its helper, or nil.
func openMountProgram() *rundir.Process {
	if !IsMountHelper(os.Args[0]) {
		return nil
	}
	parent := os.Getppid()
	if name, err := procfs.Process(parent).Name(); err != nil || name != "mount" {
		return nil // a script may call the helper itself, and exit while it works
	}
	proc, err := rundir.OpenProcess(parent)
	if err != nil {
		return nil
	}
	return proc
}

// OnInterrupt calls fn once when the user or the system wants this command to end: by a signal,
// or by killing the mount(8) that waits for it. A second signal has its default effect. The
// returned function stop restores the signals; fn is not called after it has returned.
func (p *Program) OnInterrupt(fn func()) (stop func()) {
	signals, ended := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	if p.caller != nil {
		go func() {
			if _, err := p.caller.Wait(-1); err == nil {
				signals <- syscall.SIGTERM
			}
		}()
	}
	var watch sync.WaitGroup
	watch.Go(func() {
		select {
		case <-signals:
			signal.Stop(signals)
			fn()
		case <-ended:
		}
	})
	return func() {
		signal.Stop(signals)
		close(ended)
		watch.Wait()
	}
}

// untilInterrupt is OnInterrupt as a context.
func (p *Program) untilInterrupt() (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	return ctx, p.OnInterrupt(cancel)
}
