// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package slotchange

import (
	"encoding/binary"
	"slices"
	"syscall"

	"scoutfs/format"
)

// Request asks the leader for a table. It can be repeated.
type Request struct {
	Slots Table `json:"slots"`
	// Gradual asks for the steps that are possible, even if they do not lead all the way.
	Gradual bool `json:"gradual"`
}

// Result is what the volume has after a request.
type Result struct {
	Version  uint64    `json:"version"`
	Slots    Table     `json:"slots"`
	Obstacle *Obstacle `json:"obstacle"` // nil if these are the wanted slots
}

// Both payloads of CHANGE_SLOTS are a table, a number and a text.
func encode(cfg *format.QuorumConfig, n uint64, text string) []byte {
	b := slices.Concat(format.Bytes(cfg), binary.LittleEndian.AppendUint64(nil, n), []byte(text))
	return b[:min(len(b), format.NetMaxData)]
}

func decode(b []byte) (cfg format.QuorumConfig, n uint64, text string, err error) {
	size := format.Size[format.QuorumConfig]()
	if len(b) < size+8 {
		return cfg, 0, "", syscall.EINVAL
	}
	cfg, _ = format.Load[format.QuorumConfig](b)
	return cfg, binary.LittleEndian.Uint64(b[size:]), string(b[size+8:]), nil
}

// Encode returns the payload.
func (r Request) Encode() []byte { return encode(r.Slots.Config(0), number(r.Gradual), "") }

// DecodeRequest also validates the table.
func DecodeRequest(b []byte) (Request, error) {
	cfg, flags, rest, err := decode(b)
	if err != nil || flags > 1 || rest != "" {
		return Request{}, syscall.EINVAL
	}
	r := Request{Slots: TableOf(&cfg), Gradual: flags == 1}
	return r, r.Slots.Validate()
}

// EncodeResult returns the payload. The obstacle may be nil.
func EncodeResult(cfg *format.QuorumConfig, o *Obstacle) []byte {
	if o == nil {
		return encode(cfg, 0, "")
	}
	return encode(cfg, uint64(o.Errno), o.Text)
}

// DecodeResult undoes [EncodeResult].
func DecodeResult(b []byte) (Result, error) {
	cfg, errno, text, err := decode(b)
	r := Result{Version: cfg.Version, Slots: TableOf(&cfg)}
	if errno != 0 {
		r.Obstacle = &Obstacle{text, syscall.Errno(errno)}
	}
	return r, err
}

// magic is the request number of the question, and the first word of the answer.
const magic = 0x73746f6c53516673 // sfQSlots

// Question asks one mount to read the table. Programs that cannot follow a change take it for the
// request for their facts, or answer with zeros.
func Question(rid format.Rid) format.NetOpenInoMapArgs {
	return format.NetOpenInoMapArgs{Group: format.InfoGroup(rid), ReqID: magic}
}

// Role tells the server whether the mount that sends it has a slot. The original's server takes it
// for the request for that mount's facts.
func Role(rid format.Rid, hasSlot bool) format.NetOpenInoMapArgs {
	return format.NetOpenInoMapArgs{Group: format.InfoGroup(rid), ReqID: magic + 1 + number(hasSlot)}
}

// Answer is the answer to a [Question].
type Answer struct {
	Version uint64 // the version of the table of slots that the mount uses
	Slot    Set    // empty without a slot
	Votes   bool
}

// Bits encodes the answer.
func (a Answer) Bits() [16]uint64 {
	return [16]uint64{magic, a.Version, uint64(a.Slot), number(a.Votes)}
}

// ParseAnswer decodes the answer. follows is false for the original.
func ParseAnswer(bits [16]uint64) (a Answer, follows bool) {
	return Answer{Version: bits[1], Slot: Set(bits[2]), Votes: bits[3] == 1}, bits[0] == magic
}

func number(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
