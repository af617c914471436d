// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"encoding/binary"
	"fmt"
	"syscall"
)

// This file has the messages of the command PIN, and pinclient.go sends them. A pin keeps the
// metadata blocks of one super block from being used again. It belongs to one connection of a mount
// to the server, and ends with that. See doc/reference/protocol.md#pins.

const (
	// MaxPins is how many pins a volume can have at once.
	MaxPins = 64
	// PinPiece is how many bytes of the super block an answer to [PinRead] has at most.
	PinPiece = 1024

	requestSize = 16 + CheckResultSize
)

// PinKind is what a request asks for.
type PinKind uint8

// The kinds of requests.
const (
	PinTake PinKind = iota + 1
	PinRead
	PinCheck
	PinDrop
	PinExchange
)

// PinRequest is the payload of a request.
type PinRequest struct {
	Kind   PinKind
	Number uint32      // an offset in the super block (Read), or the option check_interval_secs (Exchange)
	Nr     uint64      // identifies the pin among those of the mount
	Result CheckResult // used only by Exchange
}

// Bytes encodes the request.
func (r PinRequest) Bytes() []byte {
	b := binary.LittleEndian.AppendUint32([]byte{byte(r.Kind), 0, 0, 0}, r.Number)
	return r.Result.Append(binary.LittleEndian.AppendUint64(b, r.Nr))
}

// ParsePinRequest decodes a request. Its error matches EINVAL.
func ParsePinRequest(b []byte) (PinRequest, error) {
	if len(b) != requestSize || PinKind(b[0]) < PinTake || PinKind(b[0]) > PinExchange {
		return PinRequest{}, fmt.Errorf("pin: invalid request of %d bytes: %w", len(b), syscall.EINVAL)
	}
	result, _ := ParseCheckResult(b[16:])
	return PinRequest{PinKind(b[0]), binary.LittleEndian.Uint32(b[4:]), binary.LittleEndian.Uint64(b[8:]), result}, nil
}

// PinStatus is the first byte of an answer.
type PinStatus uint8

// What the server says of a pin.
const (
	PinHolds PinStatus = iota
	PinUnknown
	PinLowSpace
	PinTooMany
	PinFailed
)

// err is the error of the ioctl for a status.
func (s PinStatus) err() error {
	switch s {
	case PinHolds:
		return nil
	case PinUnknown:
		return syscall.ESTALE
	case PinLowSpace:
		return syscall.ENOSPC
	case PinTooMany:
		return syscall.EUSERS
	}
	return syscall.EIO
}
