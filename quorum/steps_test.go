// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"maps"
	"slices"
	"time"

	"scoutfs/format"
)

// steps appends all that may happen next.
func (x *model) steps(w *world, list []step) []step {
	if int(w.born) < x.mounts {
		for slot := range x.slots {
			if !x.has(w.table, slot) {
				continue
			}
			list = append(list, step{kind: stepBegin, actor: uint8(slot)})
			if w.faults > 0 {
				list = append(list, step{kind: stepBadBegin, actor: uint8(slot)})
			}
		}
	}
	for i := range w.mounts[:w.born] {
		m := &w.mounts[i]
		add := func(kind stepKind, ok bool) {
			if ok {
				list = append(list, step{kind: kind, actor: uint8(i)})
			}
		}
		add(stepLand, m.writing)
		add(stepFence, m.life != fenced && x.asked(w, i))
		if m.life != alive {
			continue
		}
		add(stepKill, !x.calm)
		add(stepRead, m.srv == reading || m.srv == waiting)
		add(stepBadRead, m.srv == reading && w.faults > 0)
		add(stepWrite, m.srv == up && !m.writing)
		add(stepChange, m.srv == up && !m.writing && int(m.srvTable)+1 < len(x.tables) &&
			(x.has(m.srvTable+1, int(m.slot)) || x.broken.ownSlot))
		add(stepFail, m.srv == up && !x.calm)
		add(stepDown, m.srv == stopping && (!m.writing || x.broken.earlyStop))
		if m.acts[0] != (act{}) {
			add(stepRecord, true)
			add(stepBadRecord, w.faults > 0)
		} else if !m.gone {
			list = x.inputs(w, i, list)
		}
	}
	return list
}

// inputs appends the next inputs of an idle agent that change anything.
func (x *model) inputs(w *world, i int, list []step) []step {
	m := &w.mounts[i]
	actor := uint8(i)
	if serverState(m.srv) != m.server {
		list = append(list, step{kind: stepNotice, actor: actor})
	}
	if m.closing {
		return list
	}
	x.use(m)
	if m.table != w.table && x.has(w.table, int(m.slot)) {
		list = append(list, step{kind: stepFollow, actor: actor})
	}
	if !x.calm {
		list = append(list, step{kind: stepClose, actor: actor})
	}
	if m.role != RoleLeader && m.server == Down && m.term < format.Term(x.terms) {
		list = append(list, step{kind: stepStand, actor: actor})
	}
	if greatest(w.disk[:x.slots]) > uint16(m.term) {
		list = append(list, step{kind: stepLearn, actor: actor})
	}
	if x.core.pair && m.role == RoleLeader && m.term < format.Term(x.terms) {
		others := x.present(m.table)
		others[m.slot] = false
		rival, term := uint8(slices.Index(others[:], true)), uint16(m.term)
		if w.disk[rival][format.QuorumTerm].term >= term { // it may have won this term too
			list = append(list, step{
				kind: stepMessage, actor: actor, msg: datagram{typ: format.QuorumMsgHeartbeat, from: rival, term: term},
			})
		}
	}
	for _, d := range w.net {
		if d.term == 0 || int8(d.from) == m.slot || d.to != ToAll && d.to != m.slot || d.term < uint16(m.term) {
			continue
		}
		news := d.term > uint16(m.term) ||
			d.typ == format.QuorumMsgVote && m.role == RoleCandidate && m.bits&(1<<d.from) == 0 ||
			d.typ == format.QuorumMsgRequestVote && m.role == RoleFollower && m.votedIn < m.term
		if news && x.has(m.table, int(d.from)) {
			list = append(list, step{kind: stepMessage, actor: actor, msg: d})
		}
	}
	return list
}

// asked reports whether a starting server waits for mount i to be fenced.
func (x *model) asked(w *world, i int) bool {
	for j := range w.mounts[:w.born] {
		if w.mounts[j].life == alive && w.mounts[j].asked&(1<<i) != 0 {
			return true
		}
	}
	return false
}

