// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package archiverig runs the commands and agents of the archiver in fake time, for the tests of
// all its parts. A test begins with [Simulate], and TestRoundTrip in package archive is an example.
package archiverig

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testvolume"
)

// The simulation of the archiver: see doc/design/testing.md#the-archiver.
//
//	simrun_test.go     the processes of a run
//	simkinds_test.go   the kinds of destinations
//	simsteps_test.go   what the administrator does
//	simusers_test.go   the writers, and the model of their files
//	simfaults_test.go  what happens at a call, and the rules that each call must keep
//	simcheck_test.go   recall and restore from the snapshot after a step
//	simbusy_test.go    a file that is overwritten during its copies
//	simrewind_test.go  the old contents of a file, which must outlast the repacks
//	simrefill_test.go  a lost destination, which must restore alone once it is called complete
//	simimport_test.go  a source, which is switched off as soon as the status allows that
//	simfork_test.go    clones, rollbacks, and the take-over by an old trial of a restore
//	simplant_test.go   faults that the simulation must find

// Campaign chooses the long forms of the random tests.
var Campaign = flag.Bool("campaign", false, "run the long form of the simulation")

// SimBlow is what happens at a call.
type SimBlow string

const (
	KillBefore  SimBlow = "kill-before"
	KillAfter   SimBlow = "kill-after"
	FailBefore  SimBlow = "fail-before"
	FailAfter   SimBlow = "fail-after" // the call takes effect, and reports an error
	ShortPause  SimBlow = "pause"      // beyond the lease, and into the step after the next
	LongPause   SimBlow = "long-pause" // until the agents have to settle
	CrashHost   SimBlow = "crash"      // after the call; the volume is mounted again
	ClockAhead  SimBlow = "clock-ahead"
	ClockBehind SimBlow = "clock-behind"
	Overtake    SimBlow = "overtake" // the call waits while the owner overwrites the file, or all files
	Outrun      SimBlow = "outrun"   // and until an agent has copied the new version
)

const (
	SimCopyMark    = "scoutfs.hide.archive.copy."
	SimLeavingMark = "scoutfs.hide.archive.damaged.leaving."
)

// SimTape is the address of the second destination in the runs in which a program serves it.
const SimTape = "exec:tape"

// SimLease is a little more than the time after which a silent worker counts as dead.
const SimLease = 125 * time.Second

// The addresses of the destinations copy1 and copy2.
const (
	Store1 = "/store1"
	Store2 = "/store2"
)

// World is a volume with an archive in fake time. It has the methods of its first host.
type World struct {
	*Node
	Store1, Store2 *simtest.Store
}

// Node is a mount. It has the methods of [simtest.User], and runs commands and agents.
type Node struct {
	*simtest.Host
	T    testing.TB
	Site *simtest.Site
	Vol  *testvolume.Volume
}

// Simulate runs a test in a world whose archive has two destinations and the policy of init.
func Simulate(t *testing.T, test func(t *testing.T, w *World)) {
	t.Helper()
	SimulateWith(t, testvolume.Options{}, test)
}

// SimulateWith is [Simulate] with the options of the volume.
func SimulateWith(t *testing.T, o testvolume.Options, test func(t *testing.T, w *World)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, NewWorld(t, o)) })
}

// NewWorld makes a volume, and runs init on it.
func NewWorld(t testing.TB, o testvolume.Options) *World {
	t.Helper()
	site := simtest.NewSite(t)
	w := &World{NewNode(t, site, "first", testvolume.New(t, o)), site.Store(Store1), site.Store(Store2)}
	p := w.Process()
	defer p.Kill()
	if _, err := Initialize(p.Ctx, p.Env, []string{Store1, Store2}, false); err != nil {
		t.Fatalf("init: %v", err)
	}
	return w
}

// NewNode mounts a volume on a new host.
func NewNode(t testing.TB, site *simtest.Site, name string, vol *testvolume.Volume) *Node {
	t.Helper()
	return &Node{site.Host(name, vol), t, site, vol}
}

// Another mounts the same volume on a new host.
func (h *Node) Another(name string) *Node { return NewNode(h.T, h.Site, name, h.Vol) }

// EmptyVolume mounts a new volume, which has no archive, on a new host.
func (h *Node) EmptyVolume(name string) *Node {
	return NewNode(h.T, h.Site, name, testvolume.New(h.T, testvolume.Options{}))
}

// Command is what `scoutfs archive` does with an open archive. Paths are from the root of the
// volume.
type Command func(context.Context, *archive.Archive) (archive.Report, error)

// RunNow is `run --now`.
func RunNow(ctx context.Context, a *archive.Archive) (archive.Report, error) {
	return a.RunOnce(ctx, true)
}

// RunOnce is `run --once`.
func RunOnce(ctx context.Context, a *archive.Archive) (archive.Report, error) {
	return a.RunOnce(ctx, false)
}

// Mounted returns the path of a file on the host.
func Mounted(name string) string { return path.Join(simtest.MountPoint, name) }

// Release is `release` for a path.
func Release(name string) Command {
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.Release(ctx, []string{Mounted(name)})
	}
}

// Stage is `stage` for a path, and waits for the recalls.
func Stage(name string) Command {
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		p, err := a.PlanStage(ctx, []string{Mounted(name)})
		if err != nil {
			return p.Report, err
		}
		if err := a.Submit(ctx, p); err != nil {
			return p.Report, err
		}
		return a.Await(ctx, p, func(int64) {})
	}
}

