// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// world is a table, and what is true of its mounts by other means. Mount i has the rid i+1.
type world struct {
	t         *Table
	mounts    []real
	votes     int  // how many members win an election
	recovery  bool // the server has mounts to wait for
	held      bool // requests for open inodes may wait for AllGreeted
	completed int  // RecoveryComplete was returned so often
}

type real struct {
	item       bool // it belongs to the volume
	mustGreet  bool // the recovery waits for its greeting
	mustReport bool // the recovery waits for its locks
	asked      bool // the server has asked for its locks
	fenced     bool // it can write nothing any more, and is not reclaimed yet
	released   bool // the same because Depart has returned it
	silent     bool // it has not responded since it was to be fenced
	hung       bool // nor have its devices
	seen       bool // an agent may be at work
	failed     bool // the agent has failed, and the request was not renewed
	waits      int  // farewells without an answer
	link       link
	greeting   bool // the server is answering its first greeting

	probed, watched, tried bool
	missed                 int
}

// scratch is a world that is overwritten for each event, so that the search allocates only for
// worlds that are new.
type scratch struct {
	world
	table   Table
	entries [3]mount // of the table; no model has more mounts
}

// set makes the scratch world a copy of w.
func (s *scratch) set(w *world) *world {
	reals, entries := s.mounts[:0], s.table.mounts
	if entries == nil {
		entries = make(map[format.Rid]*mount)
	}
	s.world, s.table = *w, *w.t
	s.t, s.mounts, s.table.mounts = &s.table, append(reals, w.mounts...), entries
	for i := range w.mounts {
		rid := format.Rid(i + 1)
		m := w.t.mounts[rid]
		if m == nil {
			delete(entries, rid)
			continue
		}
		s.entries[i] = *m
		s.entries[i].replies = slices.Clip(m.replies)
		entries[rid] = &s.entries[i]
	}
	return &s.world
}

func (w *world) clone() *world { return new(scratch).set(w) }

// appendKey appends all that has an effect on what may follow.
func (w *world) appendKey(b []byte) []byte {
	b = append(b, byte(w.completed), byte(w.votes), byte(w.t.votes), bits(w.held, w.t.recovery))
	for i, r := range w.mounts {
		b = append(b, bits(r.item, r.mustGreet, r.mustReport, r.asked, r.fenced, r.released, r.probed, r.watched),
			bits(r.tried, r.silent, r.hung, r.seen, r.greeting, r.failed), byte(r.waits), byte(r.missed),
			byte(r.link))
		m := w.t.mounts[format.Rid(i+1)]
		if m == nil {
			b = append(b, 0xff)
			continue
		}
		earlier := 0 // farewells that wait for longer
		if len(m.replies) > 0 {
			for _, o := range w.t.mounts {
				if len(o.replies) > 0 && o.said < m.said {
					earlier++
				}
			}
		}
		b = append(b, byte(m.state), byte(m.fence.Answer), bits(m.fence.Seen, m.fence.Stalled), byte(m.link),
			bits(m.member, m.greeted, m.asked, m.looked, m.probed, m.watched, m.retried), bits(m.greeting),
			byte(min(m.missed, MaxMissed+1)), byte(len(m.replies)), byte(earlier))
	}
	return b
}

func bits(list ...bool) (b byte) {
	for i, f := range list {
		if f {
			b |= 1 << i
		}
	}
	return b
}

// model says which worlds are searched. The first members mounts have a quorum slot, and farewells
// bounds how many of a mount wait for an answer.
type model struct {
	mounts, members, votes, farewells int
	liveness                          bool // with probes and refused greetings
	fences                            int  // how many mounts may have to be fenced
}

func (x model) member(i int) bool { return i < x.members }

