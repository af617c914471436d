// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package pin has the messages of the command PIN, and a mount's side of it. A pin keeps the
// metadata blocks of one super block from being used again. It belongs to one connection of a mount
// to the server, and ends with that. See doc/protocol.md#pins.
package pin

import (
	"encoding/binary"
	"fmt"
	"syscall"
)

const (
	// Most is how many pins a volume can have at once.
	Most = 64
	// Piece is how many bytes of the super block an answer to [Read] has at most.
	Piece = 1024

	requestSize = 16
)

// Kind is what a request asks for.
type Kind uint8

// The kinds of requests.
const (
	Take Kind = iota + 1
	Read
	Check
	Drop
)

// Request is the payload of a request.
type Request struct {
	Kind   Kind
	Offset uint32 // in the super block, for Read
	Nr     uint64 // of the pin, among those of the mount
}

// Bytes encodes the request.
func (r Request) Bytes() []byte {
	b := binary.LittleEndian.AppendUint32([]byte{byte(r.Kind), 0, 0, 0}, r.Offset)
	return binary.LittleEndian.AppendUint64(b, r.Nr)
}

// Parse decodes a request. Its error matches EINVAL.
func Parse(b []byte) (Request, error) {
	if len(b) != requestSize || Kind(b[0]) < Take || Kind(b[0]) > Drop {
		return Request{}, fmt.Errorf("pin: invalid request of %d bytes: %w", len(b), syscall.EINVAL)
	}
	return Request{Kind(b[0]), binary.LittleEndian.Uint32(b[4:]), binary.LittleEndian.Uint64(b[8:])}, nil
}

// Status is the first byte of an answer.
type Status uint8

// What the server says of a pin.
const (
	Holds Status = iota
	Unknown
	LowSpace
	TooMany
	Failed
)

// err is the error of the ioctl for a status.
func (s Status) err() error {
	switch s {
	case Holds:
		return nil
	case Unknown:
		return syscall.ESTALE
	case LowSpace:
		return syscall.ENOSPC
	case TooMany:
		return syscall.EUSERS
	}
	return syscall.EIO
}
