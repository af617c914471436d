// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/env"
	"scoutfs/archive/sealed"
	"scoutfs/base/syncs"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testvolume"
)

// simPatience is the time in which a command must finish, and in which the agents must settle.
const simPatience = 20 * time.Minute

// simCase says what one run of the simulation does.
type simCase struct {
	seed   uint64 // of the writers, and of the kind of the second destination
	isCalm bool   // the writers do no random operations, and the agents have time after each part of a step
	faults []simFault
	plant  func(*env.Env)   // breaks a rule in each process but a restore; may be nil
	steps  string           // the names of those that it plays; default: all
	census map[simPlace]int // gets the number of calls of each site in each step; may be nil
}

// command returns the command that plays a case again.
func (c simCase) command() string {
	var faults []string
	for _, f := range c.faults {
		faults = append(faults, f.String())
	}
	// In another package, go test would find no such test and report success.
	pkg := strings.TrimSuffix(reflect.TypeFor[simCase]().PkgPath(), "_test")
	return fmt.Sprintf("SEED=%d PLAY='%s' FAULTS='%s;' go test %s -run TestSimStorm",
		c.seed, c.steps, strings.Join(faults, ";"), pkg)
}

// simMachine is a host that mounts the volume again after a crash.
type simMachine struct{ now atomic.Pointer[Node] }

func (m *simMachine) host() *Node { return m.now.Load() }

// simRun is two agents on two mounts, three writers, and an administrator that follows simSteps.
type simRun struct {
	simCase
	t        *testing.T
	world    *World
	second   string       // the address of the second destination
	keys     *sealed.Ring // the saved ones; nil if the destinations are plain
	a, b     *simMachine
	writers  []*simWriter
	mounting env.Lock
	uids     atomic.Uint32

	ctx              context.Context // of the agents
	agents, commands sync.WaitGroup

	mu           sync.Mutex
	step         int
	files        []*simFile
	armed        []simFault
	fired        int
	paused       map[*simtest.Process]int // until the start of a step
	pausedAt     time.Time
	keepsDeleted bool     // no repack can have deleted the copies of a deleted file
	owesCopies   bool     // this step has asked for more copies, and no backup has succeeded since
	isDisowned   bool     // another volume has the destinations
	busy         *simFile // changes before each read of the archiver; may be nil
	past         simPast
	imported     map[string][]byte // nil until their source is switched off
	story        []string
	problems     []string
}

func (r *simRun) locked(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fn()
}

