// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"fmt"
	"io"
	"sync/atomic"

	"scoutfs/base/stats"
	"scoutfs/format"
)

// liveCounters only grow.
type liveCounters counterTable[atomic.Uint64]

// Metrics is a snapshot of counters. They have their names in
// doc/reference/interfaces.md#counters, without the prefix "net_".
type Metrics counterTable[uint64]

// counterTable lists the counters. N is a number, or an atomic one for the live values.
type counterTable[N any] struct {
	SendMessages, SendBytes, SendError N
	RecvMessages, RecvBytes, RecvError N
	RecvDroppedDuplicate               N
	RecvInvalidMessage                 N
	DroppedResponse                    N // had no request
	UnknownRequest                     N
	Ungreeted                          N // connections dropped before a good greeting
}

func (c *liveCounters) snapshot() (m Metrics) {
	stats.Fill(&m, c)
	return m
}

// dumpConnection writes one line about a session.
func (s *session) dumpConnection(w io.Writer, rid format.Rid, addr string) error {
	s.mu.Lock()
	line := fmt.Sprintf(
		"rid %016x peer %s connected %t seq %d id %d recv_seq %d queued %d unanswered %d unacknowledged %d open %d\n",
		rid, addr, s.link != nil, s.seq, s.id, s.recvSeq, s.queue.n, s.requests.n, s.responses.n, len(s.open))
	s.mu.Unlock()
	_, err := io.WriteString(w, line)
	return err
}

// dumpMessages writes one line for each message that is kept.
func (s *session) dumpMessages(w io.Writer, rid format.Rid) error {
	var b []byte
	s.mu.Lock()
	for _, l := range []struct {
		name string
		list *msgList
	}{{"queued", &s.queue}, {"sent", &s.requests}, {"sent", &s.responses}} {
		for m := l.list.head; m != nil; m = m.next {
			b = fmt.Appendf(b, "rid %016x %s seq %d id %d cmd %s flags %d error %d data_len %d\n",
				rid, l.name, m.hdr.Seq, m.hdr.ID, m.hdr.Cmd, m.hdr.Flags, m.hdr.Error, m.hdr.DataLen)
		}
	}
	for k := range s.open {
		b = fmt.Appendf(b, "rid %016x received id %d cmd %s\n", rid, k.id, k.cmd)
	}
	s.mu.Unlock()
	_, err := w.Write(b)
	return err
}
