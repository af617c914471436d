// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"net"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// keyedTypes is added to the types of this implementation in keyed datagrams, so that they stay
// clear of the numbers that the original may use next.
const keyedTypes = 128

// The agent reads the block of a slot from which an unknown rid sends at most once in beginAge, and
// waits for the result up to beginWait: it must keep sending while its device hangs.
const (
	beginAge  = 50 * time.Millisecond
	beginWait = 50 * time.Millisecond
)

// sender is what the agent knows of the keyed datagrams of one slot. See
// doc/reference/protocol.md#keyed-datagrams.
type sender struct {
	rid    format.Rid
	stamps [msgTypes]uint64 // the last of each type, since datagrams can overtake each other
	heard  time.Time
	// last is the slot's latest message. The next datagram may repeat it in a form that this member
	// does not accept, and that does not count as a refusal.
	last  Msg
	begin syncs.Sample[format.Rid]
}

func encode(q format.QuorumMsg) []byte {
	q.CRC = format.CRC32C(format.Bytes(&q)[:28])
	return format.Bytes(&q)
}

// datagrams returns the forms in which a message goes to a slot, the current form first.
//
// A slot from which no keyed datagram arrives also gets plain heartbeats. Its member may be a
// program without key support, which would otherwise hear no leader and stand for election.
func (a *Agent) datagrams(q format.QuorumMsg, to int) [][]byte {
	keys, plain := a.o.Keys, [][]byte{encode(q)}
	if keys == nil || keys.State().Mode() == clusterkey.Off {
		return plain
	}
	if q.Type >= msgPresent {
		q.Type += keyedTypes
	}
	a.stamp = max(a.stamp+1, uint64(a.o.SinceBoot()))
	keyed := keys.Seal(encode(q), clusterkey.Trailer{To: uint64(to), Rid: a.o.Rid, Stamp: a.stamp})
	switch {
	case keys.State().Number() == 0:
		return append(plain, keyed...)
	case keys.IsPlain(), q.Type == format.QuorumMsgHeartbeat && time.Since(a.senders[to].heard) > peerFresh:
		return append(keyed, plain...)
	}
	return keyed
}

// admit checks a datagram against the cluster key. It returns the plain form, or nil if the
// datagram is to be dropped.
func (a *Agent) admit(b []byte, from net.Addr) []byte {
	keys := a.o.Keys
	if keys == nil {
		return b
	}
	q, _ := format.Load[format.QuorumMsg](b)
	s := &a.senders[q.From%format.QuorumSlots] // decode checks the slot
	m := Msg{Type: q.Type &^ keyedTypes, From: int(q.From), Term: q.Term}
	isSecondForm := m == s.last && m.Term != 0
	if len(b) != clusterkey.DatagramSize && keys.IsPlain() {
		s.last = m
		return b
	}
	t, ok := keys.Open(b)
	if !ok {
		if isSecondForm {
			s.last = Msg{}
		} else if !keys.IsAhead(b) {
			keys.RefuseDatagram(from)
		}
		return nil
	}
	s.last = m
	if m.Type >= msgTypes || m.Type >= msgPresent && q.Type < keyedTypes {
		return nil // the type belongs to a later version of the protocol
	}
	isOwner, isKnown := a.isOwner(m.From, t.Rid)
	if isOwner && t.To == uint64(a.o.Slot) && t.Stamp > s.stamps[m.Type] {
		s.stamps[m.Type], s.heard, q.Type = t.Stamp, time.Now(), m.Type
		return encode(q)
	}
	if isKnown && keys.State().Mode() != clusterkey.Rotating { // then each message arrives with both keys
		keys.RefuseDatagram(from)
	}
	return nil
}

// isOwner reports whether rid is the mount that has the slot. A new one must have recorded BEGIN
// there. isKnown is false if the device has not answered yet; a later datagram gets that answer.
func (a *Agent) isOwner(slot int, rid format.Rid) (isOwner, isKnown bool) {
	if slot >= len(a.senders) {
		return false, true
	}
	s := &a.senders[slot]
	if rid == s.rid {
		return true, true
	}
	owner, fresh := s.begin.Get(beginAge, beginWait, func() format.Rid {
		qb, _ := ReadSlot(a.o.Dev, a.fsid, slot) // after an error the rid is 0, which no mount has
		return qb.Events[format.QuorumBegin].Rid
	})
	if rid != owner {
		return false, fresh && owner != 0
	}
	s.rid, s.stamps = rid, [msgTypes]uint64{}
	return true, true
}
