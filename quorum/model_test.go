// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"scoutfs/format"
)

// The model of the safety argument of doc/reference/protocol.md#split-brain: mounts of one volume,
// each the real [Core], the real judgement of the slots' blocks, and a server
// that fences, loads the super and writes it. Time does not exist: whatever can
// happen may happen next, so that a mount which takes no step is one that is
// paused, and a datagram stays in the network for ever: it may come late, often
// or never. Two things are checked in each state: at most one server has passed
// the check before its write without the write having ended, and no server
// writes over what another wrote after it read the super.
//
// A member stands for election whenever it likes. So no property depends on
// timeouts, heartbeats or the question that comes before a candidacy.
//
// A server also changes a slot whenever it likes, even one that is mounted, and the members learn
// of that late or never. So no property depends on the survey of the mounts either.

const (
	maxSlots  = 5
	maxMounts = 8
	maxNet    = 16
	maxActs   = 6
)

// slotBlock is a quorum block: the mount and the term of each event.
type slotBlock [format.QuorumEvents]struct{ rid, term uint16 }

// life of a mount. A dead one does nothing any more, but what its server was
// writing may still land; a fenced one cannot write.
type life uint8

const (
	unborn life = iota
	alive
	dead
	fenced
)

// phase of a mount's server.
type phase uint8

const (
	down     phase = iota
	reading        // looks for earlier leaders, slot after slot
	waiting        // for them to be fenced
	up             // has read the super
	stopping       // lets its I/O end
)

// act is an [Action] in few bytes.
type act struct {
	kind, typ, event uint8
	to               int8
	term             uint16
}

// mount is one mount of a slot. Its rid is its number plus one.
type mount struct {
	ballot
	slot    int8
	life    life
	gone    bool // the agent stopped because of an error
	acts    [maxActs]act
	srv     phase
	srvTerm uint16
	next    uint8 // reading: the slot to read next
	saw     [maxSlots]slotBlock
	asked   uint8 // waiting: mounts that are to be fenced, one bit each
	fresh   bool  // the super was not written by another server since this one read or wrote it
	writing bool  // the check was passed, the write has not ended

	table    uint8 // that the agent uses, as an index of [model.tables]
	srvTable uint8 // that the server uses, and writes
}

type datagram struct {
	typ, from uint8
	to        int8
	term      uint16
}

// world is a state of everything.
type world struct {
	disk   [maxSlots]slotBlock
	mounts [maxMounts]mount
	net    [maxNet]datagram // sorted, zero terms first
	born   uint8
	faults uint8 // that still may happen
	table  uint8 // in the super
}

// step is one thing that happens.
type step struct {
	kind  stepKind
	actor uint8 // a mount; stepBegin: a slot
	msg   datagram
}

type stepKind uint8

const (
	stepBegin     stepKind = iota // another mount uses the slot, whatever its last one does
	stepRecord                    // the agent writes what it has to, and goes on
	stepStand                     // the time is over
	stepMessage                   // a datagram arrives
	stepLearn                     // the agent looks for a greater term on the device
	stepNotice                    // the agent sees what its server does
	stepRead                      // the starting server reads the next slot's block
	stepFence                     // a leader makes sure that the mount cannot write
	stepWrite                     // the server checks whether it may write the super, and begins to
	stepLand                      // the write ends
	stepDown                      // the server has stopped
	stepFail                      // the server fails
	stepKill                      // the process dies
	stepClose                     // the mount is asked to end
	stepBadRead                   // the starting server cannot read a block
	stepBadRecord                 // the agent cannot write its block
	stepBadBegin                  // as stepBegin, and its first look at the blocks fails
	stepChange                    // as stepWrite, with the next table of slots
	stepFollow                    // the agent takes the table of the super
	stepKinds
)

var stepNames = [stepKinds]string{"begins", "records", "stands for election",
	"receives", "reads the terms on the device",
	"notices that its server is", "server reads a block", "is fenced", "server wants to write the super",
	"super write ends",
	"server is down", "server fails", "is killed", "is asked to end", "server cannot read a block",
	"cannot write its block", "begins with unreadable blocks", "server changes a slot", "reads the slots"}

// rules that a test may break.
type rules struct {
	noFence    bool // a server does not wait until earlier leaders are fenced
	deaf       bool // it ignores greater terms, at its start and before it writes
	eager      bool // it writes before FENCE is recorded
	oneSuspect bool // it looks only at the last leader of each slot
	softFence  bool // fencing kills the process, not what it is writing
	earlyStop  bool // STOP is recorded while the server still writes
	startFirst bool // the server starts before ELECT is recorded
	hideOlder  bool // STOP of a server that never was up hides an older leader of the slot
	lateBegin  bool // it keeps its starting term though its slot's older mount got beyond before BEGIN
	oldSlots   bool // a server starts although the super has other slots than it has searched
	ownSlot    bool // a server removes its own slot
}

// model says how large the world is. It is used by one goroutine.
type model struct {
	slots, mounts int
	terms         uint16  // limit: no mount stands for a greater one
	faults        uint8   // I/O that fails
	calm          bool    // servers do not fail, mounts are not asked to end
	deadLeader    bool    // the first mount led in slot 0 and died while it wrote the super
	tables        []uint8 // the slots, as bits, at the start and after each change; nil: always all
	broken        rules

	core   Core
	blocks map[int]format.QuorumBlock
}

func (x *model) String() string {
	s := fmt.Sprintf("%d slots, %d mounts, terms up to %d, %d faults", x.slots, x.mounts, x.terms, x.faults)
	if x.tables != nil {
		s += fmt.Sprintf(", tables %b", x.tables)
	}
	if x.deadLeader {
		s += ", the first died as leader"
	}
	return s
}

func (x *model) start() *world {
	x.core.cfg = Config{
		Rand: rand.New(rand.NewPCG(1, 1)), HeartbeatTimeout: func() time.Duration { return DefaultHeartbeatTimeout },
	}
	x.core.setSlots(x.present(0))
	x.blocks = make(map[int]format.QuorumBlock)
	w := &world{faults: x.faults}
	if x.deadLeader {
		kinds := []stepKind{stepBegin, stepRecord, stepStand, stepRecord, stepRecord}
		kinds = append(kinds, slices.Repeat([]stepKind{stepRead}, x.slots)...)
		for _, kind := range append(kinds, stepNotice, stepRecord, stepWrite, stepKill) {
			x.do(w, step{kind: kind})
		}
	}
	return w
}

func (x *model) has(table uint8, slot int) bool {
	return slot < x.slots && (x.tables == nil || x.tables[table]&(1<<slot) != 0)
}

func (x *model) present(table uint8) (slots [format.QuorumSlots]bool) {
	for slot := range x.slots {
		slots[slot] = x.has(table, slot)
	}
	return slots
}

// use gives the core the rules of a mount's table.
func (x *model) use(m *mount) {
	if x.tables != nil {
		x.core.setSlots(x.present(m.table))
	}
}
