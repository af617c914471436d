// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package clusterkey keeps processes out of a cluster that cannot read its metadata device. It has
// the key blocks of that device, TLS for connections, and the MAC of election messages.
//
// The device decides which key is used, and the wire negotiates nothing. A change has two steps:
//
//	{old} -> {new, and old still accepted} -> all mounts have read that and reconnected -> {new}
//
// "No key" takes the place of old when the key is turned on, and of new when it is turned off.
//
// See doc/guide/security.md#manage-the-cluster-key, doc/reference/format.md#key-blocks and
// doc/reference/protocol.md#cluster-key.
package clusterkey

import (
	"crypto/rand"
	"fmt"
)

// key is a secret with its number. The zero value stands for plain messages.
type key struct {
	Number uint64
	Secret [32]byte
}

func (k key) isPlain() bool { return k.Number == 0 }

// State is the content of the key blocks. The zero value is a volume without them. Printing a State
// shows no secret.
type State struct {
	generation        uint64
	current, previous key
	changing          bool // previous is still accepted
}

// Mode says whether a volume has a key, or which change is under way.
type Mode string

// The modes. Their texts are output of commands.
const (
	Off        Mode = "off"
	On         Mode = "on"
	TurningOn  Mode = "turning_on"
	TurningOff Mode = "turning_off"
	Rotating   Mode = "rotating"
)

// modes has the index by which blocks and messages name a mode.
var modes = []Mode{Off, On, TurningOn, TurningOff, Rotating}

// IsOff reports whether the volume has no key, and none is being turned on or off.
func (m Mode) IsOff() bool { return m == Off }

// IsEnforced reports whether no node can join without the key.
func (m Mode) IsEnforced() bool { return m == On || m == Rotating }

// IsChanging reports whether a change is under way.
func (m Mode) IsChanging() bool { return m == TurningOn || m == TurningOff || m == Rotating }

// Op is a change that an administrator asks for.
type Op uint8

// The operations.
const (
	OpOn Op = iota + 1
	OpOff
	OpRotate
)

// String is the name of the command.
func (op Op) String() string { return map[Op]string{OpOn: "on", OpOff: "off", OpRotate: "rotate"}[op] }

// Generation grows with each write of the blocks.
func (s State) Generation() uint64 { return s.generation }

// Number names the key that mounts connect with, 0 if they use none.
func (s State) Number() uint64 { return s.current.Number }

// Mode returns the mode.
func (s State) Mode() Mode {
	switch {
	case !s.changing && s.current.isPlain():
		return Off
	case !s.changing:
		return On
	case s.previous.isPlain():
		return TurningOn
	case s.current.isPlain():
		return TurningOff
	}
	return Rotating
}

// Format implements [fmt.Formatter], so that no verb prints a secret.
func (s State) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "mode %s key %d generation %d", s.Mode(), s.Number(), s.generation)
}

// accepted returns the keys with which messages are accepted, the current one first.
func (s State) accepted() []key {
	if s.changing {
		return []key{s.current, s.previous}
	}
	return []key{s.current}
}

// Begin returns the first step of a change. ok is false if op does not apply to the mode. Turning
// the key on and turning it off can reverse each other midway.
func (s State) Begin(op Op) (next State, ok bool) {
	next = State{generation: s.generation + 1, previous: s.current, changing: true}
	switch mode := s.Mode(); {
	case op == OpOn && mode == Off, op == OpRotate && mode == On:
		next.current = newKey(next.generation)
	case op == OpOn && mode == TurningOff:
		next.current = s.previous
	case op == OpOff && (mode == On || mode == TurningOn):
	default:
		return s, false
	}
	return next, true
}

// Finish returns the last step of a change, which forgets the previous key.
func (s State) Finish() State { return State{generation: s.generation + 1, current: s.current} }

func newKey(number uint64) key {
	k := key{Number: number}
	rand.Read(k.Secret[:]) // never fails
	return k
}