// start returns a world in which the mounts of the set known have an item that an earlier server
// wrote.
func (x model) start(known int) *world {
	w := &world{t: New(0, x.votes), mounts: make([]real, x.mounts), votes: x.votes, recovery: known != 0}
	for i := range w.mounts {
		if known&(1<<i) != 0 {
			w.t.Join(format.Rid(i+1), x.member(i), netip.Addr{})
			w.mounts[i] = real{item: true, mustGreet: true, mustReport: true}
		}
	}
	w.t.StartRecovery()
	return w
}

type event struct {
	name string
	arg  int                 // a mount, a set of members, or a number of votes
	do   func(*world) string // returns what is wrong
}

// appendEvents appends all that can happen in a world.
func (x model) appendEvents(list []event, w *world) []event {
	add := func(name string, arg int, do func(*world) string) { list = append(list, event{name, arg, do}) }
	for i := range w.mounts {
		rid, r := format.Rid(i+1), w.mounts[i]
		if !r.item && !r.fenced {
			add("join", i+1, func(w *world) string {
				w.t.Join(rid, x.member(i), netip.Addr{})
				w.mounts[i].item = true
				if i >= x.fences { // fewer states
					w.mounts[i].link = up
					return w.check(w.t.Greeted(rid))
				}
				return ""
			})
		}
		if r.fenced {
			add("reclaimed", i+1, func(w *world) string {
				w.mounts[i] = real{waits: r.waits, watched: r.watched, tried: r.tried}
				return w.check(w.t.Reclaimed(rid))
			})
		}
		if i < x.fences || r.mustReport && !r.asked {
			add("greeted", i+1, func(w *world) string { return w.greeted(i) })
		}
		if r.item && (x.member(i) || i < x.fences) {
			add("connected", i+1, func(w *world) string {
				w.mounts[i].link = up
				w.t.Connected(rid, netip.Addr{})
				return ""
			})
			add("disconnected", i+1, func(w *world) string {
				m := &w.mounts[i]
				m.link, m.greeting, m.probed, m.missed = broken, false, false, 0
				w.t.Disconnected(rid)
				return ""
			})
		}
		if i < x.fences {
			list = x.appendFenceEvents(list, i)
		}
		if x.liveness {
			list = x.appendLivenessEvents(list, w, i)
		}
		add("responded", i+1, func(w *world) string {
			w.mounts[i].responds()
			return w.check(w.t.Responded(rid))
		})
		if r.asked {
			add("locks missing", i+1, func(w *world) string {
				w.mounts[i].asked = false
				w.t.LocksMissing(rid)
				return ""
			})
			add("locks", i+1, func(w *world) string {
				if m := &w.mounts[i]; m.item && !m.fenced { // else the server drops the answer
					m.mustReport, m.asked = false, false
					m.responds()
					return w.check(w.t.LocksReported(rid))
				}
				return ""
			})
		}
		if r.waits < x.farewells {
			add("farewell", i+1, func(w *world) string {
				w.t.Farewell(rid, nil)
				w.mounts[i].waits++
				return ""
			})
		}
	}
	if !slices.ContainsFunc(w.mounts, func(r real) bool { return r.released }) { // one after the other
		add("depart", 0, x.depart)
	}
	for votes := 1; votes <= x.members; votes++ {
		add("votes", votes, func(w *world) string {
			w.votes = votes
			w.t.SetVotes(votes)
			return ""
		})
	}
	return list
}

func (w *world) greeted(i int) string {
	if m := &w.mounts[i]; m.item && !m.fenced {
		m.mustGreet, m.greeting = false, false
		if m.link == noLink {
			m.link = up
		}
		m.responds()
	}
	return w.check(w.t.Greeted(format.Rid(i + 1)))
}

