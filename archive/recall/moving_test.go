// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/state"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// These tests look at the queue of recalls while another process moves a job in it.

func cancelRequest(request string) Command {
	return func(_ context.Context, a *Archive) (Report, error) { return a.Cancel(request) }
}

func loseStores(w *World) {
	w.Store1.Set(simtest.Condition{Down: true})
	w.Store2.Set(simtest.Condition{Down: true})
}

// heldJob is a gateway's recall of the released file "f", which a worker of the archive has. No
// agent finds it due.
type heldJob struct {
	*state.Worker
	job  *state.Job
	inos []format.Ino
}

func withHeldJob(w *World, fn func(*heldJob)) {
	w.Write("f", Contents("f", 1000))
	w.Run(RunNow, Release("f"), func(ctx context.Context, a *Archive) (Report, error) {
		return Report{}, a.As(ctx, "stage", func(own *Parts) error {
			st, err := a.Env.Volume.Lookup(format.RootIno, "f")
			if err != nil {
				return err
			}
			h := &heldJob{Worker: own.Worker, inos: []format.Ino{st.Ino}}
			spec := state.JobSpec{Kind: state.RecallJob, Group: state.GatewayGroup,
				Due: a.Env.Now().Add(time.Minute)}
			jobs, err := h.Hold(spec, h.inos)
			if err == nil {
				h.job = jobs[0]
				setFlags(w.Node, "f", "1")
				fn(h)
			}
			return err
		})
	})
}

// jobMove is what a worker does with its job before another process begins, and meanwhile.
type jobMove struct{ before, meanwhile func(*heldJob) error }

func (h *heldJob) stay() error { return nil }

func (h *heldJob) publish() error { return h.Publish(h.job) }

func (h *heldJob) claim() error {
	jobs, err := h.Queued(state.RecallJob)
	if len(jobs) > 0 {
		_, err = h.Claim(jobs[0])
	}
	return err
}

func (h *heldJob) retry() error {
	return h.Do([]*state.Job{h.job}, func([]*state.Job, []format.Ino) error {
		if h.Exists(h.job) != nil {
			return nil
		}
		return h.Add(h.job.JobSpec, h.inos)
	})
}

var jobMoves = map[string]jobMove{
	"given back": {(*heldJob).stay, (*heldJob).publish},
	"claimed":    {(*heldJob).publish, (*heldJob).claim},
	"retried":    {(*heldJob).stay, (*heldJob).retry},
}

// forEachMove makes each move before each step at which a command could lose sight of the job.
func forEachMove(t *testing.T, c Command, check func(*testing.T, *World, Report)) {
	for name, move := range jobMoves {
		t.Run(name, func(t *testing.T) {
			step := int64(0)
			for isReached := true; isReached && !t.Failed(); {
				step++
				Simulate(t, func(t *testing.T, w *World) {
					withHeldJob(w, func(h *heldJob) {
						loseStores(w)
						if err := move.before(h); err != nil {
							t.Fatal(err)
						}
						var steps atomic.Int64
						var previous atomic.Value
						p := w.Process()
						p.SetHook(func(call simtest.Call, do func() error) error {
							isListing := call.Op == "Lookup" && call.Name == state.WorkersDir &&
								previous.Load() == state.QueueDir
							isUse := call.Op == "GetXattr" && strings.HasSuffix(call.Name, "inodes") ||
								call.Op == "Remove" && strings.HasPrefix(call.Name, state.RecallJob)
							if call.Op == "Lookup" {
								previous.Store(call.Name)
							}
							if (isListing || isUse) && steps.Add(1) == step {
								if err := move.meanwhile(h); err != nil {
									t.Error(err)
								}
							}
							return do()
						})
						r, _ := RunIn(p, c) // the stores are down
						isReached = steps.Load() >= step
						check(t, w, r)
					})
				})
			}
			if t.Failed() || step < 3 {
				t.Errorf("the job has moved at step %d", step)
			}
		})
	}
}

