// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"syscall"

	"scoutfs/format"
)

// The requests are forms of OPEN_INO_MAP, so that programs without key support answer with zeros.
// See doc/reference/protocol.md#key-changes.
const (
	// ReloadGroup asks a mount to read the key blocks, and to reconnect if its key is outdated.
	ReloadGroup = 0xfa << 56
	// The group of a [Request] has this highest byte, then the operation, then the generation.
	requestGroups = 0xfb

	answerMagic = 0x79654b756c436673 // sfCluKey
)

// Reloaded is the answer to [ReloadGroup] of a mount that has read that generation.
func Reloaded(generation uint64) [16]uint64 { return [16]uint64{answerMagic, generation} }

// ParseReloaded decodes the answer. knowsKeys is false for a mount without key support.
func ParseReloaded(bits [16]uint64) (generation uint64, knowsKeys bool) {
	return bits[1], bits[0] == answerMagic
}

// Request asks the server for its [Report], and to begin a change first unless Op is 0.
type Request struct {
	Op Op
	// Generation is the one that the change applies to. So the next server does not begin the
	// change again if it gets the same request.
	Generation uint64
}

const generationMask = 1<<48 - 1

// Args encodes r.
func (r Request) Args() format.NetOpenInoMapArgs {
	return format.NetOpenInoMapArgs{Group: requestGroups<<56 | uint64(r.Op)<<48 | r.Generation&generationMask}
}

// ParseRequest decodes a request. ok is false for other groups.
func ParseRequest(a format.NetOpenInoMapArgs) (r Request, ok bool) {
	return Request{Op(a.Group >> 48), a.Group & generationMask}, a.Group>>56 == requestGroups
}

// Report is the state of the key in a cluster. Its JSON is output of the command cluster-key, so
// its field names must not change.
type Report struct {
	Mode       Mode   `json:"mode"`
	Number     uint64 `json:"key_number"`
	Generation uint64 `json:"generation"`
	// Waiting has mounts that a change waits for.
	Waiting []string `json:"waiting_for,omitempty"`
	// Unsupported has mounts without key support that have kept the last attempt from turning it
	// on.
	Unsupported []string `json:"without_support,omitempty"`
	// Refused is the address of a mount that has just tried to join without the key.
	Refused string `json:"refused_mount,omitempty"`
}

// Report returns what the blocks say.
func (s State) Report() Report {
	return Report{Mode: s.Mode(), Number: s.Number(), Generation: s.generation}
}

// The words of an answer. Only the first mounts of each list are sent.
const (
	wordMode = 1 + iota
	wordNumber
	wordGeneration
	wordsRefused     // the 16 bytes of an IPv6 address, which may stand for an IPv4 address
	wordsWaiting     = wordsRefused + 2
	wordsUnsupported = wordsWaiting + 5
)

// EncodeAnswer makes the response to a [Request]. The mode can be that of a change whose last step
// some mounts have not read yet.
func EncodeAnswer(s State, mode Mode, refused netip.Addr, waiting, unsupported []format.Rid) [16]uint64 {
	bits := [16]uint64{answerMagic, uint64(slices.Index(modes, mode)), s.Number(), s.generation}
	addr := refused.As16()
	bits[wordsRefused] = binary.LittleEndian.Uint64(addr[:])
	bits[wordsRefused+1] = binary.LittleEndian.Uint64(addr[8:])
	putRids(bits[wordsWaiting:wordsUnsupported], waiting)
	putRids(bits[wordsUnsupported:], unsupported)
	return bits
}

func putRids(words []uint64, rids []format.Rid) {
	for i := range min(len(words), len(rids)) {
		words[i] = uint64(rids[i])
	}
}

// ErrOldLeader is the result of a request to a server without key support.
var ErrOldLeader = fmt.Errorf("the leader's program has no key support: upgrade all mounts first: %w",
	syscall.EOPNOTSUPP)

// ParseAnswer decodes the response to a [Request].
func ParseAnswer(bits [16]uint64) (Report, error) {
	if bits[0] != answerMagic || bits[wordMode] >= uint64(len(modes)) {
		return Report{}, ErrOldLeader
	}
	r := Report{
		Mode: modes[bits[wordMode]], Number: bits[wordNumber], Generation: bits[wordGeneration],
		Waiting: ridTexts(bits[wordsWaiting:wordsUnsupported]), Unsupported: ridTexts(bits[wordsUnsupported:]),
	}
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], bits[wordsRefused])
	binary.LittleEndian.PutUint64(b[8:], bits[wordsRefused+1])
	if addr := netip.AddrFrom16(b); !addr.IsUnspecified() {
		r.Refused = addr.Unmap().String()
	}
	return r, nil
}

func ridTexts(words []uint64) (texts []string) {
	for _, rid := range words {
		if rid != 0 {
			texts = append(texts, fmt.Sprintf("%016x", rid))
		}
	}
	return texts
}
