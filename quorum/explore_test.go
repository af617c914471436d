// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"flag"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// explore walks through all states, nearest first, and returns a shortest way to a
// wrong one, and how many it saw.
func (x *model) explore() (trace []step, wrong string, states int) {
	type origin struct {
		from int32
		by   step
	}
	var buf []byte
	var list []step
	var todo queue
	origins := []origin{{from: -1}}
	seed, seen := maphash.MakeSeed(), map[uint64]struct{}{}
	todo.push(x.start(), 0)
	for now := todo.pop(); now != nil; now = todo.pop() {
		list = x.steps(&now.world, list[:0])
		for _, s := range list {
			w := now.world
			if wrong = x.do(&w, s); wrong != "" {
				trace = []step{s}
				for id := now.id; id > 0; id = origins[id].from {
					trace = append(trace, origins[id].by)
				}
				slices.Reverse(trace)
				return trace, wrong, len(origins)
			}
			buf = w.encode(buf[:0])
			h := maphash.Bytes(seed, buf)
			if _, ok := seen[h]; !ok {
				seen[h] = struct{}{}
				todo.push(&w, int32(len(origins)))
				origins = append(origins, origin{now.id, s})
			}
		}
	}
	return nil, "", len(origins)
}

// queue holds states that were not looked at yet, in blocks that are used again.
type queue struct {
	full [][]node
	read int // in the first block
	free [][]node
}

type node struct {
	world
	id int32
}

func (q *queue) push(w *world, id int32) {
	const size = 256
	last := len(q.full) - 1
	if last < 0 || len(q.full[last]) == size {
		if n := len(q.free); n > 0 {
			q.full, q.free = append(q.full, q.free[n-1][:0]), q.free[:n-1]
		} else {
			q.full = append(q.full, make([]node, 0, size))
		}
		last++
	}
	q.full[last] = append(q.full[last], node{*w, id})
}

// pop returns the oldest state, which is valid until the next call, or nil.
func (q *queue) pop() *node {
	if len(q.full) > 0 && q.read == cap(q.full[0]) {
		q.free, q.full, q.read = append(q.free, q.full[0]), q.full[1:], 0
	}
	if len(q.full) == 0 || q.read == len(q.full[0]) {
		return nil
	}
	q.read++
	return &q.full[0][q.read-1]
}

// encode appends all of a state that has an effect on what may follow.
func (w *world) encode(b []byte) []byte {
	for i := range w.disk {
		b = w.disk[i].encode(b)
	}
	b = append(b, w.born, w.faults, w.table)
	for i := range w.mounts[:w.born] {
		b = w.mounts[i].encode(b)
	}
	for _, d := range w.net {
		if d.term > 0 {
			b = append(b, d.typ, d.from, byte(d.to), byte(d.term))
		}
	}
	return b
}

func (d *slotBlock) encode(b []byte) []byte {
	elect, fence := d[format.QuorumElect], d[format.QuorumFence]
	return append(b, byte(d[format.QuorumBegin].rid), byte(elect.rid), byte(elect.term),
		byte(fence.rid), byte(fence.term),
		byte(d[format.QuorumStop].term), byte(d[format.QuorumTerm].term), byte(greatest([]slotBlock{*d})))
}

func (m *mount) encode(b []byte) []byte {
	b = append(b, byte(m.life), flags(m.writing, m.fresh))
	if m.writing || m.srv != down {
		b = append(b, m.srvTable)
	} else {
		b = append(b, 0)
	}
	if m.life != alive {
		return b
	}
	votes := m.bits
	if m.role != RoleCandidate {
		votes = 0
	}
	b = append(b, byte(m.slot), byte(m.role), byte(m.server), byte(m.srv), m.next, m.asked,
		byte(m.term), byte(m.startTerm), m.table,
		byte(votes), flags(m.votedIn < m.term, m.ballot.fenced && m.role == RoleLeader, m.closing, m.done, m.gone))
	if m.srv != down {
		b = append(b, byte(m.srvTerm))
	}
	for i := range m.next {
		b = m.saw[i].encode(b)
	}
	for _, a := range m.acts {
		if a.kind == 0 {
			break
		}
		b = append(b, a.kind, a.typ, a.event, byte(a.to), byte(a.term))
	}
	return append(b, 0xff)
}

func flags(list ...bool) (b byte) {
	for i, f := range list {
		if f {
			b |= 1 << i
		}
	}
	return b
}

// replay does those steps of a list that are possible when their turn comes. It
// returns the ones up to the first wrong state.
func (x *model) replay(list []step) (done []step, wrong string) {
	w := x.start()
	for _, s := range list {
		if !slices.Contains(x.steps(w, nil), s) {
			continue
		}
		done = append(done, s)
		if wrong = x.do(w, s); wrong != "" {
			return done, wrong
		}
	}
	return nil, ""
}

