// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"net"

	"scoutfs/format"
)

// A keyed datagram is a plain one, then a trailer, then a MAC of both.
const (
	plainSize   = 32
	trailerSize = 32
	macSize     = 16

	// DatagramSize is the length of a keyed datagram.
	DatagramSize = plainSize + trailerSize + macSize
)

// Trailer ties an election message to one sender, one receiver and one moment.
type Trailer struct {
	Key   uint64 // the number of the key; Seal sets it
	To    uint64 // slot of the receiver: a vote must not count for a second candidate
	Rid   format.Rid
	Stamp uint64 // grows with each message of the rid
}

func (f *form) mac(b []byte) []byte {
	h := hmac.New(sha256.New, f.macKey)
	h.Write(b)
	return h.Sum(nil)[:macSize]
}

// Seal returns a keyed datagram of the message for each key that is in use.
func (r *Ring) Seal(message []byte, t Trailer) (datagrams [][]byte) {
	for _, f := range r.now.Load().forms {
		if f.isPlain() {
			continue
		}
		t.Key = f.Number
		b := append(make([]byte, 0, DatagramSize), message...)
		b, _ = binary.Append(b, binary.LittleEndian, &t) // a trailer has a fixed size
		datagrams = append(datagrams, append(b, f.mac(b)...))
	}
	return datagrams
}

// Open returns the trailer of a keyed datagram. ok is false unless its MAC is of a key that is in
// use.
func (r *Ring) Open(datagram []byte) (t Trailer, ok bool) {
	if len(datagram) != DatagramSize {
		return t, false
	}
	signed, mac := datagram[:plainSize+trailerSize], datagram[plainSize+trailerSize:]
	_, _ = binary.Decode(signed[plainSize:], binary.LittleEndian, &t) // the length is right
	for _, f := range r.now.Load().forms {
		if !f.isPlain() && f.Number == t.Key && hmac.Equal(mac, f.mac(signed)) {
			return t, true
		}
	}
	return Trailer{}, false
}

// IsAhead reports whether a datagram names the key that the next change would create. Its sender
// may have read that change first, so the ring then has doubts.
func (r *Ring) IsAhead(datagram []byte) bool {
	if len(datagram) != DatagramSize || binary.LittleEndian.Uint64(datagram[plainSize:]) != r.State().generation+1 {
		return false
	}
	r.doubt()
	return true
}

// IsPlain reports whether plain messages are sent and accepted. They are for a nil ring.
func (r *Ring) IsPlain() bool { return r == nil || r.now.Load().accepts(key{}) }

// RefuseDatagram records a datagram that lacks the key, or that was sent before.
func (r *Ring) RefuseDatagram(from net.Addr) {
	r.refuse("ignored an election message without the cluster key, or a repeated one: if a mount of yours "+
		"has no key support, upgrade its program, or admit it with scoutfs cluster-key off", from)
}
