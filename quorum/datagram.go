// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"scoutfs/format"
)

// received is the result of a read of the socket.
type received uint8

const (
	silence received = iota // the time passed
	junk                    // the datagram is not a message of this volume
	message
)

// receive reads one datagram.
func (a *Agent) receive() (m Msg, got received, err error) {
	n, from, err := a.conn.ReadFrom(a.buf[:])
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return m, silence, nil
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.EINTR):
		return m, junk, nil // no socket received an earlier datagram of this member
	case err != nil:
		return m, silence, fmt.Errorf("quorum: receive: %w", err)
	}
	b := a.admit(a.buf[:n], from)
	if b == nil {
		return m, junk, nil
	}
	m, reason := a.decode(b)
	if reason == "" {
		return m, message, nil
	}
	a.recvInvalid.Add(1)
	if reason != unknownType {
		a.rare.Warn(reason, "quorum: ignored a datagram: "+reason+"; check the sender if it repeats",
			"from", from.String(), "slot", a.o.Slot)
	}
	return m, junk, nil
}

// unknownType is not logged: later versions may have new types.
const unknownType = "its type is unknown"

// decode checks the envelope. It returns the reason why a datagram is invalid, or "".
// See doc/reference/protocol.md#election-messages.
func (a *Agent) decode(b []byte) (m Msg, reason string) {
	q, ok := format.Load[format.QuorumMsg](b)
	_, present := SlotAddr(&a.o.Super.Quorum, int(q.From))
	switch {
	case !ok || len(b) != format.Size[format.QuorumMsg]() || q.CRC != format.CRC32C(b[:28]):
		return m, "it is no election message"
	case q.Fsid != a.fsid:
		return m, "it is of another volume"
	case q.Type >= msgTypes:
		return m, unknownType
	case int(q.From) == a.o.Slot:
		return m, "another mount uses our slot"
	case !present:
		return m, "its slot is not configured"
	case q.Term > a.term()+maxTermStep:
		return m, "its term is beyond belief"
	}
	return Msg{Type: q.Type, From: int(q.From), Term: q.Term}, ""
}

func (a *Agent) term() format.Term {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.core.term
}

// send sends to one slot or to all other slots. It only counts failures.
func (a *Agent) send(act Action) {
	if act.Type == format.QuorumMsgResignation {
		a.resigned.Store(uint64(act.Term))
	}
	a.transmit(act)
}

// RepeatResignation tells the other members that this one still lives, if it has resigned and could
// not record that its server has stopped. It works while the agent waits for the device.
func (a *Agent) RepeatResignation() {
	if term := format.Term(a.resigned.Load()); term != 0 {
		a.transmit(Action{Kind: ActSend, Type: format.QuorumMsgResignation, To: ToAll, Term: term})
	}
}

func (a *Agent) transmit(act Action) {
	a.sending.Lock()
	defer a.sending.Unlock()
	q := format.QuorumMsg{Fsid: a.fsid, Term: act.Term, Type: act.Type, From: uint8(a.o.Slot)}
	for slot, addr := range a.addrs {
		if addr == nil || (act.To != ToAll && act.To != slot) {
			continue
		}
		for _, b := range a.datagrams(q, slot) {
			_ = a.conn.SetWriteDeadline(time.Now().Add(drainGrace)) // a closed socket shows in the write
			if _, err := a.conn.WriteTo(b, addr); err != nil && act.Type == format.QuorumMsgHeartbeat {
				a.hbDropped.Add(1)
			}
		}
	}
}