// do makes a step of [model.steps] happen. It returns what is wrong then, or "".
func (x *model) do(w *world, s step) (wrong string) {
	if s.kind == stepBegin || s.kind == stepBadBegin {
		x.begin(w, s)
		return ""
	}
	i := int(s.actor)
	m := &w.mounts[i]
	x.use(m)
	switch s.kind {
	case stepRecord:
		wrong = x.record(w, i)
	case stepBadRecord:
		w.faults--
		x.giveUp(w, i)
	case stepStand, stepMessage, stepLearn, stepNotice, stepClose, stepFollow:
		x.input(w, i, s)
	case stepRead:
		x.read(w, i)
	case stepBadRead:
		w.faults--
		m.halt(down)
	case stepFence:
		m.life = fenced
		m.writing = m.writing && x.broken.softFence
	case stepWrite:
		wrong = x.write(w, i)
	case stepChange:
		wrong = x.write(w, i)
		x.change(w, m)
	case stepLand:
		wrong = x.land(w, i)
	case stepFail:
		m.halt(stopping)
	case stepDown:
		m.srv = down
		if m.gone {
			x.giveUp(w, i)
		}
	case stepKill:
		m.life = dead
	}
	m.forget()
	w.sweep()
	return wrong
}

// forget drops what has no effect any more, so that equal states look equal.
func (m *mount) forget() {
	over := (m.done || m.gone) && m.srv == down && m.acts[0] == (act{})
	if m.life == alive && !over {
		return
	}
	if !m.writing {
		m.life = fenced
	}
	*m = mount{slot: m.slot, life: m.life, fresh: m.fresh && m.writing, writing: m.writing, srvTable: m.srvTable}
}

// halt is the way of a server out of any phase.
func (m *mount) halt(to phase) {
	m.srv, m.next, m.asked, m.saw = to, 0, 0, [maxSlots]slotBlock{}
}

func (x *model) begin(w *world, s step) {
	i := int(w.born)
	w.born++
	w.mounts[i] = mount{slot: int8(s.actor), life: alive, table: w.table}
	x.use(&w.mounts[i])
	var term uint16
	for slot := range x.slots {
		if x.has(w.table, slot) {
			term = max(term, greatest(w.disk[slot:slot+1]))
		}
	}
	if s.kind == stepBadBegin {
		w.faults--
		term = 0
	}
	x.join(w, i, term)
}

// join makes a mount's agent, which will record BEGIN.
func (x *model) join(w *world, i int, term uint16) {
	m := &w.mounts[i]
	cfg := x.core.cfg
	cfg.Slot, cfg.Term = int(m.slot), format.Term(term)
	c := NewCore(0, cfg)
	m.ballot = c.ballot
	x.take(w, i, c.out)
}

// input gives an agent something and takes what it wants done.
func (x *model) input(w *world, i int, s step) {
	const never = time.Hour
	m := &w.mounts[i]
	c := &x.core
	c.ballot, c.cfg.Slot, c.due, c.out = m.ballot, int(m.slot), never, c.out[:0]
	switch s.kind {
	case stepStand:
		c.stand(0)
		c.advance(0, nil)
	case stepMessage:
		c.Step(0, Msg{Type: s.msg.typ, From: int(s.msg.from), Term: format.Term(s.msg.term)})
	case stepLearn:
		c.Learn(0, format.Term(greatest(w.disk[:x.slots])))
	case stepNotice:
		c.ServerState(0, serverState(m.srv))
	case stepClose:
		c.Shutdown(0)
	case stepFollow:
		m.table = w.table
		x.use(m)
	}
	m.ballot = c.ballot
	x.take(w, i, c.out)
}

