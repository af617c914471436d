// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lifecycle

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// step is the work that owns the mount.
type step uint8

const (
	idle step = iota
	starts
	pauses // the upgrade brings the mount to rest
	rests  // the upgrade waits for HandOver or CancelUpgrade
	saves
	closes
	aborts
	gone // the program has exited or was replaced
)

// world is a machine, and what is true of its daemon by other means.
type world struct {
	m         Machine
	step      step
	fresh     bool // the start is not that of an upgrade
	cancelled bool // the step was told to give up
	offered   bool // requests for upgrades are taken
	requests  int  // for upgrades, without an answer
	leaver    bool // BeginLeaving runs
	devices   bool // AwaitDevices runs

	happened [FoundFenced + 1]bool // the reasons to stop
}

// events returns all that can happen next.
func (w *world) events() (list []Event) {
	if w.step == gone {
		return nil
	}
	list = []Event{Force, Fence}
	for _, e := range []Event{Terminate, Unmounted, FoundFenced} {
		if !w.happened[e] {
			list = append(list, e)
		}
	}
	if w.offered {
		list = append(list, Upgrade)
	}
	if w.devices {
		list = append(list, Detached)
	}
	switch {
	case w.step == starts && w.fresh:
		return append(list, Ready, Unwanted, StartFailed)
	case w.step == starts:
		return append(list, Ready, StartFailed)
	case w.step == pauses:
		return append(list, AtRest, UpgradeFailed)
	case w.step == rests && w.cancelled:
		return append(list, UpgradeFailed)
	case w.step == saves:
		return append(list, Saved)
	case w.step == closes || w.step == aborts:
		return append(list, Finished)
	}
	return list
}

func (w *world) isAborted() bool {
	return w.happened[Force] || w.happened[Fence] || w.happened[FoundFenced]
}

// happen lets an event happen, and returns the rules of the package comment that are broken.
func (w *world) happen(e Event, transition func(*Machine, Event) []Action) (err error) {
	switch e {
	case Terminate, Unmounted, Force, Fence, FoundFenced:
		w.happened[e] = true
	case Upgrade:
		w.requests++
	case AtRest:
		w.step = rests
	case Detached:
		w.devices = false
	default:
		w.step, w.cancelled = idle, false
	}
	for _, a := range transition(&w.m, e) {
		err = errors.Join(err, w.do(a))
	}
	return errors.Join(err, w.check())
}

func (w *world) do(a Action) error {
	next, begins := map[Action]step{
		BeginUpgrade: pauses, HandOver: saves, Close: closes, TakeBack: closes, ForceOff: aborts, CutOff: aborts,
		Exec: gone, ExecLeaving: gone, Quit: gone, Exit: gone,
	}[a]
	cancels := map[Action][]step{CancelStart: {starts}, CancelUpgrade: {pauses, rests}, CancelClose: {closes}}[a]
	switch {
	case a == HandOver && (w.step != rests || w.cancelled), a != HandOver && begins && w.step != idle:
		return fmt.Errorf("rule 1: %v beside another step", a)
	case cancels != nil && !slices.Contains(cancels, w.step):
		return fmt.Errorf("rule 1: %v without its step", a)
	case a == Exec && w.happened[Terminate], a == ExecLeaving && !w.happened[Terminate]:
		return fmt.Errorf("rule 2: %v misinforms the new program", a)
	case w.isAborted() && begins && !slices.Contains([]Action{ForceOff, CutOff, Quit, Exit}, a):
		return fmt.Errorf("rule 3: %v after a forced unmount or a fence", a)
	case begins:
		w.step = next
	}
	switch a {
	case CancelStart, CancelUpgrade, CancelClose:
		w.cancelled = true
	case OfferUpgrades:
		w.offered = true
	case ReportFailure, RefuseSecond, RefuseStopping, RefuseUnserved:
		w.requests--
	case BeginLeaving, StopLeaving:
		w.leaver = a == BeginLeaving
	case AwaitDevices:
		w.devices = true
	}
	return nil
}

// check tests what has to hold whenever the daemon waits for its next event.
func (w *world) check() error {
	upgrades := 0
	if w.step == pauses || w.step == rests || w.step == saves {
		upgrades = 1
	}
	signalled := w.happened[Force] || w.happened[Fence]
	switch {
	case w.step == gone:
	case w.requests != upgrades:
		return fmt.Errorf("rule 4: %d commands wait for %d upgrades", w.requests, upgrades)
	case w.step == rests && !w.cancelled:
		return errors.New("rule 1: the mount stays at rest")
	case w.step == idle && (w.isAborted() || w.happened[Unmounted] && !w.devices):
		return errors.New("rule 2: the daemon does not stop")
	case w.step == idle && w.happened[Terminate] && !w.leaver && !w.devices:
		return errors.New("rule 2: the daemon does not leave")
	case signalled && !w.cancelled && w.step != saves && w.step != aborts:
		return errors.New("rule 2: a step that may wait for a server is not cancelled")
	case w.leaver && (w.step != idle || w.happened[Unmounted]):
		return errors.New("rule 1: the daemon may unmount a later mount of its directory")
	}
	return nil
}

// explore tries all orders of events. It returns the states that it has reached, and the shortest
// order that breaks a rule.
func explore(transition func(*Machine, Event) []Action) (reached map[State]bool, err error) {
	queue := []world{{step: starts, fresh: true}, {m: Resumed(), step: starts}}
	paths := map[world]string{queue[0]: "start", queue[1]: "resume"}
	reached = make(map[State]bool)
	for ; len(queue) > 0; queue = queue[1:] {
		reached[queue[0].m.State()] = true
		for _, e := range queue[0].events() {
			w, path := queue[0], paths[queue[0]]+" "+e.String()
			if err := w.happen(e, transition); err != nil {
				return reached, fmt.Errorf("%s: %w", path, err)
			}
			if paths[w] == "" {
				paths[w], queue = path, append(queue, w)
			}
		}
	}
	return reached, nil
}

func TestAllOrders(t *testing.T) {
	reached, err := explore((*Machine).Step)
	if err != nil {
		t.Fatal(err)
	}
	for s := Starting; s <= Exited; s++ {
		if !reached[s] {
			t.Errorf("no order of events leads to the state %v", s)
		}
	}
}

// TestAllOrdersFindFaults plants a fault against each rule: in one state, the machine takes an
// event for another one, or handles it as in another state.
func TestAllOrdersFindFaults(t *testing.T) {
	for _, c := range []struct {
		in      State
		event   Event
		asIn    State
		asEvent Event
		rule    string
	}{
		{Upgrading, Upgrade, Serving, Upgrade, "rule 1"},
		{Upgrading, Fence, Serving, Fence, "rule 1"},
		{Leaving, Unmounted, Serving, Unmounted, "rule 1"},
		{HandingOver, Terminate, HandingOver, none, "rule 2"},
		{Resuming, Terminate, Resuming, none, "rule 2"},
		{Closing, Force, Closing, none, "rule 2"},
		{HandingOver, Fence, HandingOver, none, "rule 3"},
		{Lingering, Fence, Lingering, Detached, "rule 3"},
		{Leaving, Upgrade, Leaving, none, "rule 4"},
	} {
		_, err := explore(func(m *Machine, e Event) []Action {
			if m.state == c.in && e == c.event {
				m.state, e = c.asIn, c.asEvent
			}
			return m.Step(e)
		})
		if err == nil || !strings.Contains(err.Error(), c.rule) {
			t.Errorf("%v while %v: the search finds %v, want a violation of %s", c.event, c.in, err, c.rule)
		}
	}
}
