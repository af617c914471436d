// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import "encoding/binary"

// An intent record makes changes of an open transaction durable without a commit. See
// doc/reference/format.md#intent-records.
//
//	header | changes | number of each data block | zeros up to a multiple of 4 KiB | data blocks

// The log of a transaction lies in the metadata blocks that it would allocate last. The first 4 KiB
// of each of them are not used, so that no file's data can pass for a block of metadata.
const (
	IntentBlocks    = 128
	IntentBlockSize = LargeSize - SmallSize
	IntentLogSize   = IntentBlocks * IntentBlockSize
)

const (
	magicIntent Magic = 0x746e6f69

	// IntentFlushed is a flag of [IntentHeader]. The data device was flushed before the record was
	// written, so the data of all earlier records is in its place and must not be written again.
	IntentFlushed = 1
)

// IntentPlace says of which log a record is a part, and where. It tells a record from whatever the
// blocks have held before, and no user can know all of it.
type IntentPlace struct {
	Rid   Rid
	Seq   uint64 // of the transaction
	Nonce uint64 // the random number in the reference to the transaction's list of free blocks
	Off   uint32 // in the log, in bytes
	Magic Magic
}

// FirstIntent returns the place of the first record of an open transaction.
func FirstIntent(lt *LogTrees) IntentPlace {
	return IntentPlace{Rid: lt.Rid, Seq: lt.GetTransSeq, Nonce: lt.MetaAvail.Ref.Seq, Magic: magicIntent}
}

// IntentHeader begins a record.
type IntentHeader struct {
	CRC     uint32 // [Checksum] of the whole record
	Flags   uint32 // IntentFlushed
	Changes uint32 // bytes
	Blocks  uint32 // of data
	Place   IntentPlace
}

// Intent is a record. Its slices may share the memory of the log.
type Intent struct {
	Flags   uint32
	Changes []byte  // see [AppendChange]
	Blknos  []Blkno // on the data device
	Data    []byte  // 4 KiB for each of them
}

// IntentSize returns the length of a record in the log.
func IntentSize(changes, blocks int) int {
	head := Size[IntentHeader]() + changes + 8*blocks
	return (head+SmallSize-1)&^(SmallSize-1) + blocks*SmallSize
}

// Size returns the length of r in the log.
func (r *Intent) Size() int { return IntentSize(len(r.Changes), len(r.Blknos)) }

// Encode fills b, whose length is the size of r.
func (r *Intent) Encode(b []byte, place IntentPlace) {
	h := IntentHeader{Flags: r.Flags, Changes: uint32(len(r.Changes)), Blocks: uint32(len(r.Blknos)), Place: place}
	head := append(append(b[:0], Bytes(&h)...), r.Changes...)
	for _, blkno := range r.Blknos {
		head = binary.LittleEndian.AppendUint64(head, uint64(blkno))
	}
	dataAt := len(b) - len(r.Data)
	clear(b[len(head):dataAt])
	copy(b[dataAt:], r.Data)
	SetChecksum(b)
}

// ParseIntent decodes the record at a place of a log. ok is false if there is no whole record. size
// is how many bytes of the log have shown that, or are the record.
func ParseIntent(log []byte, place IntentPlace) (r Intent, size int, ok bool) {
	b := log[place.Off:]
	h, ok := Load[IntentHeader](b)
	if !ok || h.Place != place {
		return r, min(len(b), SmallSize), false
	}
	size = IntentSize(int(h.Changes), int(h.Blocks))
	if size > len(b) {
		return r, SmallSize, false
	}
	if h.CRC != Checksum(b[:size]) {
		return r, size, false
	}
	rest := b[Size[IntentHeader]():]
	r = Intent{Flags: h.Flags, Changes: rest[:h.Changes], Data: b[size-int(h.Blocks)*SmallSize : size]}
	for i := range h.Blocks {
		r.Blknos = append(r.Blknos, Blkno(binary.LittleEndian.Uint64(rest[h.Changes+8*i:])))
	}
	return r, size, true
}

// ChangeKind says what a change of a record is.
type ChangeKind uint8

// The kinds of changes, with their bodies. Each number has 8 bytes.
const (
	ChangeItem     ChangeKind = 1 + iota // key, seq and value of an item
	ChangeDeletion                       // key and seq of an item that is gone
	ChangeDelta                          // key, seq and a difference of a total
	ChangeAlloc                          // start and length of data blocks that were allocated
	ChangeFree                           // the same for blocks that were freed
	ChangeInodes                         // the number of new inodes, less that of deleted ones
	ChangeSrch                           // a search entry
	ChangeBloom                          // the first key of a lock under which items have changed
)

// changeHead is the length of a change's kind, and of the length of its body.
const changeHead = 3

// AppendChange appends a change whose body consists of parts.
func AppendChange(b []byte, kind ChangeKind, parts ...[]byte) []byte {
	at := len(b)
	b = append(b, byte(kind), 0, 0)
	for _, part := range parts {
		b = append(b, part...)
	}
	binary.LittleEndian.PutUint16(b[at+1:], uint16(len(b)-at-changeHead))
	return b
}

// CutChange decodes the first change of b. ok is false if its kind or its length is wrong.
func CutChange(b []byte) (kind ChangeKind, body, rest []byte, ok bool) {
	if len(b) < changeHead {
		return 0, nil, nil, false
	}
	kind, n := ChangeKind(b[0]), int(binary.LittleEndian.Uint16(b[1:]))
	b = b[changeHead:]
	if n > len(b) || !kind.allows(n) {
		return 0, nil, nil, false
	}
	return kind, b[:n], b[n:], true
}

func (k ChangeKind) allows(length int) bool {
	item := Size[Key]() + 8
	switch k {
	case ChangeItem:
		return length >= item && length <= item+MaxValue
	case ChangeDeletion:
		return length == item
	case ChangeDelta:
		return length == item+Size[Totl]()
	case ChangeAlloc, ChangeFree:
		return length == 16
	case ChangeInodes:
		return length == 8
	case ChangeSrch:
		return length == Size[SrchEntry]()
	case ChangeBloom:
		return length == Size[Key]()
	}
	return false
}

// IntentsOp is what a request of [CmdIntents] asks for. See doc/reference/protocol.md#intents.
type IntentsOp uint8

// The operations.
const (
	IntentsPermit     IntentsOp = 1 + iota // may a transaction write records?
	IntentsPublish                         // commit all transactions with records, but do not wait for a late mount
	IntentsPublishAll                      // the same, however long it takes
	IntentsWithdraw                        // the mount may continue with a program that cannot replay
	IntentsRejoin                          // it stays with its program
)
