// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/internal/simtest"
	"scoutfs/internal/test/testvolume"
)

// The addresses of the destinations copy1 and copy2.
const (
	store1 = "/store1"
	store2 = "/store2"
)

// world is a volume with an archive in fake time. It has the methods of its first host.
type world struct {
	*host
	store1, store2 *simtest.Store
}

// host is a mount. It has the methods of [simtest.User], and runs commands and agents.
type host struct {
	*simtest.Host
	t    testing.TB
	site *simtest.Site
	vol  *testvolume.Volume
}

// simulate runs a test in a world whose archive has two destinations and the policy of init.
func simulate(t *testing.T, test func(t *testing.T, w *world)) {
	t.Helper()
	simulateWith(t, testvolume.Options{}, test)
}

func simulateWith(t *testing.T, o testvolume.Options, test func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newWorld(t, o)) })
}

func newWorld(t testing.TB, o testvolume.Options) *world {
	t.Helper()
	site := simtest.NewSite(t)
	w := &world{newHost(t, site, "first", testvolume.New(t, o)), site.Store(store1), site.Store(store2)}
	p := w.Process()
	defer p.Kill()
	if _, err := initialize(p.Ctx, p.Env, []string{store1, store2}, false); err != nil {
		t.Fatalf("init: %v", err)
	}
	return w
}

func newHost(t testing.TB, site *simtest.Site, name string, vol *testvolume.Volume) *host {
	t.Helper()
	return &host{site.Host(name, vol), t, site, vol}
}

// another mounts the same volume on a new host.
func (h *host) another(name string) *host { return newHost(h.t, h.site, name, h.vol) }

// emptyVolume mounts a new volume, which has no archive, on a new host.
func (h *host) emptyVolume(name string) *host {
	return newHost(h.t, h.site, name, testvolume.New(h.t, testvolume.Options{}))
}

// command is what `scoutfs archive` does with an open archive. Paths are from the root of the
// volume.
type command func(context.Context, *Archive) (Report, error)

func runNow(ctx context.Context, a *Archive) (Report, error)  { return a.RunOnce(ctx, true) }
func runOnce(ctx context.Context, a *Archive) (Report, error) { return a.RunOnce(ctx, false) }

func mounted(name string) string { return path.Join(simtest.MountPoint, name) }

func release(name string) command {
	return func(ctx context.Context, a *Archive) (Report, error) { return a.Release(ctx, []string{mounted(name)}) }
}

func stage(name string) command {
	return func(ctx context.Context, a *Archive) (Report, error) {
		p, err := a.PlanStage(ctx, []string{mounted(name)})
		if err != nil {
			return p.Report, err
		}
		if err := a.Submit(ctx, p); err != nil {
			return p.Report, err
		}
		return a.Await(ctx, p, func(int64) {})
	}
}

func task(name string) command {
	return func(ctx context.Context, a *Archive) (Report, error) { return a.Task(ctx, name, TaskOptions{}) }
}

func undelete(name string) command {
	return func(ctx context.Context, a *Archive) (Report, error) {
		return a.Undelete(ctx, mounted(name), false, func(string) {})
	}
}

// commandLimit stops a command that would never finish.
const commandLimit = 12 * time.Hour

// runIn runs a command in a process, which then exits. Its log stays.
func runIn(p *simtest.Process, c command) (Report, error) {
	ctx, cancel := context.WithTimeout(p.Ctx, commandLimit)
	defer cancel()
	defer p.Kill()
	a, err := open(p.Env)
	if err != nil {
		return Report{}, err
	}
	return c(ctx, a)
}

// try runs a command in a new process.
func (h *host) try(c command) (Report, error) { return runIn(h.Process(), c) }

// failureOf returns an error if the command would not exit with 0.
func failureOf(r Report, err error) error {
	if err == nil && r.Failed > 0 {
		return fmt.Errorf("%d failures, the first: %s", r.Failed, r.Error)
	}
	return err
}

// run runs commands that must succeed, and returns the report of the last one.
func (h *host) run(commands ...command) (r Report) {
	h.t.Helper()
	for i, c := range commands {
		var err error
		if r, err = h.try(c); failureOf(r, err) != nil {
			h.t.Fatalf("command %d on %s: %v", i+1, h.Name, failureOf(r, err))
		}
	}
	return r
}

// runningAgent is the process of an agent.
type runningAgent struct {
	*simtest.Process
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid when done is closed
}