// take queues the agent's actions and does those that need no device.
func (x *model) take(w *world, i int, out []Action) {
	m := &w.mounts[i]
	for n, a := range out {
		m.acts[n] = act{
			kind: uint8(a.Kind) + 1, typ: a.Type, event: uint8(a.Event), to: int8(a.To), term: uint16(a.Term),
		}
		if x.broken.startFirst && a.Kind == ActStart {
			m.acts[n], m.acts[n-1] = m.acts[n-1], m.acts[n]
		}
	}
	x.proceed(w, i)
}

// proceed does actions until one is a record.
func (x *model) proceed(w *world, i int) {
	m := &w.mounts[i]
	for m.acts[0] != (act{}) {
		a := m.acts[0]
		switch ActionKind(a.kind - 1) {
		case ActRecord:
			return
		case ActSend:
			x.send(w, datagram{typ: a.typ, from: uint8(m.slot), to: a.to, term: a.term})
		case ActStart:
			m.halt(reading)
			m.srvTerm = a.term
			m.srvTable = m.table
		case ActStop:
			if m.srv != down {
				m.halt(stopping)
			}
		}
		m.shift()
	}
}

func (m *mount) shift() {
	copy(m.acts[:], m.acts[1:])
	m.acts[maxActs-1] = act{}
}

// send keeps a datagram as long as it may have an effect, or until the network is full
// of newer ones. All that a heartbeat or a resignation does here is to spread a term,
// and that comes also from the device. [model.inputs] makes the heartbeat that breaks a tie.
func (x *model) send(w *world, d datagram) {
	if d.typ > format.QuorumMsgVote || d.typ == format.QuorumMsgRequestVote && x.core.needed == 1 {
		return
	}
	if slices.Contains(w.net[:], d) {
		return
	}
	w.net[0] = d
	slices.SortFunc(w.net[:], func(a, b datagram) int { return a.order() - b.order() })
}

// sweep drops votes for members that are no candidates any more, and their requests.
func (w *world) sweep() {
	changed := false
	for n, d := range w.net {
		slot := d.to
		if d.typ == format.QuorumMsgRequestVote {
			slot = int8(d.from)
		}
		stands := func(m mount) bool {
			return m.life == alive && m.slot == slot && m.role == RoleCandidate && uint16(m.term) == d.term
		}
		if d.term > 0 && !slices.ContainsFunc(w.mounts[:w.born], stands) {
			w.net[n], changed = datagram{}, true
		}
	}
	if changed {
		slices.SortFunc(w.net[:], func(a, b datagram) int { return a.order() - b.order() })
	}
}

func (d datagram) order() int {
	return int(d.term)<<16 | int(d.typ)<<8 | int(d.from)<<4 | int(d.to+1)
}

// record writes the agent's event. No other mount writes the block meanwhile.
func (x *model) record(w *world, i int) (wrong string) {
	m := &w.mounts[i]
	a := m.acts[0]
	qb := w.disk[m.slot].block()
	if putEvent(&qb, int(a.event), rid(i), format.Term(a.term)) != nil {
		x.giveUp(w, i)
		return ""
	}
	for slot := range x.slots {
		if elect := w.disk[slot][format.QuorumElect]; a.event == format.QuorumElect && x.core.needed > 1 &&
			elect.term == a.term && w.table == 0 { // the majorities of two tables need not overlap
			wrong = "two leaders were elected in one term"
		}
	}
	if x.broken.hideOlder {
		qb = w.disk[m.slot].block()
		qb.Events[a.event] = format.QuorumEvent{Rid: rid(i), Term: format.Term(a.term)}
	}
	for e, ev := range qb.Events {
		w.disk[m.slot][e].rid, w.disk[m.slot][e].term = uint16(ev.Rid), uint16(ev.Term)
	}
	m.shift()
	if term := greatest(w.disk[m.slot : m.slot+1]); a.event == format.QuorumBegin && term > a.term &&
		!x.broken.lateBegin {
		x.join(w, i, term) // an older mount of the slot went on until now
	}
	x.proceed(w, i)
	return wrong
}

