// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"

	"scoutfs/format"
)

// MaxMissed is how many periods in a row a mount may leave a probe unanswered. See [Table.Probe].
const MaxMissed = 4

// link is the state of a mount's connection.
type link uint8

const (
	noLink link = iota // the mount has not connected yet, or was given up
	up
	broken // the mount may come back
)

// liveness is what is known of a mount's connection and responses.
type liveness struct {
	link     link
	greeting bool // the server is answering its first greeting, perhaps a repeated one
	probed   bool // the last probe is not answered yet
	missed   int  // periods in which the last probe was not answered
	hung     int  // periods in a row in which its devices hung while other mounts waited for its locks
	watched  bool // its first greeting was refused after its item may have been written
	retried  bool // it has greeted again since the last look
}

// Connected is the event that a mount has a new connection.
func (t *Table) Connected(rid format.Rid, addr netip.Addr) {
	if m := t.mounts[rid]; m != nil && m.state != Absent {
		m.link, m.addr = up, addr
	}
}

// Disconnected is the event that the connection of a mount broke. It may come back.
func (t *Table) Disconnected(rid format.Rid) {
	if m := t.mounts[rid]; m != nil && m.state != Absent {
		m.link, m.greeting, m.probed, m.missed, m.hung = broken, false, false, 0, 0
	}
}

// Lost is the event that a disconnected mount did not come back in time. harmless says that it was
// never given blocks. Such a mount and one that has said farewell need not be fenced. A mount whose
// greeting is being answered is back: Greeted, Disconnected or Refused follows.
func (t *Table) Lost(rid format.Rid, harmless bool) []Action {
	m := t.mounts[rid]
	if m == nil || m.link == up {
		return nil
	}
	m.link = noLink
	if m.greeting {
		return nil
	}
	if harmless || t.Leaving(rid) {
		return t.Dead(rid)
	}
	return t.request(nil, rid, FenceLost, false)
}

// IsConnected reports whether the mount has a connection.
func (t *Table) IsConnected(rid format.Rid) bool {
	m := t.mounts[rid]
	return m != nil && m.link == up
}

// OtherMembers is how many members are connected, without the server's own mount.
func (t *Table) OtherMembers() (n int) {
	for rid, m := range t.mounts {
		if m.member && m.link == up && rid != t.own {
			n++
		}
	}
	return n
}

// Probe is the event that a period is over. Periods are counted, not time, so that a server that
// was stopped itself reads the responses first.
func (t *Table) Probe() (do []Action) {
	for _, rid := range t.list(func(m *mount) bool { return m.link == up && !m.state.reclaiming() }) {
		m := t.mounts[rid]
		switch {
		case rid == t.own:
		case !m.probed:
			m.probed, m.missed = true, 0
			do = append(do, Action{SendProbe, rid})
		default:
			m.missed++
			if m.missed == MaxMissed {
				do = append(do, Action{ReportUnresponsive, rid})
			}
			if m.missed >= MaxMissed {
				do = t.request(do, rid, FenceLost, false)
			}
		}
	}
	return do
}

// Silent is the event that a mount that the disks can fence has not responded for too long.
func (t *Table) Silent(rid format.Rid) []Action {
	if t.State(rid) == Returning {
		return t.request(nil, rid, FenceUnrecovered, false)
	}
	return t.request(nil, rid, FenceLost, false)
}

// Hung is the event that a period is over in which other mounts waited for locks of a mount. hangs
// says that its devices completed nothing, and those of the server did. After most such periods in
// a row the mount has to be fenced.
func (t *Table) Hung(rid format.Rid, hangs bool, most int) []Action {
	m := t.mounts[rid]
	if m == nil || !hangs || m.link != up {
		if m != nil {
			m.hung = 0
		}
		return nil
	}
	m.hung++
	if m.hung < most {
		return nil
	}
	m.hung = 0
	return t.request(nil, rid, FenceLost, true)
}

// ProbeEnded is the event that a probe was answered, or cannot be any more.
func (t *Table) ProbeEnded(rid format.Rid) {
	if m := t.mounts[rid]; m != nil {
		m.probed = false
	}
}

// Refused is the event that the first greeting of a mount was refused because its commit failed.
// The item may have been written all the same. If the mount gives up, no other event removes the
// item. So if watch is true, the caller waits for the time in which a mount may come back, and
// calls GaveUp.
func (t *Table) Refused(rid format.Rid) (watch bool) {
	m := t.mounts[rid]
	if m == nil || m.state == Absent {
		return false
	}
	watch = !m.watched
	m.watched, m.retried, m.greeting = true, !watch, false
	return watch
}

// Greeting is the event that a mount sends its first greeting, perhaps again.
func (t *Table) Greeting(rid format.Rid) {
	if m := t.mounts[rid]; m != nil {
		m.greeting, m.retried = m.state != Absent, m.watched
	}
}

// GaveUp is the event that the caller has waited since Refused or the last call. again says that
// the mount has greeted again meanwhile: then the caller waits again. Else the mount has to be
// fenced, unless its greeting has succeeded.
func (t *Table) GaveUp(rid format.Rid) (again bool, do []Action) {
	m := t.mounts[rid]
	if m.retried {
		m.retried = false
		return true, nil
	}
	m.watched = false
	if m.link == noLink {
		do = t.request(do, rid, FenceLost, false)
	}
	t.tidy(rid, m)
	return false, do
}