// appendFenceEvents appends the events of a mount's fence request.
func (x model) appendFenceEvents(list []event, i int) []event {
	rid := format.Rid(i + 1)
	add := func(name string, do func(*world, *real) string) {
		list = append(list, event{name, i + 1, func(w *world) string { return do(w, &w.mounts[i]) }})
	}
	for _, name := range []string{"lost", "lost, harmless"} {
		harmless := name != "lost"
		add(name, func(w *world, m *real) string {
			if m.item && !m.fenced && m.link != up {
				m.link = noLink
				if !m.greeting {
					m.fenced = harmless || m.waits > 0
					m.silent, m.hung = true, false
				}
			}
			return w.check(w.t.Lost(rid, harmless))
		})
	}
	add("silent", func(w *world, m *real) string {
		if m.item && !m.fenced {
			m.silent, m.hung = true, false
		}
		return w.check(w.t.Silent(rid))
	})
	add("dead", func(w *world, m *real) string {
		m.fenced = m.fenced || m.item
		return w.check(w.t.Dead(rid))
	})
	add("devices hang", func(w *world, m *real) string {
		m.hung = m.hung || m.item && !m.fenced && !m.silent && m.link == up
		return w.check(w.t.Hung(rid, true, 1))
	})
	add("devices respond", func(w *world, m *real) string {
		m.silent, m.hung = m.silent || m.hung, false
		m.responds()
		return w.check(w.t.DevicesRespond(rid))
	})
	add("seen", func(w *world, m *real) string {
		w.t.FenceSeen(rid)
		m.seen = (m.silent || m.hung || m.seen) && !m.failed
		return ""
	})
	add("fenced", func(w *world, m *real) string {
		do := w.t.FenceAnswered(rid, true)
		if len(do) > 0 {
			if !m.silent && !m.hung && !m.seen {
				return "a mount that responds is fenced"
			}
			m.fenced = true
		} else if m.silent && m.item && !m.fenced {
			return "the success of an agent is ignored"
		}
		return w.check(do)
	})
	add("not fenced", func(w *world, m *real) string {
		do := w.t.FenceAnswered(rid, false)
		if len(do) > 0 && do[0].Kind == FenceFailed {
			if !m.silent || m.failed {
				return "a request fails twice, or for a mount that responds"
			}
			m.failed = true
		}
		if len(do) > 0 {
			m.hung, m.seen = false, false
		}
		return w.check(do)
	})
	add("renewed", func(w *world, m *real) string {
		if w.t.FenceRenewed(rid) != (m.failed && !m.fenced) {
			return "a failed request is not renewed, or another one is"
		}
		m.failed = m.failed && m.fenced
		return ""
	})
	return list
}

// appendLivenessEvents appends the events of a mount's connection.
func (x model) appendLivenessEvents(list []event, w *world, i int) []event {
	rid, r := format.Rid(i+1), w.mounts[i]
	add := func(name string, do func(*world, *real) string) {
		list = append(list, event{name, i + 1, func(w *world) string { return do(w, &w.mounts[i]) }})
	}
	add("period", func(w *world, m *real) string {
		var probes, fences bool
		if m.item && !m.fenced && m.link == up {
			if m.probed {
				m.missed = min(m.missed+1, MaxMissed+1)
			}
			probes, fences = !m.probed, m.missed >= MaxMissed
			m.probed = true
		}
		if fences {
			m.silent, m.hung = true, false
		}
		do := w.t.Probe()
		if probes != slices.Contains(do, Action{SendProbe, rid}) {
			return fmt.Sprintf("%v after %d missed probes", do, m.missed)
		}
		return w.check(do)
	})
	if r.item {
		add("refused", func(w *world, m *real) string {
			watch := !m.watched
			m.watched, m.tried, m.greeting = true, !watch, false
			if w.t.Refused(rid) != watch {
				return "a refused mount is watched twice, or not at all"
			}
			return ""
		})
	}
	add("probe ended", func(w *world, m *real) string {
		m.probed, m.missed = false, 0
		w.t.ProbeEnded(rid)
		return ""
	})
	add("greeting", func(w *world, m *real) string {
		m.tried, m.greeting = m.watched, m.item
		w.t.Greeting(rid)
		return ""
	})
	if r.watched {
		add("look", func(w *world, m *real) string {
			over := !m.tried
			m.watched, m.tried = !over, false
			again, do := w.t.GaveUp(rid)
			if again == over {
				return "a refused mount is fenced too early or too late"
			}
			if over && m.link == noLink && m.item && !m.fenced {
				m.silent, m.hung = true, false
			}
			return w.check(do)
		})
	}
	return list
}

