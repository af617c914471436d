// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
	"slices"

	"scoutfs/format"
)

// Reply answers a farewell. The table keeps it for the caller and never calls it.
type Reply func()

// Departure is a mount that may leave.
type Departure struct {
	Rid     format.Rid
	Replies []Reply // the pending replies to the mount's farewells
}

// Farewell is the event that a mount wants to leave. Call Depart then.
func (t *Table) Farewell(rid format.Rid, reply Reply) {
	m := t.get(rid)
	if len(m.replies) == 0 {
		t.said++
		m.said = t.said
	}
	m.replies = append(m.replies, reply)
	m.looked = false
	if m.state == Joined {
		m.state = Departing
	}
}

// SetVotes is the event that the quorum slots change, so that votes members win an election from
// now on. Call Depart then, since fewer members may have to stay.
func (t *Table) SetVotes(votes int) { t.votes = votes }

// Leaving reports whether the mount writes nothing any more: it has said farewell, or is fenced.
func (t *Table) Leaving(rid format.Rid) bool {
	m := t.mounts[rid]
	return m != nil && (len(m.replies) > 0 || m.state.reclaiming())
}

// FarewellsWait reports whether any farewell waits for an answer.
func (t *Table) FarewellsWait() bool {
	return t.any(func(m *mount) bool { return len(m.replies) > 0 })
}

// Members returns the mounts with a quorum slot, in the order of their ids.
func (t *Table) Members() []format.Rid {
	return t.list(func(m *mount) bool { return m.member && m.state != Absent })
}

// Depart takes out the farewells of the mounts that may leave now: first those without a quorum
// slot, then members, each in the order of their farewells. quiet are mounts that have to wait and
// that Depart has not returned before: they write nothing any more, so that their blocks can be
// taken back meanwhile.
//
// The last members that make a majority stay until all other mounts have left and all members want
// to leave. Members that may be dead do not count for that majority: the others could not elect a
// server that lets them leave. See doc/reference/protocol.md#farewell.
func (t *Table) Depart() (leave []Departure, quiet []format.Rid) {
	voters := make(map[format.Rid]bool)
	for _, rid := range t.list(func(m *mount) bool {
		return m.member && m.link == up && m.fence.Answer == NoRequest && m.state != Returning && !m.state.reclaiming()
	}) {
		voters[rid] = true
	}
	members := len(t.Members())
	others := len(t.list(func(m *mount) bool { return !m.member && m.state != Absent }))
	waiting := t.list(func(m *mount) bool { return len(m.replies) > 0 && !m.recovering() && !m.state.reclaiming() })
	slices.SortFunc(waiting, func(a, b format.Rid) int { return cmp.Compare(t.mounts[a].said, t.mounts[b].said) })
	var want []format.Rid
	for _, rid := range waiting {
		m := t.mounts[rid]
		if m.member {
			want = append(want, rid)
			continue
		}
		if m.state != Absent {
			others--
		}
		leave = append(leave, t.depart(rid))
	}
	leaving := len(want)
	for _, rid := range want {
		left := len(voters)
		if voters[rid] {
			left--
		}
		if left >= t.votes || leaving == members && others == 0 {
			leave = append(leave, t.depart(rid))
			delete(voters, rid)
			members--
			leaving--
		}
	}
	quiet = t.list(func(m *mount) bool { return len(m.replies) > 0 && !m.looked && !m.state.reclaiming() })
	for _, rid := range quiet {
		t.mounts[rid].looked = true
	}
	return leave, quiet
}

// depart takes out the farewells of a mount. The caller reclaims it.
func (t *Table) depart(rid format.Rid) Departure {
	m := t.mounts[rid]
	d := Departure{rid, m.replies}
	m.state, m.replies = Released, nil
	return d
}