func TestGatewayRequestBesideMovingJob(t *testing.T) {
	testenv.Slow(t)
	forEachMove(t, RunOnce, func(t *testing.T, w *World, _ Report) {
		if r := w.Run(cancelRequest(state.GatewayGroup)); r.Files != 1 {
			t.Errorf("%d recalls were queued", r.Files)
		}
	})
}

func TestCancelBesideMovingJob(t *testing.T) {
	testenv.Slow(t)
	forEachMove(t, cancelRequest(state.GatewayGroup), func(t *testing.T, w *World, r Report) {
		if left := w.Status().Requests; r.Files != 1 || len(left) > 0 {
			t.Errorf("%d recalls were cancelled, and these are left: %v", r.Files, left)
		}
		expectFlags(w.Node, "f", "")
	})
}

func TestJobIsListedOnce(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		withHeldJob(w, func(h *heldJob) {
			if err := h.publish(); err != nil {
				t.Fatal(err)
			}
			p := w.Process()
			a, err := OpenIn(p.Env)
			if err != nil {
				t.Fatal(err)
			}
			p.SetHook(func(call simtest.Call, do func() error) error {
				if call.Op == "Lookup" && call.Name == state.WorkersDir {
					if err := h.claim(); err != nil {
						t.Error(err)
					}
				}
				return do()
			})
			if jobs, err := a.Queue.All(state.RecallJob); err != nil || len(jobs) != 1 {
				t.Errorf("%d jobs, %v", len(jobs), err)
			}
		})
	})
}

// A gateway can ask again for a file whose recall has failed, while the job goes on with other
// files.
func TestGatewayAsksAgainDuringJob(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		withHeldJob(w, func(h *heldJob) {
			w.StartAgent()
			time.Sleep(20 * time.Second)
			w.ExpectState(Released, "f")
			if err := h.Remove(h.job); err != nil {
				t.Fatal(err)
			}
		})
		w.Await("the recall", 2*time.Minute, func() bool { return !w.Ls("f").Offline })
	})
}

// The gateway's second request finds the job that the cancel is about to remove.
func TestGatewayAsksAgainDuringCancel(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		withHeldJob(w, func(h *heldJob) {
			if err := h.publish(); err != nil {
				t.Fatal(err)
			}
			p := w.Process()
			p.SetHook(func(call simtest.Call, do func() error) error {
				if call.Op == "Remove" {
					setFlags(w.Node, "f", "1")
					w.Run(RunOnce)
				}
				return do()
			})
			if _, err := RunIn(p, cancelRequest("all")); err != nil {
				t.Fatal(err)
			}
			expectFlags(w.Node, "f", "")
		})
	})
}

// The agent has just seen that its job is still there, and then queues the next attempt.
func TestCancelJustBeforeRetry(t *testing.T) {
	testenv.Slow(t)
	for look := range int64(4) {
		Simulate(t, func(t *testing.T, w *World) {
			w.Write("f", Contents("f", 1000))
			w.Run(RunNow, Release("f"), func(ctx context.Context, a *Archive) (Report, error) {
				p, err := a.PlanStage(ctx, []string{Mounted("f")})
				if err == nil {
					err = a.Submit(ctx, p)
				}
				return Report{}, err
			})
			loseStores(w)
			var looks, cancelled atomic.Int64
			p := w.Process()
			p.SetHook(func(call simtest.Call, do func() error) error {
				err := do()
				if call.Op == "Lookup" && strings.HasPrefix(call.Name, state.RecallJob+".") && looks.Add(1) == look+1 {
					r, _ := w.Attempt(cancelRequest("all"))
					cancelled.Add(r.Files)
				}
				return err
			})
			w.StartAgentIn(p)
			w.Await("the cancel", time.Minute, func() bool { return cancelled.Load() > 0 })
			time.Sleep(time.Second)
			if left := w.Status().Requests; len(left) > 0 {
				t.Errorf("a cancel after look %d has left %v", look, left)
			}
		})
	}
}
