// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"time"

	"scoutfs/base/syncs"
)

// A member that hears no majority cannot tell dead hosts from a dead network, so it has no other
// host fenced. See doc/design/fencing.md#the-majority.

// countAge is how long a count of members is valid. It is also the time for an election.
const countAge = 3 * time.Second

var (
	// serverLapse is how long a server may lack its majority before that counts as an outage. No
	// timeout that leads to a request is so short.
	serverLapse = syncs.Scaled(5 * time.Second)
	// settleTime follows an outage, because links return one by one. It gives each mount about as
	// long as a mount has whose link alone fails.
	settleTime = syncs.Scaled(45 * time.Second)
)

// Standing says whether a member may have other hosts fenced.
type Standing uint8

// The standings of a member.
const (
	CutOff   Standing = iota // it hears no majority
	Settling                 // it hears a majority again, and waits for the other links
	Backed                   // it may fence
)

// String names the standing as the transcripts of the tests do.
func (s Standing) String() string { return [...]string{"cut off", "settling", "backed"}[s] }

type majority struct {
	counted  bool          // there was a count
	has      bool          // the last count found a majority
	last     time.Duration // the time of the last count with a majority, or of the first count
	settled  time.Duration // the end of Settling
	unlocked time.Duration // when the followers were last not locked out
	locked   bool          // they follow, but have not answered the server for too long
}

// Datagrams is what the election knows of the members.
type Datagrams struct {
	Members int           // how many members have just confirmed this member's term, itself included
	Serves  bool          // the server of this mount is up
	Timeout time.Duration // how long a follower waits for its leader
}

// Heard is the event that the election has counted the members. While the server is up, only
// [Machine.Probed] counts for the majority, since requests come from missing answers.
func (m *Machine) Heard(now time.Duration, d Datagrams) {
	m.mu.Lock()
	defer m.mu.Unlock()
	j := &m.majority
	if !d.Serves {
		// The members are also silent after the loss of their leader, until the next election.
		j.count(now, d.Members >= m.votes, d.Timeout)
	}
	if followers := d.Members - 1; j.has || followers < m.votes {
		j.unlocked = now
	}
	j.locked = now-j.unlocked > serverLapse+countAge
}

// Probed is the event that so many members answer this mount's server, with this member.
func (m *Machine) Probed(now time.Duration, members int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.majority.count(now, members >= m.votes, serverLapse)
}

// SetVotes is the event that the slots have changed.
func (m *Machine) SetVotes(now time.Duration, votes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.votes == 1 { // the time in which no server counted the members was no outage
		m.majority = majority{counted: true, has: true, last: now, unlocked: now}
	}
	m.votes = votes
}

// count finds an outage by the gap between two majorities, so it also finds one that this process
// has slept through.
func (j *majority) count(now time.Duration, has bool, lapse time.Duration) {
	if has && j.counted && now-j.last > lapse+countAge {
		j.settled = now + settleTime
	}
	if has || !j.counted {
		j.last = now
	}
	j.counted = true
	j.has = has
}

// Standing returns the standing of this member. With one or two slots a member wins an election
// alone, and so it also fences alone.
func (m *Machine) Standing(now time.Duration) Standing {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch j := &m.majority; {
	case m.votes == 1:
		return Backed
	case !j.has || now-j.last > countAge:
		return CutOff
	case now < j.settled:
		return Settling
	}
	return Backed
}

// Holds reports whether a request of this mount's server is kept from agents and disks.
func (m *Machine) Holds(now time.Duration, q Request) bool {
	// A member whose devices hang answers, so the majority may end because the agent switches it
	// off. The agent must still be able to report that.
	isUnderWay := q.Stalled && q.Seen
	return !q.Fenced && !isUnderWay && m.Standing(now) != Backed
}