// notef needs r.mu.
func (r *simRun) notef(format string, args ...any) {
	r.story = append(r.story, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func (r *simRun) problem(format string, args ...any) {
	r.locked(func() {
		r.problems = append(r.problems, fmt.Sprintf(format, args...))
		r.notef("PROBLEM: "+format, args...)
	})
}

func (r *simRun) countFired() (n int) {
	r.locked(func() { n = r.fired })
	return n
}

func (r *simRun) hasFired() bool { return r.countFired() > 0 }

func (r *simRun) hasProblem() (has bool) {
	r.locked(func() { has = len(r.problems) > 0 })
	return has
}

// play runs a case, and calls judge with the result before the test finishes.
func (c simCase) play(t *testing.T, judge func(t *testing.T, r *simRun)) {
	t.Log("repeat with", c.command()) // first, since the test program may not survive the run
	synctest.Test(t, func(t *testing.T) {
		r := newSimRun(t, c)
		var stop context.CancelFunc
		r.ctx, stop = context.WithCancel(context.Background())
		for _, m := range []*simMachine{r.a, r.b} {
			r.agents.Go(func() { r.keepAgent(m, func() bool { return true }) })
		}
		var snapshots []*simSnapshot
		for i, step := range simSteps {
			if c.steps != "" && !slices.Contains(strings.Fields(c.steps), step.name) {
				continue
			}
			r.begin(i)
			step.run(r)
			// Before its first fault a run is like the one without faults.
			if step.name != "take-over" && (r.hasFired() || len(c.faults) == 0) {
				snapshots = append(snapshots, r.snapshot())
			}
			if r.hasProblem() {
				break
			}
		}
		r.locked(func() { r.armed, r.census = nil, nil })
		r.resume(len(simSteps))
		r.commands.Wait()
		stop()
		r.agents.Wait()
		r.world.Vol.Close()
		if c.plant != nil && len(snapshots) > 0 { // the damage stays
			snapshots = snapshots[len(snapshots)-1:]
		}
		for _, s := range snapshots {
			if !r.hasProblem() {
				s.check()
			}
		}
		judge(t, r)
	})
}

func newSimRun(t *testing.T, c simCase) *simRun {
	r := &simRun{
		simCase: c, t: t, a: new(simMachine), b: new(simMachine),
		mounting: env.NewLock(1), paused: make(map[*simtest.Process]int), keepsDeleted: true,
	}
	switch c.seed / 4 % 4 {
	case 1:
		r.world, r.keys = NewSealedWorld(t, Compressed, BothForms)
	case 3:
		r.world, r.keys = NewSealedWorld(t, Compressed, Encrypted)
	default:
		r.world = NewWorld(t, testvolume.Options{})
	}
	r.setSecondKind()
	r.a.now.Store(r.world.Node)
	r.b.now.Store(r.world.Another("second"))
	r.uids.Store(1000)
	r.world.Site.PieceSize = 8 << 10
	r.world.EditPolicy(`size = "256M"`, `size = "100K"`, `wait = "5m"`, `wait = "2s"`, `age = "4m"`, `age = "1s"`,
		`# segment_size = "16G"`, `segment_size = "16K"`,
		`min_age = "10m"`, `min_age = "3s"`, "\ncopies = ", "\nfixity = \"sha256\"\ncopies = ")
	for i, m := range []*simMachine{r.a, r.b, r.b} {
		dir := fmt.Sprint("w", i)
		r.world.Mkdir(dir + "/d0")
		r.writers = append(r.writers, &simWriter{
			simRun: r, machine: m, dir: dir, sub: dir + "/d0", lock: env.NewLock(1),
			rng: rand.New(rand.NewPCG(c.seed, uint64(i))),
		})
	}
	r.world.Sync()
	return r
}

// begin starts a step. It first lets the lease of a paused process run out.
func (r *simRun) begin(step int) {
	var pausedAt time.Time
	r.locked(func() { pausedAt = r.pausedAt })
	time.Sleep(time.Until(pausedAt.Add(SimLease)))
	r.locked(func() {
		r.step = step
		r.owesCopies = false
		r.notef("step %s", simSteps[step].name)
		for _, f := range r.faults {
			if f.step == simSteps[step].name {
				r.armed = append(r.armed, f)
			}
		}
	})
	r.resume(step)
}

func (r *simRun) resume(step int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p, until := range r.paused {
		if until <= step {
			p.Pause(0)
			delete(r.paused, p)
		}
	}
}

// process starts a process whose calls can meet faults. m is nil for a host of another volume.
func (r *simRun) process(role string, m *simMachine, h *Node) *simtest.Process {
	p := h.Process()
	w := &simWatch{simRun: r, p: p, role: role, machine: m, intents: make(map[string]bool)}
	r.locked(func() { w.isLate = r.isDisowned && m != nil || role == "stale" })
	p.SetHook(w.hook)
	if m == nil {
		p.Env.Keys = r.keys
	}
	if r.plant != nil && role != "restore" {
		r.plant(p.Env)
	}
	return p
}

// keepAgent runs an agent while it is wanted, and starts it again as systemd does.
func (r *simRun) keepAgent(m *simMachine, isWanted func() bool) {
	for ; r.ctx.Err() == nil && isWanted(); syncs.Sleep(r.ctx, 2*time.Second) {
		p := r.process("agent", m, m.host())
		stop := context.AfterFunc(r.ctx, p.Kill)
		a, err := OpenIn(p.Env)
		if err == nil {
			err = a.Run(p.Ctx)
		}
		if r.ctx.Err() == nil && !r.hasFired() {
			r.problem("an agent exits: %v", err)
		}
		stop()
		p.Kill()
	}
}

// simJob is a part of a step. The step goes on without it if it calls leave.
type simJob func(leave func())

// together runs jobs at the same time, while each writer does some random operations.
func (r *simRun) together(operations int, jobs ...simJob) {
	var step sync.WaitGroup
	if r.isCalm {
		operations = 0
		defer time.Sleep(3 * time.Second)
	}
	for _, w := range r.writers {
		step.Go(func() { w.work(operations) })
	}
	for _, job := range jobs {
		step.Add(1)
		leave := sync.OnceFunc(step.Done)
		r.commands.Go(func() { defer leave(); job(leave) })
	}
	step.Wait()
}

// try returns a job that runs a command, which may fail. A step does not wait for a paused one.
func (r *simRun) try(role string, m *simMachine, c Command, done func(error)) simJob {
	return func(leave func()) {
		p := r.process(role, m, m.host())
		go func() {
			for since := time.Now(); syncs.Sleep(p.Ctx, time.Second); {
				if r.isPaused(p) {
					since = time.Now()
					leave()
				} else if time.Since(since) > simPatience {
					r.problem("%s on %s does not finish", role, p.Host.Name)
					p.Kill()
				}
			}
		}()
		err := FailureOf(RunIn(p, c))
		r.locked(func() { r.notef("%s on %s, process %d: %v", role, p.Host.Name, p.Env.Process.PID, err) })
		if done != nil {
			done(err)
		}
	}
}

// must is try for a command that fails only after a fault.
func (r *simRun) must(role string, m *simMachine, c Command) simJob {
	return r.try(role, m, c, func(err error) {
		if err != nil && !r.hasFired() {
			r.problem("%s fails: %v", role, err)
		}
	})
}

// backup is `run --now`, which acknowledges all that was written before it.
func (r *simRun) backup(m *simMachine) simJob {
	return func(leave func()) {
		before := make(map[*simFile]simFile)
		var wasOwing bool
		r.locked(func() {
			wasOwing = r.owesCopies
			for _, f := range r.files {
				if !f.isDying {
					before[f] = *f
				}
			}
		})
		r.try("backup", m, RunNow, func(err error) {
			if err != nil && strings.Contains(err.Error(), "has not written") {
				r.problem("the volume takes its own work for that of a stranger: %v", err)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			if err == nil && wasOwing {
				r.owesCopies = false
			}
			for f, then := range before {
				if err == nil && !f.isDying {
					f.acked, f.ackedMoves = max(f.acked, len(then.versions)-1), max(f.ackedMoves, then.moves)
				}
			}
		})(leave)
	}
}

func inTurn(jobs ...simJob) simJob {
	return func(leave func()) {
		for _, job := range jobs {
			job(leave)
		}
	}
}

func (r *simRun) editPolicy(oldNew ...string) {
	defer r.mounting.Acquire()()
	r.a.host().EditPolicy(oldNew...)
	r.a.host().Sync()
}

// report fails the test if the run had a problem.
func (r *simRun) report(t *testing.T) {
	t.Helper()
	if len(r.problems) == 0 {
		return
	}
	t.Errorf("%s\n%s", r.problems[0], strings.Join(slices.Compact(r.story), "\n"))
}