// shrink leaves out steps, and whole mounts, as long as the list still leads to a
// wrong state.
func (x *model) shrink(list []step) []step {
	try := func(rest []step) bool {
		done, wrong := x.replay(rest)
		if wrong != "" && len(done) < len(list) {
			list = done
			return true
		}
		return false
	}
	for size := len(list) / 2; size > 0; {
		smaller := false
		for at := 0; at+size <= len(list); at += max(1, size/4) {
			for at+size <= len(list) && try(slices.Concat(list[:at], list[at+size:])) {
				smaller = true
			}
		}
		for i := maxMounts - 1; i >= 0; i-- {
			smaller = try(without(list, i)) || smaller
		}
		if !smaller {
			size /= 2
		}
	}
	return list
}

// without takes a mount out of a list of steps.
func without(list []step, i int) (rest []step) {
	born := 0
	for _, s := range list {
		if s.kind == stepBegin || s.kind == stepBadBegin {
			if born++; born == i+1 {
				continue
			}
		} else if int(s.actor) == i {
			continue
		} else if int(s.actor) > i {
			s.actor--
		}
		rest = append(rest, s)
	}
	return rest
}

// text formats a trace for people.
func (x *model) text(list []step) string {
	var b strings.Builder
	w := x.start()
	for n, s := range list {
		fmt.Fprintf(&b, "%3d ", n+1)
		if s.kind == stepBegin || s.kind == stepBadBegin {
			fmt.Fprintf(&b, "mount %d %s in slot %d", w.born+1, stepNames[s.kind], s.actor)
		} else {
			m := &w.mounts[s.actor]
			fmt.Fprintf(&b, "mount %d (slot %d) %s", s.actor+1, m.slot, stepNames[s.kind])
			switch s.kind {
			case stepRecord, stepBadRecord:
				fmt.Fprintf(&b, " %s %d", eventNames[m.acts[0].event], m.acts[0].term)
			case stepMessage:
				fmt.Fprintf(&b, " %s %d of slot %d", msgNames[s.msg.typ], s.msg.term, s.msg.from)
			case stepNotice:
				fmt.Fprintf(&b, " %s", serverState(m.srv))
			}
		}
		if wrong := x.do(w, s); wrong != "" {
			fmt.Fprintf(&b, ": %s", wrong)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// wander takes random steps. For a while most of them are of one mount, because errors need
// long pauses of the other mounts. The seed also determines the size of the world.
func wander(seed uint64, steps int, broken rules) (x *model, trace []step, wrong string) {
	rng := rand.New(rand.NewPCG(seed, 11))
	x = &model{slots: 1 + rng.IntN(maxSlots), terms: 250, faults: uint8(rng.IntN(4)), broken: broken}
	x.mounts = x.slots + 1 + rng.IntN(maxMounts-x.slots)
	if seed%2 == 1 && x.slots > 1 {
		x.tables = []uint8{1<<x.slots - 1}
		for n := range 8 {
			x.tables = append(x.tables, x.tables[n]^1<<rng.IntN(x.slots))
		}
	}
	w := x.start()
	for slot := range x.slots { // elections need a majority
		trace = append(trace, step{kind: stepBegin, actor: uint8(slot)}, step{kind: stepRecord, actor: uint8(slot)})
	}
	for _, s := range trace {
		x.do(w, s)
	}
	var list []step
	var busy uint8
	pace := 5 << rng.IntN(4)
	for range steps {
		if rng.IntN(pace) == 0 {
			busy = uint8(rng.IntN(int(w.born) + 1))
		}
		list = x.steps(w, list[:0])
		if len(list) == 0 {
			break
		}
		s := list[rng.IntN(len(list))]
		if rng.IntN(pace) > 0 {
			own := slices.DeleteFunc(list, func(s step) bool {
				return s.actor != busy || s.kind == stepBegin || s.kind == stepBadBegin
			})
			if len(own) == 0 {
				busy = uint8(rng.IntN(int(w.born) + 1))
				continue
			}
			s = own[rng.IntN(len(own))]
		}
		rare := rareness[s.kind]
		if s.kind == stepStand {
			rare = x.slots * x.slots // candidates take each other's votes
		}
		if rare > 0 && rng.IntN(rare) > 0 {
			continue
		}
		trace = append(trace, s)
		if wrong = x.do(w, s); wrong != "" {
			return x, trace, wrong
		}
	}
	return x, trace, ""
}

// rareness makes what ends things happen once in so many times.
var rareness = [stepKinds]int{stepBegin: 10, stepFence: 2, stepFail: 10, stepKill: 100, stepClose: 50,
	stepBadRead: 30, stepBadRecord: 60, stepBadBegin: 60}

// campaign runs the long forms.
var campaign = flag.Bool("campaign", false, "walk through more states, and wander for longer")

// TestEveryState walks through all states of small worlds.
func TestEveryState(t *testing.T) {
	testenv.Slow(t)
	worlds := []*model{
		{slots: 1, mounts: 2, terms: 3, faults: 1},
		{slots: 2, mounts: 2, terms: 2},
		{slots: 2, mounts: 2, terms: 3, faults: 1, calm: true},
		{slots: 2, mounts: 3, terms: 3, calm: true, deadLeader: true},
		{slots: 3, mounts: 3, terms: 1, calm: true},
		{slots: 2, mounts: 2, terms: 3, tables: []uint8{0b01, 0b11, 0b10}},
		{slots: 2, mounts: 2, terms: 2, calm: true, tables: []uint8{0b11, 0b01, 0b11}},
		{slots: 3, mounts: 2, terms: 2, calm: true, tables: []uint8{0b011, 0b111, 0b110}},
	}
	if *campaign {
		worlds = append(worlds, &model{slots: 3, mounts: 3, terms: 2, calm: true},
			&model{slots: 2, mounts: 3, terms: 3, calm: true},
			&model{slots: 3, mounts: 3, terms: 2, calm: true, tables: []uint8{0b001, 0b011, 0b111, 0b110}})
	}
	for _, x := range worlds {
		began := time.Now()
		trace, wrong, states := x.explore()
		if wrong != "" {
			t.Errorf("%s: %s\n%s", x, wrong, x.text(trace))
		}
		t.Logf("campaign: every state of an election: %s: %d states, %.0f a second", x, states,
			float64(states)/time.Since(began).Seconds())
	}
}

// TestWander takes random steps in larger worlds. SEED= repeats one run, RUNS= says
// how many there are.
func TestWander(t *testing.T) {
	const steps = 1000
	runs := 1000
	if *campaign {
		runs = 200000
	}
	seeds := testenv.Seeds(t, runs)
	began, taken := time.Now(), 0
	for _, seed := range seeds {
		x, trace, wrong := wander(seed, steps, rules{})
		if wrong != "" {
			t.Fatalf("SEED=%d: %s: %s\n%s", seed, x, wrong, x.text(x.shrink(trace)))
		}
		taken += len(trace)
	}
	t.Logf("campaign: random elections: seeds %d to %d, %d steps, %.0f a second", seeds[0], seeds[len(seeds)-1], taken,
		float64(taken)/time.Since(began).Seconds())
}

// TestBrokenRules shows that the search finds what goes wrong without each rule, by a
// trace that is as short as can be, and that nothing goes wrong in the same world with it.
func TestBrokenRules(t *testing.T) {
	small := model{slots: 2, mounts: 2, terms: 2, calm: true}
	failing := model{slots: 2, mounts: 2, terms: 2}
	older := model{slots: 2, mounts: 3, terms: 3, calm: true, deadLeader: true}
	moving := model{slots: 2, mounts: 2, terms: 3, calm: true, tables: []uint8{0b01, 0b11, 0b10}}
	tests := []struct {
		name   string
		x      model
		broken rules
		steps  int // of the shortest trace
	}{
		{"earlier leaders are not fenced", small, rules{noFence: true}, 20},
		{"greater terms are ignored", small, rules{deaf: true}, 20},
		{"the super is written before FENCE", small, rules{eager: true}, 16},
		{"I/O in flight survives fencing", small, rules{softFence: true}, 23},
		{"STOP comes before the end of I/O", failing, rules{earlyStop: true}, 24},
		{"the server starts before ELECT", small, rules{startFirst: true}, 20},
		{"the starting term is older than BEGIN", small, rules{lateBegin: true}, 20},
		{"one suspect for each slot", older, rules{oneSuspect: true}, 18},
		{"STOP hides an older leader of the slot", older, rules{hideOlder: true}, 19},
		{"a server starts with slots that have changed", moving, rules{oldSlots: true}, 33},
		{"a server removes its own slot", moving, rules{ownSlot: true}, 24},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			x := tt.x
			x.broken = tt.broken
			trace, wrong, _ := x.explore()
			if wrong == "" || len(trace) != tt.steps {
				t.Errorf("%q after %d steps, want %d\n%s", wrong, len(trace), tt.steps, x.text(trace))
			}
			if done, again := x.replay(trace); again != wrong || len(done) != len(trace) {
				t.Errorf("repeated: %q after %d steps", again, len(done))
			}
			x.broken = rules{}
			if done, wrong := x.replay(trace); wrong != "" {
				t.Errorf("with the rule: %s\n%s", wrong, x.text(done))
			}
		})
	}
}

// TestShrink: what random steps find is repeated by its seed and cut to a few steps.
func TestShrink(t *testing.T) {
	for seed := uint64(0); ; seed++ {
		x, trace, wrong := wander(seed, 1000, rules{eager: true})
		if wrong == "" {
			continue
		}
		short := x.shrink(trace)
		if done, wrong := x.replay(short); wrong == "" || len(done) != len(short) || len(short) > 30 {
			t.Errorf("seed %d: %d steps became %d: %q\n%s", seed, len(trace), len(short), wrong, x.text(short))
		}
		return
	}
}
