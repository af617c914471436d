// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package pin has the messages of the command PIN, and a mount's side of it. A pin keeps the
// metadata blocks of one super block from being used again. It belongs to one connection of a mount
// to the server, and ends with that. See doc/protocol.md#pins.
package pin

import (
	"encoding/binary"
	"fmt"
	"syscall"

	"scoutfs/internal/checkresult"
)

const (
	// Most is how many pins a volume can have at once.
	Most = 64
	// Piece is how many bytes of the super block an answer to [Read] has at most.
	Piece = 1024

	requestSize = 16 + checkresult.Size
)

// Kind is what a request asks for.
type Kind uint8

// The kinds of requests.
const (
	Take Kind = iota + 1
	Read
	Check
	Drop
	Exchange
)

// Request is the payload of a request.
type Request struct {
	Kind   Kind
	Number uint32             // for Read an offset in the super block; for Exchange the option check_interval_secs
	Nr     uint64             // of the pin, among those of the mount
	Result checkresult.Result // for Exchange
}

// Bytes encodes the request.
func (r Request) Bytes() []byte {
	b := binary.LittleEndian.AppendUint32([]byte{byte(r.Kind), 0, 0, 0}, r.Number)
	return r.Result.Append(binary.LittleEndian.AppendUint64(b, r.Nr))
}

// Parse decodes a request. Its error matches EINVAL.
func Parse(b []byte) (Request, error) {
	if len(b) != requestSize || Kind(b[0]) < Take || Kind(b[0]) > Exchange {
		return Request{}, fmt.Errorf("pin: invalid request of %d bytes: %w", len(b), syscall.EINVAL)
	}
	result, _ := checkresult.Parse(b[16:])
	return Request{Kind(b[0]), binary.LittleEndian.Uint32(b[4:]), binary.LittleEndian.Uint64(b[8:]), result}, nil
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