// responds notes that a response of the mount has arrived. It excuses no mount that is not
// connected any more, or has to report its locks.
func (r *real) responds() {
	r.silent = r.silent && (r.mustReport || r.link != up)
	r.failed = r.failed && r.silent
}

// votes reports whether a member can take part in an election, as far as the server knows.
func (r *real) votes() bool {
	return r.item && r.link == up && !r.mustGreet && !r.fenced && !r.silent && !r.hung && !r.seen
}

// depart lets mounts leave.
func (x model) depart(w *world) (wrong string) {
	all, here := true, 0
	for i, m := range w.mounts {
		if x.member(i) && m.votes() {
			here++
		}
		all = all && (!m.item || m.waits > 0 && !m.mustReport && !m.fenced)
	}
	leave, _ := w.t.Depart()
	for _, d := range leave {
		m := &w.mounts[d.Rid-1]
		switch {
		case len(d.Replies) != m.waits || m.waits == 0:
			return fmt.Sprintf("%d replies to %d farewells of mount %d", len(d.Replies), m.waits, d.Rid)
		case m.mustReport:
			return fmt.Sprintf("mount %d leaves before its locks are known", d.Rid)
		}
		if x.member(int(d.Rid-1)) && m.votes() {
			here--
		}
		m.waits, m.released, m.fenced = 0, true, true
	}
	left, memberLeft := 0, false
	for i, m := range w.mounts {
		memberLeft = memberLeft || m.released && m.item && x.member(i)
		if m.item && !m.released {
			left++
		}
		if m.waits > 0 && !m.mustReport && !m.fenced && (!m.item || !x.member(i)) {
			return fmt.Sprintf("mount %d has to wait", i+1)
		}
		if m.waits > 0 && !m.mustReport && m.votes() && here > w.votes {
			return fmt.Sprintf("member %d has to wait, although no election needs it", i+1)
		}
	}
	if memberLeft && left > 0 && here < w.votes {
		return fmt.Sprintf("%d mounts are left with %d members that can vote", left, here)
	}
	if all && left > 0 {
		return "all want to leave, and some have to wait"
	}
	return ""
}

// check compares actions with what is true.
func (w *world) check(do []Action) string {
	greet, recover := false, false
	for _, m := range w.mounts {
		greet, recover = greet || m.mustGreet, recover || m.mustGreet || m.mustReport || m.fenced
	}
	for _, a := range do {
		var m *real
		if a.Rid != 0 {
			m = &w.mounts[a.Rid-1]
		}
		w.held = w.held && a.Kind != AllGreeted
		switch {
		case a.Kind == AskLocks && m.asked:
			return "a mount is asked twice for its locks"
		case a.Kind == AskLocks:
			m.asked = true
		case a.Kind == AllGreeted && greet:
			return "a mount has not greeted"
		case a.Kind == FinishLocks && (m.mustReport || m.fenced):
			return "locks are granted before those of a mount are known"
		case a.Kind == FenceWithdrawn && m.mustReport:
			return "the fence request of a mount is withdrawn that has not reported its locks"
		case a.Kind == RecoveryComplete && recover:
			return "the recovery is complete too early"
		case a.Kind == RecoveryComplete:
			w.completed++
		}
	}
	if w.recovery && !recover && w.completed != 1 || w.completed > 1 {
		return fmt.Sprintf("the recovery was completed %d times", w.completed)
	}
	return ""
}

