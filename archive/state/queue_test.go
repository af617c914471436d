// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/state"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// jobOutage fails the calls that move or remove jobs, from one of them on and for some seconds.
type jobOutage struct {
	first       int64
	takesEffect bool // the first call does, although it fails

	calls atomic.Int64
	until atomic.Int64
}

func (o *jobOutage) hook(c simtest.Call, do func() error) error {
	kind, _, _ := strings.Cut(strings.Replace(c.Name, "-", ".", 1), ".")
	if c.Op != "Rename" && c.Op != "Remove" || kind != "job" && kind != state.CopyJob && kind != state.RecallJob {
		return do()
	}
	if o.calls.Add(1) == o.first {
		o.until.Store(time.Now().Add(state.Heartbeat + time.Second).Unix())
		if o.takesEffect {
			_ = do()
		}
	}
	if time.Now().Unix() < o.until.Load() {
		return syscall.ENOSPC
	}
	return do()
}

// An agent that keeps running must not keep a job that it does not work on.
func TestJobsSurviveOutage(t *testing.T) {
	for first, isReached := int64(1), true; isReached; first += testenv.Size[int64](1, 17) {
		for _, takesEffect := range []bool{false, true} {
			o := &jobOutage{first: first, takesEffect: takesEffect}
			t.Run(fmt.Sprint(first, takesEffect), func(t *testing.T) { Simulate(t, o.play) })
			isReached = o.calls.Load() >= first
		}
	}
}

func (o *jobOutage) play(t *testing.T, w *World) {
	w.SetCopies(`{ to = "copy1", age = "0" }`)
	w.EditPolicy(`wait = "5m"`, `wait = "0"`)
	w.ArchiveAlone("old", 5000)
	w.Run(Release("old"), func(ctx context.Context, a *Archive) (Report, error) {
		p, err := a.PlanStage(ctx, []string{Mounted("old")})
		if err == nil {
			err = a.Submit(ctx, p)
		}
		return Report{}, err
	})
	w.Write("new", Contents("new", 5000))
	w.Sync()
	p := w.Process()
	p.SetHook(o.hook)
	w.StartAgentIn(p)
	w.Await("the copy and the recall", time.Minute, func() bool {
		return w.Stat("old").Offline == 0 && w.Ls("new").State == Releasable.String()
	})
	w.Await("the end of all jobs", time.Minute, func() bool {
		var jobs []*state.Job
		w.Run(func(ctx context.Context, a *Archive) (_ Report, err error) {
			jobs, err = a.Queue.Snapshot(ctx, "")
			return Report{}, err
		})
		return len(jobs) == 0
	})
}