// giveUp is what the agent does after an error: its server is stopped and
// awaited, then it tries to record the end.
func (x *model) giveUp(w *world, i int) {
	m := &w.mounts[i]
	tried := m.gone && m.closing
	m.gone, m.acts = true, [maxActs]act{}
	if m.srv != down {
		m.halt(stopping)
	} else if !tried {
		m.server = Down
		x.input(w, i, step{kind: stepClose})
	}
}

// read lets a starting server read the block of one more slot. After the last it has the
// mounts that have to be fenced.
func (x *model) read(w *world, i int) {
	m := &w.mounts[i]
	m.srv, m.asked = reading, 0
	if x.has(m.srvTable, int(m.next)) {
		m.saw[m.next] = w.disk[m.next]
	}
	if m.next++; int(m.next) < x.slots {
		return
	}
	list, greater := judge(x.expand(m.saw[:]), format.Term(m.srvTerm), rid(i))
	if greater && !x.broken.deaf {
		m.halt(down)
		return
	}
	m.halt(up)
	last := -1
	for _, q := range list {
		victim := int(q.Rid) - 1
		if w.mounts[victim].life != fenced && !x.broken.noFence && !(x.broken.oneSuspect && q.Slot == last) {
			m.srv = waiting
			m.asked |= 1 << victim
		}
		last = q.Slot
	}
	if m.srv == up && m.srvTable != w.table && !x.broken.oldSlots {
		m.halt(down)
	}
	m.fresh = m.srv == up
}

// write checks whether the server may write, and begins to.
func (x *model) write(w *world, i int) (wrong string) {
	m := &w.mounts[i]
	blocks := x.expand(w.disk[:])
	maps.DeleteFunc(blocks, func(slot int, _ format.QuorumBlock) bool {
		return !x.has(m.srvTable, slot) && slot != int(m.slot)
	})
	if x.broken.deaf {
		maps.DeleteFunc(blocks, func(slot int, _ format.QuorumBlock) bool { return slot != int(m.slot) })
	}
	ready, err := permit(blocks, Leader{Slot: int(m.slot), Rid: rid(i), Term: format.Term(m.srvTerm)})
	if err != nil {
		m.halt(stopping)
		return ""
	}
	if !ready && !x.broken.eager {
		return ""
	}
	for j := range w.mounts[:w.born] {
		if j != i && w.mounts[j].writing {
			wrong = "two servers may write the super"
		}
	}
	m.writing = true
	return wrong
}

// change puts the next table into the write that a server has begun.
func (x *model) change(w *world, m *mount) {
	if !m.writing {
		return
	}
	for slot := range x.slots {
		if !x.has(m.srvTable, slot) && x.has(m.srvTable+1, slot) {
			w.disk[slot] = slotBlock{}
		}
	}
	m.srvTable++
}

func (x *model) land(w *world, i int) (wrong string) {
	if !w.mounts[i].fresh {
		wrong = "a server wrote over the super of another"
	}
	for j := range w.mounts[:w.born] {
		w.mounts[j].fresh = w.mounts[j].fresh && i == j
	}
	w.mounts[i].writing = false
	w.table = w.mounts[i].srvTable
	return wrong
}

func rid(i int) format.Rid { return format.Rid(i + 1) }

func serverState(p phase) State {
	return [...]State{down: Down, reading: Starting, waiting: Starting, up: Up, stopping: Stopping}[p]
}

// greatest is the term that a member starts with.
func greatest(disk []slotBlock) (term uint16) {
	for _, b := range disk {
		for _, ev := range b {
			term = max(term, ev.term)
		}
	}
	return term
}

func (b *slotBlock) block() (qb format.QuorumBlock) {
	for e, ev := range b {
		qb.Events[e].Rid, qb.Events[e].Term = format.Rid(ev.rid), format.Term(ev.term)
	}
	return qb
}

// expand returns the blocks as they are read. The map is used again.
func (x *model) expand(disk []slotBlock) map[int]format.QuorumBlock {
	for slot := range x.slots {
		x.blocks[slot] = disk[slot].block()
	}
	return x.blocks
}