// startAgent starts an agent. It is killed when the test finishes.
func (h *host) startAgent() *runningAgent { return h.startAgentIn(h.Process()) }

// startAgentIn is startAgent for a process that has a hook or a wrong clock from the start.
func (h *host) startAgentIn(p *simtest.Process) *runningAgent {
	ctx, cancel := context.WithCancel(p.Ctx)
	g := &runningAgent{Process: p, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(g.done)
		defer p.Kill()
		var a *Archive
		if a, g.err = open(p.Env); g.err == nil {
			g.err = a.Run(ctx)
		}
	}()
	h.t.Cleanup(func() { p.Kill(); <-g.done })
	return g
}

// stop stops an agent as SIGTERM does, and returns its error.
func (g *runningAgent) stop() error {
	g.cancel()
	<-g.done
	return g.err
}

// ls describes a regular file.
func (h *host) ls(name string) (s *FileStatus) {
	h.t.Helper()
	h.run(func(ctx context.Context, a *Archive) (Report, error) {
		return a.List(ctx, []string{mounted(name)}, func(f *FileStatus) error { s = f; return nil })
	})
	if s == nil {
		h.t.Fatalf("ls does not show %s", name)
	}
	return s
}

func (h *host) status() (s *Status) {
	h.t.Helper()
	h.run(func(_ context.Context, a *Archive) (_ Report, err error) { s, err = a.Status(); return Report{}, err })
	return s
}

func (h *host) expectState(want State, names ...string) {
	h.t.Helper()
	for _, name := range names {
		if s := h.ls(name); s.State != want.String() {
			h.t.Fatalf("%s is %s, want %v; next: %q", name, s.State, want, s.Next)
		}
	}
}

// expectData reads a file, so a released one needs an agent.
func (h *host) expectData(name string, want []byte) {
	h.t.Helper()
	if got := h.Read(name); !bytes.Equal(got, want) {
		h.t.Fatalf("%s has %d bytes %.20q, want %d bytes %.20q", name, len(got), got, len(want), want)
	}
}

// await lets fake time pass until a condition holds. An idle agent costs CPU time for each fake
// second, so tests should shorten the times of the policy, or jump the clock, instead of waiting
// days.
func (h *host) await(what string, limit time.Duration, holds func() bool) {
	h.t.Helper()
	for start := time.Now(); !holds(); time.Sleep(time.Second) {
		if time.Since(start) > limit {
			h.t.Fatalf("after %v: still waiting for %s", limit, what)
		}
	}
}

// tryRestore restores into the volume of h.
func (h *host) tryRestore(takeOver bool, addresses ...string) (Report, error) {
	p := h.Process()
	defer p.Kill()
	return restoreVolume(p.Ctx, p.Env, addresses, time.Time{}, takeOver)
}

// restore restores into a new volume, which must succeed, and returns its host.
func (h *host) restore(takeOver bool, addresses ...string) *host {
	h.t.Helper()
	restored := h.emptyVolume("restored")
	if err := failureOf(restored.tryRestore(takeOver, addresses...)); err != nil {
		h.t.Fatalf("restore from %v: %v", addresses, err)
	}
	return restored
}

// contents returns bytes that depend on a name and occur nowhere else, so [simtest.Store.Rot] finds
// them.
func contents(name string, size int) []byte {
	b, rng := make([]byte, size), rand.NewPCG(xxhash.Sum64String(name), 0)
	for i := range b {
		b[i] = byte(rng.Uint64())
	}
	return b
}

func TestRoundTrip(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		files := map[string][]byte{"small": contents("small", 100), "dir/large": contents("large", 300_000)}
		for name, data := range files {
			w.As(1000, 100).Write(name, data)
		}
		w.Symlink("dir/large", "link")
		w.SetXattr("small", "user.color", "red")
		w.expectState(Pending, "small", "dir/large")
		w.run(runNow)
		w.expectState(Releasable, "small", "dir/large")
		w.run(release("."))
		w.expectState(Released, "small", "dir/large")

		for _, h := range []*host{w.another("second"), w.restore(false, store2)} {
			agent := h.startAgent()
			for name, data := range files {
				h.expectData(name, data)
			}
			if h.Readlink("link") != "dir/large" || h.Xattrs("small")["user.color"] != "red" || h.Stat("dir").
				UID != 1000 {
				t.Errorf("%s has lost a link, an xattr or an owner", h.Name)
			}
			if err := agent.stop(); err != nil {
				t.Errorf("the agent on %s: %v", h.Name, err)
			}
		}
	})
}