// Task is the command of a periodic task, such as `dump`.
func Task(name string) Command {
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.Task(ctx, name, archive.TaskOptions{})
	}
}

// Undelete is `undelete` for a path.
func Undelete(name string) Command {
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.Undelete(ctx, Mounted(name), false, func(string) {})
	}
}

// CommandLimit stops a command that would never finish.
const CommandLimit = 12 * time.Hour

// RunIn runs a command in a process, which then exits. Its log stays.
func RunIn(p *simtest.Process, c Command) (archive.Report, error) {
	ctx, cancel := context.WithTimeout(p.Ctx, CommandLimit)
	defer cancel()
	defer p.Kill()
	a, err := archive.OpenIn(p.Env)
	if err != nil {
		return archive.Report{}, err
	}
	return c(ctx, a)
}

// Attempt runs a command in a new process.
func (h *Node) Attempt(c Command) (archive.Report, error) { return RunIn(h.Process(), c) }

// FailureOf returns an error if the command would not exit with 0.
func FailureOf(r archive.Report, err error) error {
	if err == nil && r.Failed > 0 {
		return fmt.Errorf("%d failures, the first: %s", r.Failed, r.Error)
	}
	return err
}

// Run runs commands that must succeed, and returns the report of the last one.
func (h *Node) Run(commands ...Command) (r archive.Report) {
	h.T.Helper()
	for i, c := range commands {
		var err error
		if r, err = h.Attempt(c); FailureOf(r, err) != nil {
			h.T.Fatalf("command %d on %s: %v", i+1, h.Name, FailureOf(r, err))
		}
	}
	return r
}

// RunningAgent is the process of an agent.
type RunningAgent struct {
	*simtest.Process
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid when done is closed
}

// StartAgent starts an agent. It is killed when the test finishes.
func (h *Node) StartAgent() *RunningAgent { return h.StartAgentIn(h.Process()) }

// StartAgentIn is startAgent for a process that has a hook or a wrong clock from the start.
func (h *Node) StartAgentIn(p *simtest.Process) *RunningAgent {
	ctx, cancel := context.WithCancel(p.Ctx)
	g := &RunningAgent{Process: p, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(g.done)
		defer p.Kill()
		var a *archive.Archive
		a, g.err = archive.OpenIn(p.Env)
		if g.err == nil {
			g.err = a.Run(ctx)
		}
	}()
	h.T.Cleanup(func() { p.Kill(); <-g.done })
	return g
}

// Stop stops an agent as SIGTERM does, and returns its error.
func (g *RunningAgent) Stop() error {
	g.cancel()
	<-g.done
	return g.err
}

// Ls describes a regular file.
func (h *Node) Ls(name string) (s *archive.FileStatus) {
	h.T.Helper()
	h.Run(func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.List(ctx, []string{Mounted(name)}, func(f *archive.FileStatus) error { s = f; return nil })
	})
	if s == nil {
		h.T.Fatalf("ls does not show %s", name)
	}
	return s
}

// Status returns what `status` shows.
func (h *Node) Status() (s *archive.Status) {
	h.T.Helper()
	h.Run(func(_ context.Context, a *archive.Archive) (_ archive.Report, err error) {
		s, err = a.Status()
		return archive.Report{}, err
	})
	return s
}

// ExpectState demands that `ls` shows files in a state.
func (h *Node) ExpectState(want archive.State, names ...string) {
	h.T.Helper()
	for _, name := range names {
		if s := h.Ls(name); s.State != want.String() {
			h.T.Fatalf("%s is %s, want %v; next: %q", name, s.State, want, s.Next)
		}
	}
}

// ExpectData reads a file, so a released one needs an agent.
func (h *Node) ExpectData(name string, want []byte) {
	h.T.Helper()
	if got := h.Read(name); !bytes.Equal(got, want) {
		h.T.Fatalf("%s has %d bytes %.20q, want %d bytes %.20q", name, len(got), got, len(want), want)
	}
}

// Await lets fake time pass until a condition holds. An idle agent costs CPU time for each fake
// second, so tests should shorten the times of the policy, or jump the clock, instead of waiting
// days.
func (h *Node) Await(what string, limit time.Duration, holds func() bool) {
	h.T.Helper()
	for start := time.Now(); !holds(); time.Sleep(time.Second) {
		if time.Since(start) > limit {
			h.T.Fatalf("after %v: still waiting for %s", limit, what)
		}
	}
}

// TryRestore restores into the volume of h.
func (h *Node) TryRestore(takeOver bool, addresses ...string) (archive.Report, error) {
	p := h.Process()
	defer p.Kill()
	return archive.RestoreIn(p.Ctx, p.Env, addresses, time.Time{}, takeOver)
}

// Restore restores into a new volume, which must succeed, and returns its host.
func (h *Node) Restore(takeOver bool, addresses ...string) *Node {
	h.T.Helper()
	restored := h.EmptyVolume("restored")
	if err := FailureOf(restored.TryRestore(takeOver, addresses...)); err != nil {
		h.T.Fatalf("restore from %v: %v", addresses, err)
	}
	return restored
}

// Contents returns bytes that depend on a name and occur nowhere else, so [simtest.Store.Rot] finds
// them.
func Contents(name string, size int) []byte {
	b, rng := make([]byte, size), rand.NewPCG(xxhash.Sum64String(name), 0)
	for i := range b {
		b[i] = byte(rng.Uint64())
	}
	return b
}
