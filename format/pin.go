// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

// PinOp is what a PIN_VIEW does.
type PinOp uint32

// The operations of PIN_VIEW.
const (
	PinTake PinOp = iota + 1
	PinCheck
	PinDrop
	PinReport
)

// PinArgs is the argument of PIN_VIEW.
type PinArgs struct {
	Op    PinOp
	Flags uint32 // 0
	ID    uint64 // chosen by the caller; names one of the pins of the open directory
	Ptr   uint64 // points to room for a Super (PinTake), or to a messages.CheckResult (PinReport)
}
