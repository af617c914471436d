// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// releasedObjects makes released files, each in an object of its own.
func releasedObjects(w *World, pattern string, n int) (names []string) {
	OneCopy(w)
	for i := range n {
		names = append(names, fmt.Sprintf(pattern, i))
	}
	w.Released(names...)
	return names
}

// queueAs queues a request under a name, which says whose it is.
func queueAs(request string, names ...string) Command {
	return func(ctx context.Context, a *Archive) (Report, error) {
		var paths []string
		for _, name := range names {
			paths = append(paths, Mounted(name))
		}
		p, err := a.PlanStage(ctx, paths)
		if err != nil {
			return Report{}, err
		}
		batch, _, err := recall.Find(ctx, a.Env, a.Inodes, paths, new(Report))
		if err != nil {
			return Report{}, err
		}
		return p.Report, a.As(ctx, "stage", func(own *Parts) error {
			return own.Recaller.Submit(ctx, request, batch)
		})
	}
}

// slowObjects is a hook that delays one kind of a recall's calls for objects by a second, and
// records them. An agent also reads objects for its copies and dumps.
type slowObjects struct {
	op string

	mu        sync.Mutex
	keys      []string
	now, most int
}

func (r *slowObjects) hook(c simtest.Call, do func() error) error {
	if c.Op != r.op || !strings.HasPrefix(c.Name, destination.ObjectsPrefix) ||
		!strings.Contains(simtest.Callers(20), "recall/") {
		return do()
	}
	r.mu.Lock()
	r.keys = append(r.keys, c.Name)
	r.now++
	r.most = max(r.most, r.now)
	r.mu.Unlock()
	time.Sleep(time.Second)
	r.mu.Lock()
	r.now--
	r.mu.Unlock()
	return do()
}

func (r *slowObjects) result() (keys []string, most int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.keys), r.most
}

func TestStageUsesAllStreams(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		names := releasedObjects(w, "a%d", 20)
		for _, op := range []string{"store.Stat", "store.Open"} {
			r := &slowObjects{op: op}
			err := FailureOf(RunIn(w.Hooked(r.hook), Stage(".")))
			if keys, most := r.result(); err != nil || len(keys) != len(names) || most != 8 {
				t.Errorf("%d calls of %s, %d at once: %v", len(keys), op, most, err)
			}
			w.Run(Release("."))
		}
	})
}

// TestLongJob: a job of many objects counts as these, lets another user in, and can be cancelled.
func TestLongJob(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		names := releasedObjects(w, "a%d", 67)
		w.Run(queueAs("u1-x", names[1:]...))
		if jobs := w.List(".scoutfs-archive/queue"); len(jobs) != 2+1 { // and the sentinel
			t.Errorf("the queue has %v", jobs)
		}
		w.Run(queueAs("u2-x", names[0]))
		if ls, status := w.Ls(names[0]).Position, w.Status().Requests[1].Position; ls != 67 || status != 67 {
			t.Errorf("the positions are %d and %d", ls, status)
		}
		r := &slowObjects{op: "store.Open"}
		w.StartAgentIn(w.Hooked(r.hook))
		time.Sleep(2500 * time.Millisecond)
		if report := w.Run(cancelRequest("u1-x")); report.Objects != 66 {
			t.Errorf("cancel: %+v", report)
		}
		time.Sleep(10 * time.Second)
		if keys, _ := r.result(); len(keys) != 3*8 || online(w.Node, names[:1]) != 1 || len(w.Status().Requests) > 0 {
			t.Errorf("%d objects were read, and %d of the second user", len(keys), online(w.Node, names[:1]))
		}
	})
}

// TestShortJobsShareAListing: release 0.3 queues a job for each object.
func TestShortJobsShareAListing(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		names := releasedObjects(w, "a%d", 20)
		queue := w.Stat(".scoutfs-archive/queue").Ino
		var listings atomic.Int64
		r := &slowObjects{op: "store.Open"}
		p := w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "ReadDir" && c.Ino == queue {
				listings.Add(1)
			}
			return r.hook(c, do)
		})
		_, err := RunIn(p, func(ctx context.Context, a *Archive) (Report, error) {
			return Report{}, a.As(ctx, "test", func(own *Parts) (err error) {
				spec := state.JobSpec{Kind: state.RecallJob, Group: "old", Due: a.Env.Now(),
					Destination: "copy1"}
				for _, name := range names {
					err = env.First(err, own.Worker.Add(spec, []format.Ino{w.Stat(name).Ino}))
				}
				return env.First(err, own.Recaller.RecallDue(ctx, "copy1"))
			})
		})
		if _, most := r.result(); err != nil || most != 8 || listings.Load() > 10 ||
			online(w.Node, names) != len(names) {
			t.Errorf("%d listings, %d reads at once, %d files: %v", listings.Load(), most, online(w.Node, names), err)
		}
	})
}

// TestUsersShareCartridges: two users have half of each of four cartridges, and two agents run.
func TestUsersShareCartridges(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		names := releasedObjects(w, "a%d", 48)
		w.Site.SetStore(SimTape, w.Store1)
		w.EditPolicy(`"`+Store1+`"`, `"`+SimTape+`"`)
		positions := make(map[string]string)
		for i, name := range names {
			positions[destination.ObjectKey(w.Ls(name).Copies[0].Object)] = fmt.Sprintf("T%d:%02d", i%4, 99-i)
		}
		second := w.Another("second")
		for _, drives := range []int{1, 2} {
			w.Store1.Set(simtest.Condition{Positions: positions, Traits: objects.Traits{Drives: drives}})
			r := &slowObjects{op: "store.Open"}
			agents := []*RunningAgent{w.StartAgentIn(w.Hooked(r.hook)), second.StartAgentIn(second.Hooked(r.hook))}
			time.Sleep(time.Second / 2)
			w.Run(queueAs("u1-x", names[:24]...), queueAs("u2-x", names[24:]...))
			w.Await("the files", 2*time.Minute, func() bool { return online(w.Node, names) == len(names) })
			keys, most := r.result()
			loads, rewinds := 0, 0
			lastRead := make(map[string]int) // by cartridge
			for i, key := range keys {
				cartridge := positions[key][:2]
				if last, ok := lastRead[cartridge]; !ok || i-last >= 2*drives {
					loads++
				} else if positions[key] < positions[keys[last]] {
					rewinds++
				}
				lastRead[cartridge] = i
			}
			t.Logf("%d drives: %d loads, %d rewinds", drives, loads, rewinds)
			if loads+rewinds > 8 || most != drives {
				t.Errorf("%d reads at once, and at most 8 loads and rewinds are allowed", most)
			}
			if err := env.First(agents[0].Stop(), agents[1].Stop()); err != nil {
				t.Fatal(err)
			}
			w.Run(Release("."))
		}
	})
}
