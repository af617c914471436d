// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"encoding/binary"
	"time"
)

// This file has the argument and the results of INODE_CALL, which package fusefs answers and
// package client calls. See doc/reference/ioctls.md#inode_call.

// InodeOp is what an INODE_CALL does.
type InodeOp uint32

// The operations of INODE_CALL.
const (
	OpStat InodeOp = iota + 1
	OpXattrs
	OpSetHidden
	OpRemoveHidden
	OpExtents
	OpRead
	OpStage
	OpStageFrom
	OpStageHole
	OpSpaceWaiters
	OpUnstable
	OpAwaitWaiters
	OpWakeAgents
	OpWaitingUser
	OpNames
	OpRelease
	OpBatch
	OpGetXattr
	OpRecreate
	OpPath
	OpProjectUsage
	OpCountProject
	OpFreePrealloc
	OpBadChunks
	OpGaps
)

// The results of [OpProjectUsage] and [OpCountProject] start with two words. One call of the latter
// looks at no more than MaxProjectEntries entries.
const (
	ProjectHeadSize   = 16
	MaxProjectEntries = 256
)

// Limits of [OpAwaitWaiters], and of the calls of an [OpBatch].
const (
	MaxAwait      = time.Second
	MaxInodeBatch = 1024
)

// Flags of [OpStat] and [OpXattrs]. [OpSetHidden] has those of setxattr(2).
const (
	StatVersion  = 1
	XattrsNoUser = 1
	XattrsSmall  = 2 // the buffer may be too small for the next xattr
)

// Flags of [OpRead] and [OpAwaitWaiters].
const (
	ReadChecked = 1 // a bad chunk gives EIO
	// ReadSums gives checksums to the chunks that lack them. The data version for that is in From.
	ReadSums = 2

	AwaitHeals = 1 // the caller heals bad chunks, so reads of these may wait
)

// UsageAsIs is the flag of [OpProjectUsage] with which no mount is asked to commit.
const UsageAsIs = 1

// BatchPacked says that the Offset bytes before the buffer of an [OpBatch] have only buffers of its
// calls.
const BatchPacked = 1

// ReleaseOpened says that the caller of [OpRelease] has the file open for writing, so the kernel
// has found no lease and no running program.
const ReleaseOpened = 1

// SetHiddenSwap makes [OpSetHidden] compare first. The buffer has the name, then Offset bytes of
// the value that is expected, then the new value.
const SetHiddenSwap = 1 << 16

// InodeArgs is the argument of INODE_CALL.
type InodeArgs struct {
	Ino     Ino
	Op      InodeOp
	Flags   uint32
	Version uint64
	Offset  uint64
	Length  uint64
	Ptr     uint64
	From    Ino
	NameLen uint64
}

// InodeArgsSize is the size of [InodeArgs], in bytes.
const InodeArgsSize = 64

// Append appends the encoded argument to b.
func (a *InodeArgs) Append(b []byte) []byte {
	for _, n := range [...]uint64{
		uint64(a.Ino), uint64(a.Flags)<<32 | uint64(a.Op), a.Version, a.Offset, a.Length, a.Ptr, uint64(a.From),
		a.NameLen,
	} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

// ParseInodeArgs decodes the argument at the start of b, which has at least [InodeArgsSize] bytes.
func ParseInodeArgs(b []byte) InodeArgs {
	word := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	return InodeArgs{
		Ino: Ino(word(0)), Op: InodeOp(word(1)), Flags: uint32(word(1) >> 32), Version: word(2),
		Offset: word(3), Length: word(4), Ptr: word(5), From: Ino(word(6)), NameLen: word(7),
	}
}

// IsAwait reports whether a FUSE request, which may come in pieces, is an [OpAwaitWaiters]. Its
// time in the daemon is no latency.
func IsAwait(in [][]byte) bool {
	const opcodeAt, fuseIoctl, numberAt, argAt = 4, 39, 52, 72
	le := binary.LittleEndian
	if len(in) == 0 || len(in[0]) < opcodeAt+4 || le.Uint32(in[0][opcodeAt:]) != fuseIoctl {
		return false
	}
	var b [argAt + InodeArgsSize]byte
	n := 0
	for _, piece := range in {
		n += copy(b[n:], piece)
	}
	return IoctlNr(le.Uint32(b[numberAt:])) == IocInodeCall && ParseInodeArgs(b[argAt:]).Op == OpAwaitWaiters
}

// XattrsHead starts the result of [OpXattrs].
type XattrsHead struct {
	ID   uint64 // ID and Hash say where the next call continues
	Hash uint32
	More uint32
}

// Sizes of the result of [OpXattrs], in bytes.
const (
	XattrsHeadSize = 16
	xattrHeadSize  = 3
	XattrsMinRoom  = XattrsHeadSize + xattrHeadSize + MaxNameLen + MaxXattrValue
)

// AppendXattr appends an xattr to the result of [OpXattrs].
func AppendXattr(b []byte, name string, value []byte) []byte {
	b = binary.LittleEndian.AppendUint16(append(b, byte(len(name))), uint16(len(value)))
	return append(append(b, name...), value...)
}

// NextXattr decodes the first xattr of b. The value shares memory with b.
func NextXattr(b []byte) (name string, value, rest []byte, ok bool) {
	if len(b) < xattrHeadSize {
		return "", nil, nil, false
	}
	nameLen, valueLen := int(b[0]), int(binary.LittleEndian.Uint16(b[1:]))
	if b = b[xattrHeadSize:]; len(b) < nameLen+valueLen {
		return "", nil, nil, false
	}
	return string(b[:nameLen]), b[nameLen:][:valueLen], b[nameLen+valueLen:], true
}
