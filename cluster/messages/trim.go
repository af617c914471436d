// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"context"
	"encoding/binary"
	"fmt"
	"syscall"

	"scoutfs/format"
)

// This file has the messages of TRIM, and the loop of the mount that sends them. trimplan.go
// chooses the free blocks for one request.
//
// A trim goes from the end of the data device to its start. Mounts get their blocks from the front
// of the largest free extent, so in the other direction they would keep getting blocks just ahead
// of the trim, and each window would cost a commit. See doc/reference/protocol.md#trimming.

// TrimDevice is a device that can discard.
type TrimDevice interface {
	// Trim discards n bytes at off, and returns when the device has completed that. The error
	// matches syscall.EOPNOTSUPP if the device cannot discard.
	Trim(off, n int64) error
}

// Extent is the data blocks from Start up to, but not including, End.
type Extent struct{ Start, End format.Blkno }

// Len is the number of blocks.
func (x Extent) Len() uint64 { return uint64(x.End - x.Start) }

// TrimRequest asks the server to discard free blocks at the end of an extent.
type TrimRequest struct {
	Extent
	Min       uint64 // blocks; shorter runs of free blocks are left alone
	Continues bool   // a run that reaches End is the rest of one that was long enough
	_         [7]byte
}

// TrimAnswer says how far the server has come.
type TrimAnswer struct {
	Next        format.Blkno // End of the next request
	Blocks      uint64       // the number of discarded blocks
	Unsupported bool         // the device cannot discard
	_           [7]byte
}

// EncodeTrim returns the payload of a message.
func EncodeTrim[T TrimRequest | TrimAnswer](m T) []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, &m) // both types have a fixed size
	return b
}

// DecodeTrim parses the payload of a message. Its error matches syscall.EINVAL.
func DecodeTrim[T TrimRequest | TrimAnswer](b []byte) (m T, err error) {
	if n, err := binary.Decode(b, binary.LittleEndian, &m); err != nil || n != len(b) {
		return m, fmt.Errorf("trim: message of %d bytes: %w", len(b), syscall.EINVAL)
	}
	return m, nil
}

// TrimRange is the argument of FITRIM, in bytes of the data device.
type TrimRange struct{ Start, Len, MinLen uint64 }

// request returns the first request for the whole blocks in r.
func (r TrimRange) request() TrimRequest {
	end := r.Start + min(r.Len, ^r.Start)
	blocks := func(bytes uint64) uint64 { return bytes>>format.SmallShift + min(bytes%format.SmallSize, 1) }
	return TrimRequest{
		Extent: Extent{format.Blkno(blocks(r.Start)), format.Blkno(end >> format.SmallShift)}, Min: blocks(r.MinLen),
	}
}

// RunTrim trims r and returns the number of bytes that were discarded. call sends a TRIM request.
func RunTrim(ctx context.Context, r TrimRange, call func(context.Context, []byte) ([]byte, error),
) (bytes uint64, err error) {
	if r.Len < format.SmallSize {
		return 0, syscall.EINVAL
	}
	for req := r.request(); ; {
		resp, err := call(ctx, EncodeTrim(req))
		if err != nil {
			return bytes, err
		}
		a, err := DecodeTrim[TrimAnswer](resp)
		if err != nil {
			return bytes, err
		}
		if a.Unsupported {
			return bytes, syscall.EOPNOTSUPP
		}
		bytes += a.Blocks << format.SmallShift
		if a.Next <= req.Start {
			return bytes, nil
		}
		req.Continues = req.Continues || a.Next < req.End
		req.End = a.Next
	}
}
