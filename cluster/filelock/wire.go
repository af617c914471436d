// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"encoding/binary"
	"fmt"
	"syscall"

	"scoutfs/format"
)

// Owner is what holds locks on a mount: a process for the locks of F_SETLK, and otherwise an open
// file. The locks of flock and those of fcntl never conflict with each other.
type Owner struct {
	ID    uint64
	Flock bool
}

// Lock is a lock that an owner has or wants.
type Lock struct {
	Ino format.Ino
	Owner
	Range
	Mode Mode
	PID  uint32 // the process that took the lock; 0 in an answer if it runs on another mount

	// closing says that a descriptor of the owner was just closed, perhaps the last one.
	closing bool
}

// mark returns the entry that names a file in a message about its delegation.
func (k fileKey) mark() Lock { return Lock{Ino: k.ino, Owner: Owner{Flock: k.flock}} }

// verb is the kind of a request or of an answer.
type verb uint8

// Requests. The numbers are on the wire.
const (
	try       verb = iota + 1 // add the lock, or answer conflict
	wait                      // add the lock when that is possible
	waitCheck                 // the same, but answer deadlock if it never is
	test                      // answer done or conflict, and change nothing
	cancel                    // answer cancelled to the request with the ticket, if that waits
	set                       // record the locks, whatever other owners have
	watch                     // answer when the delegation of a file has to be returned
	giveBack                  // record the locks of a delegated file, and end the delegation at the mark
)

// Answers. The numbers are on the wire.
const (
	done     verb = iota + 16
	conflict      // has the lock that is in the way
	deadlock
	cancelled
	refused // the mount has too many locks
)

// message is a request or an answer. See doc/reference/protocol.md#file-locks.
type message struct {
	verb   verb
	ticket uint64 // names a request among those of its mount
	grants uint64 // a request says here how many grants the mount has got from this server
	locks  []Lock

	// delegation is what a request asks for, or what an answer gives.
	delegation Mode
}

const (
	headerSize = 24
	lockSize   = 40
	maxBatch   = (format.NetMaxData - headerSize) / lockSize

	flagFlock   = 1
	flagClosing = 2
)

var le = binary.LittleEndian

func (m message) encode() []byte {
	b := make([]byte, 0, headerSize+lockSize*len(m.locks))
	for _, v := range [...]uint64{uint64(m.verb) | uint64(m.delegation)<<8, m.ticket, m.grants} {
		b = le.AppendUint64(b, v)
	}
	for _, l := range m.locks {
		for _, v := range [...]uint64{uint64(l.Ino), l.ID, l.Start, l.End} {
			b = le.AppendUint64(b, v)
		}
		var flags byte
		if l.Flock {
			flags |= flagFlock
		}
		if l.closing {
			flags |= flagClosing
		}
		b = append(le.AppendUint32(b, l.PID), byte(l.Mode), flags, 0, 0)
	}
	return b
}

// decode fails with EINVAL unless b is a valid request or answer.
func decode(b []byte) (message, error) {
	if len(b) < headerSize || (len(b)-headerSize)%lockSize != 0 {
		return message{}, fmt.Errorf("filelock: message of %d bytes: %w", len(b), syscall.EINVAL)
	}
	m := message{verb: verb(b[0]), delegation: Mode(b[1]), ticket: le.Uint64(b[8:]), grants: le.Uint64(b[16:])}
	for b = b[headerSize:]; len(b) > 0; b = b[lockSize:] {
		l := Lock{
			Ino: format.Ino(le.Uint64(b)), Owner: Owner{le.Uint64(b[8:]), b[37]&flagFlock != 0},
			Range: Range{le.Uint64(b[16:]), le.Uint64(b[24:])},
			PID:   le.Uint32(b[32:]), Mode: Mode(b[36]), closing: b[37]&flagClosing != 0,
		}
		if !l.isValid() {
			return message{}, fmt.Errorf("filelock: lock %+v: %w", l, syscall.EINVAL)
		}
		m.locks = append(m.locks, l)
	}
	if !m.isValid() {
		return message{}, fmt.Errorf("filelock: message %d with %d locks: %w", m.verb, len(m.locks), syscall.EINVAL)
	}
	return m, nil
}

func (l *Lock) isValid() bool {
	return l.Start <= l.End && l.End <= WholeFile.End && l.Mode <= Exclusive
}

func (m *message) isValid() bool {
	if m.delegation > Exclusive {
		return false
	}
	switch m.verb {
	case watch:
		return len(m.locks) == 1
	case try, wait, waitCheck, test, conflict:
		return len(m.locks) == 1 && m.locks[0].Mode != Unlocked
	case cancel, done, deadlock, cancelled, refused:
		return len(m.locks) == 0
	}
	return m.verb == set || m.verb == giveBack
}
