// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/state"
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
	for first, isReached := int64(1), true; isReached; first++ {
		for _, takesEffect := range []bool{false, true} {
			o := &jobOutage{first: first, takesEffect: takesEffect}
			t.Run(fmt.Sprint(first, takesEffect), func(t *testing.T) { simulate(t, o.play) })
			isReached = o.calls.Load() >= first
		}
	}
}

func (o *jobOutage) play(t *testing.T, w *world) {
	w.setCopies(`{ to = "copy1", age = "0" }`)
	w.EditPolicy(`wait = "5m"`, `wait = "0"`)
	w.archiveAlone("old", 5000)
	w.run(release("old"), func(ctx context.Context, a *Archive) (Report, error) {
		p, err := a.PlanStage(ctx, []string{mounted("old")})
		if err == nil {
			err = a.Submit(ctx, p)
		}
		return Report{}, err
	})
	w.Write("new", contents("new", 5000))
	w.Sync()
	p := w.Process()
	p.SetHook(o.hook)
	w.startAgentIn(p)
	w.await("the copy and the recall", time.Minute, func() bool {
		return w.Stat("old").Offline == 0 && w.ls("new").State == Releasable.String()
	})
	w.await("the end of all jobs", time.Minute, func() bool {
		var jobs []*state.Job
		w.run(func(ctx context.Context, a *Archive) (_ Report, err error) {
			jobs, err = a.queue.Snapshot(ctx, "")
			return Report{}, err
		})
		return len(jobs) == 0
	})
}
