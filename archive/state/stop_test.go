// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/state"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// TestAgentStopsWithManyJobs stops an agent in each of its loops over jobs. Each call for a job
// takes half a second from then on, and the next process runs on another host.
func TestAgentStopsWithManyJobs(t *testing.T) {
	testenv.Slow(t)
	const jobs = 60
	for name, c := range map[string]struct {
		op string
		nr int64
	}{"claim": {"Rename", jobs / 2}, "read": {"GetXattr", 1}, "remove": {"Remove", 1}} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				queueJobs(w, jobs)
				var matches, afterStop atomic.Int64
				reached := make(chan struct{})
				p := w.Process()
				p.SetHook(func(call simtest.Call, do func() error) error {
					if !strings.HasPrefix(call.Name, state.CopyJob+".") && !strings.HasSuffix(call.Name, ".inodes") {
						return do()
					}
					if call.Op == c.op && matches.Add(1) == c.nr {
						close(reached)
					}
					if matches.Load() >= c.nr {
						afterStop.Add(1)
						time.Sleep(time.Second / 2)
					}
					return do()
				})
				agent := w.StartAgentIn(p)
				<-reached
				if err := agent.Stop(); err != nil || afterStop.Load() > jobs/4 {
					t.Errorf("the agent has made %d calls for jobs after the signal: %v", afterStop.Load(), err)
				}
				w.Another("second").Run(RunOnce)
				if left := w.List(".scoutfs-archive/members"); len(left) > 0 {
					t.Errorf("the workers %q are left", left)
				}
				for i := range jobs {
					w.ExpectState(Releasable, fmt.Sprint(i))
				}
			})
		})
	}
}

// queueJobs makes files that are due, and of which each is known only to a job of its own.
func queueJobs(w *World, n int) {
	w.SetCopies(`{ to = "copy1", age = "0" }`)
	w.EditPolicy(`wait = "5m"`, `wait = "0"`, `dump_every = "1d"`, `dump_every = "0"`)
	for i := range n {
		w.WriteText(fmt.Sprint(i), "text")
	}
	w.Run(func(ctx context.Context, a *Archive) (Report, error) {
		return Report{}, a.As(ctx, "test", func(own *Parts) error {
			if err := own.Worker.CatchUp(ctx); err != nil {
				return err
			}
			if err := own.Copier.Scan(ctx); err != nil {
				return err
			}
			all := func(*state.Job) bool { return true }
			_, err := own.Worker.Work(state.CopyJob, 10*n, all, func(_ []*state.Job, inos []format.Ino) error {
				for i := range inos {
					if err := own.Copier.Queue(inos[i : i+1]); err != nil {
						return err
					}
				}
				return nil
			})
			return err
		})
	})
}

// TestFlagOfFailedRepack lets the calls for the flag fail in a worker that goes on running.
func TestFlagOfFailedRepack(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		op       string
		failures int64
		wait     time.Duration
	}{{"Mknod", 1, 0}, {"Remove", 1, 0}, {"Remove", 4, 3 * state.Heartbeat}} {
		Simulate(t, func(t *testing.T, w *World) {
			w.ArchiveAlone("f", 100)
			w.Remove("f")
			w.EditPolicy(`repack_every = "7d"`, `repack_every = "1h"`)
			time.Sleep(time.Hour)
			var calls atomic.Int64
			failed := make(chan struct{})
			report := sync.OnceFunc(func() { close(failed) })
			p := w.Process()
			p.SetHook(func(call simtest.Call, do func() error) error {
				if call.Op != c.op || call.Name != "exclusive" || calls.Add(1) > c.failures {
					return do()
				}
				if call.Op == "Mknod" { // only its reply is lost
					_ = do()
				}
				report()
				return syscall.EIO
			})
			w.StartAgentIn(p)
			<-failed
			time.Sleep(c.wait + time.Second)
			w.Run(Undelete("f"))
		})
	}
}