// invariant compares the answers of the table with what is true.
func (w *world) invariant() string {
	greet := false
	for i, m := range w.mounts {
		rid := format.Rid(i + 1)
		greet = greet || m.mustGreet
		switch {
		case w.t.Known(rid) != (m.item && !m.fenced):
			return fmt.Sprintf("mount %d is %s", rid, w.t.State(rid))
		case (m.mustGreet || m.mustReport) && !slices.Contains(w.t.Unrecovered(), rid):
			return fmt.Sprintf("mount %d is %s in the recovery", rid, w.t.State(rid))
		case !m.fenced && (m.silent || m.hung) && w.t.Fence(rid).Answer == NoRequest:
			return fmt.Sprintf("the fence request of mount %d is forgotten", rid)
		case !m.fenced && !m.silent && !m.hung && !m.seen && !m.mustReport && w.t.Fence(rid).Answer != NoRequest:
			return fmt.Sprintf("mount %d is still to be fenced", rid)
		case m.fenced != w.t.Reclaiming(rid):
			return fmt.Sprintf("mount %d is %s", rid, w.t.State(rid))
		case m.waits > 0 && !w.t.Leaving(rid):
			return fmt.Sprintf("mount %d is not leaving", rid)
		}
	}
	if greet && !w.t.Ungreeted() {
		return "a mount that has to greet is forgotten"
	}
	if w.held && !w.t.Ungreeted() {
		return "requests for open inodes wait for ever"
	}
	w.held = w.t.Ungreeted()
	return ""
}

// arrows are those of the diagram in doc.go.
var arrows = map[State][]State{
	Absent:       {Joined, Departing, Released},
	Returning:    {Reporting, Fenced},
	Reporting:    {Joined, Departing, Unresponsive, Fenced},
	Joined:       {Departing, Unresponsive, Fenced},
	Departing:    {Unresponsive, Released, Fenced},
	Unresponsive: {Joined, Departing, Released, Fenced},
	Released:     {Absent},
	Fenced:       {Absent},
}

// TestEveryOrder searches all orders of events.
func TestEveryOrder(t *testing.T) {
	testenv.Slow(t)
	found := make(map[State]map[State]bool)
	for s := range arrows {
		found[s] = make(map[State]bool)
	}
	for _, x := range []model{
		{1, 1, 1, 2, true, 1}, {2, 1, 1, 1, false, 1}, {2, 2, 1, 2, false, 0}, {3, 2, 2, 1, false, 0},
	} {
		type origin struct {
			from int
			by   event
		}
		var next scratch
		var key []byte
		var events []event
		var todo []*world
		var origins []origin
		seen := make(map[string]bool)
		push := func(w *world, o origin) {
			if key = w.appendKey(key[:0]); !seen[string(key)] {
				seen[string(key)] = true
				todo, origins = append(todo, w.clone()), append(origins, o)
			}
		}
		for known := range 1 << x.mounts {
			push(x.start(known), origin{-1, event{name: "start with the set of mounts", arg: known}})
		}
		for at := 0; at < len(todo); at++ {
			events = x.appendEvents(events[:0], todo[at])
			for _, e := range events {
				w := next.set(todo[at])
				wrong := e.do(w)
				for i := range w.mounts {
					if from, to := todo[at].t.State(format.Rid(i+1)), w.t.State(format.Rid(i+1)); from != to {
						found[from][to] = true
					}
				}
				if wrong == "" {
					wrong = w.invariant()
				}
				if wrong == "" {
					push(w, origin{at, e})
					continue
				}
				trace := []string{fmt.Sprint(e.name, " ", e.arg)}
				for i := at; i >= 0; i = origins[i].from {
					trace = append(trace, fmt.Sprint(origins[i].by.name, " ", origins[i].by.arg))
				}
				slices.Reverse(trace)
				t.Fatalf("%+v: %s:\n%s", x, wrong, strings.Join(trace, "\n"))
			}
			todo[at] = nil
		}
		t.Logf("%+v: %d states", x, len(todo))
	}
	for from, to := range arrows {
		if got := slices.Sorted(maps.Keys(found[from])); !slices.Equal(got, to) {
			t.Errorf("a mount that is %s becomes %v, not %v", from, got, to)
		}
	}
}
