// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"net"
	"time"

	"scoutfs/format"
	"scoutfs/internal/clusterkey"
	"scoutfs/internal/sample"
)

// keyedTypes is added to the types of this implementation in keyed datagrams, so that they stay clear of
// the numbers that the original may use next.
const keyedTypes = 128

// The agent reads the block of a slot from which an unknown rid sends at most once in beginAge, and waits
// for the result up to beginWait: it must keep sending while its device hangs.
const (
	beginAge  = 50 * time.Millisecond
	beginWait = 20 * time.Millisecond
)

// sender is what the agent knows of the keyed datagrams of one slot. See doc/protocol.md#keyed-datagrams.
type sender struct {
	rid    format.Rid
	stamps [msgTypes]uint64 // the last of each type, since datagrams can overtake each other
	heard  time.Time
	term   format.Term // of the last one
	begin  sample.Value[format.Rid]
}

func encode(q format.QuorumMsg) []byte {
	q.CRC = format.CRC32C(format.Bytes(&q)[:28])
	return format.Bytes(&q)
}

// datagrams returns the forms in which a message goes to a slot.
//
// A slot from which no keyed datagram arrives also gets plain heartbeats. Its member may be a program
// without key support, which would otherwise hear no leader and stand for election.
func (a *Agent) datagrams(q format.QuorumMsg, to int) (list [][]byte) {
	if keys := a.o.Keys; keys != nil && keys.State().Mode() != clusterkey.Off {
		keyed := q
		if q.Type >= msgPresent {
			keyed.Type += keyedTypes
		}
		a.stamp = max(a.stamp+1, uint64(a.o.SinceBoot()))
		list = keys.Seal(encode(keyed), clusterkey.Trailer{To: uint64(to), Rid: a.o.Rid, Stamp: a.stamp})
	}
	if a.o.Keys.IsPlain() || q.Type == format.QuorumMsgHeartbeat && time.Since(a.senders[to].heard) > peerFresh {
		list = append(list, encode(q))
	}
	return list
}

// admit checks a datagram against the cluster key. It returns the plain form, or nil if the datagram
// is to be dropped.
func (a *Agent) admit(b []byte, from net.Addr) []byte {
	keys := a.o.Keys
	if keys == nil || len(b) != clusterkey.DatagramSize && keys.IsPlain() {
		return b
	}
	message, t, ok := keys.Open(b)
	q, _ := format.Load[format.QuorumMsg](b)
	if int(q.From) >= len(a.senders) {
		keys.RefuseDatagram(from)
		return nil
	}
	s := &a.senders[q.From]
	if !ok {
		// A leader's plain heartbeat follows its keyed one.
		if len(b) == clusterkey.DatagramSize || q.Type != format.QuorumMsgHeartbeat || q.Term != s.term ||
			time.Since(s.heard) > leaderFresh {
			keys.RefuseDatagram(from)
		}
		return nil
	}
	switch {
	case q.Type >= keyedTypes+msgPresent && q.Type < keyedTypes+msgTypes:
		q.Type -= keyedTypes
	case q.Type >= msgPresent:
		return nil // of a later version
	}
	if int(q.From) == a.o.Slot {
		return message // decode reports a second mount in this slot
	}
	if t.To == uint64(a.o.Slot) && a.isOwner(int(q.From), t.Rid) && t.Stamp > s.stamps[q.Type] {
		s.stamps[q.Type], s.heard, s.term = t.Stamp, time.Now(), q.Term
		return encode(q)
	}
	if keys.State().Mode() != clusterkey.Rotating { // then each message arrives with both keys
		keys.RefuseDatagram(from)
	}
	return nil
}

// isOwner reports whether rid is the mount that has the slot. A new one must have recorded BEGIN there.
func (a *Agent) isOwner(slot int, rid format.Rid) bool {
	s := &a.senders[slot]
	if rid == s.rid {
		return true
	}
	owner, _ := s.begin.Get(beginAge, beginWait, func() format.Rid {
		qb, _ := ReadSlot(a.o.Dev, a.fsid, slot) // after an error the rid is 0, which no mount has
		return qb.Events[format.QuorumBegin].Rid
	})
	if rid != owner {
		return false
	}
	s.rid, s.stamps = rid, [msgTypes]uint64{}
	return true
}
