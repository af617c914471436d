// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/state"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
)

// startAgents archives a file, and starts an agent on the host of w and on each other one.
func startAgents(w *World, others ...*Node) (agents []*RunningAgent) {
	w.Write("f", Contents("f", 1000))
	w.Run(RunNow)
	for _, h := range append([]*Node{w.Node}, others...) {
		agents = append(agents, h.StartAgent())
		time.Sleep(time.Second)
	}
	time.Sleep(10 * time.Minute)
	return agents
}

func writesIn(w *World, d time.Duration) int64 {
	writes := func() int64 { return w.Vol.Meta.Counters().Writes + w.Vol.Data.Counters().Writes }
	before := writes()
	time.Sleep(d)
	return writes() - before
}

// expectLiving checks how many workers a new process on a host takes for alive.
func expectLiving(h *Node, want int) {
	h.T.Helper()
	e := h.Process().Env
	dir, err := state.Open(e)
	var alive []state.WorkerNote
	if err == nil {
		alive, _, err = state.NewQueue(e, dir).Workers()
	}
	if len(alive) != want || err != nil {
		h.T.Errorf("%s sees %d living workers, want %d: %v", h.Name, len(alive), want, err)
	}
}

func TestIdleAgentsWriteNothing(t *testing.T) {
	testenv.Slow(t)
	for _, agents := range []int{1, 3} {
		t.Run(fmt.Sprint(agents), func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				var others []*Node
				for i := 1; i < agents; i++ {
					others = append(others, w.Another(fmt.Sprint("host", i)))
				}
				startAgents(w, others...)
				if n := writesIn(w, 10*time.Minute); n != 0 {
					t.Errorf("%d writes to the devices, want 0", n)
				}
				for _, h := range append(others, w.Node) {
					expectLiving(h, agents)
					h.ExpectFaults()
				}
			})
		})
	}
}

// An idle agent that is killed or stopped is missed as soon as a busy one.
func TestIdleAgentIsMissed(t *testing.T) {
	testenv.Slow(t)
	for name, strike := range map[string]func(*RunningAgent){
		"killed":  (*RunningAgent).Kill,
		"stopped": func(g *RunningAgent) { g.Pause(time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				other := w.Another("other")
				strike(startAgents(w, other)[0])
				time.Sleep(4 * state.Heartbeat)
				w.ExpectFaults("archive_no_agent")
				time.Sleep(90 * time.Second)
				if left := w.List(".scoutfs-archive/members"); len(left) != 1 {
					t.Errorf("the workers %q are left, want one", left)
				}
				expectLiving(w.Node, 1)
			})
		})
	}
}

// Agents renew their notes while one of them cannot read the gauges, as those of release 0.7.
func TestAgentWithoutGauges(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		startAgents(w)
		apart := w.Another("apart")
		apart.HasLocalLocks = true
		agent := apart.StartAgent()
		for range 10 {
			time.Sleep(3 * state.Heartbeat)
			expectLiving(apart, 2)
			expectLiving(w.Node, 2)
		}
		if err := agent.Stop(); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		if n := writesIn(w, 5*time.Minute); n != 0 {
			t.Errorf("%d writes after that agent has left, want 0", n)
		}
	})
}

// With a full metadata device an agent starts, says why it cannot recall, and works once there is
// space.
func TestAgentOnFullMetadata(t *testing.T) {
	SimulateWith(t, testvolume.Options{MetaSize: 4 << 30}, func(t *testing.T, w *World) {
		w.Released("a")
		second := w.Another("second") // the reserve for two mounts is larger than the device
		time.Sleep(30 * time.Second)
		agent := w.StartAgent()
		time.Sleep(time.Second)
		err := w.Within(time.Minute).Try(func(u simtest.User) { u.Read("a") })
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("the read returns %v, want ENOSPC", err)
		}
		for _, want := range []string{"yet, because ", "programs get an error: "} {
			if !strings.Contains(agent.Log(), want+env.FullMetadata) {
				t.Errorf("the log lacks %q", want+env.FullMetadata)
			}
		}
		w.ExpectFaults("archive_no_agent")
		second.Mount.Unmount()
		time.Sleep(time.Minute)
		w.ExpectData("a", Contents("a", 1000))
		w.ExpectFaults()
		if err := agent.Stop(); err != nil {
			t.Error(err)
		}
	})
}
