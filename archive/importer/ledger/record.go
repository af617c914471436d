// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"encoding/binary"
	"strings"

	"scoutfs/format"
)

// Kind says what has become of an entry. The texts are stored, and commands print them.
type Kind string

// Kinds of records.
const (
	Arrived  Kind = "arrived"  // the volume has got the entry
	Failed   Kind = "failed"   // it could not be read or made
	Conflict Kind = "conflict" // the volume has a user's file in its place
	Skipped  Kind = "skipped"  // it lies among tar files, and is none
	Hidden   Kind = "hidden"   // another entry has the same name
	Unlisted Kind = "unlisted" // no list has named the object as it is now
	Vanished Kind = "vanished" // the source has lost the name, and the volume still has it
	Absent   Kind = "absent"   // the same, but its file system may just not be mounted
	Excluded Kind = "excluded" // an option has left it out
)

// Kinds that only counts and reports have.
const (
	Settled    Kind = "settled"    // a person has accepted the difference
	Deleted    Kind = "deleted"    // the file has arrived, and a user has deleted it
	Damaged    Kind = "damaged"    // the file has arrived, and its data cannot be read
	Incomplete Kind = "incomplete" // the last run has not finished, or was of release 0.4
	Changed    Kind = "changed"    // the source is not as the last run has listed it
)

// IsObstacle reports whether entries of a kind keep a source from being switched off.
func (k Kind) IsObstacle() bool { return k != Arrived && k != Excluded && k != Settled && k != Deleted }

// Record is what a ledger knows of one entry.
type Record struct {
	Name string // a path below the top; "." is the top
	// Tag is empty for the entry that has the name. It tells apart the remarks, which are about
	// entries that never got so far.
	Tag    string
	Kind   Kind   // empty if there is no record
	Object string // the key in the source, unless that is the name
	IsDir  bool
	Mount  uint64 // the file system of the source in which the entry was last seen; 0 if unknown

	// These describe what has last arrived, also if the kind has changed since.
	Ino         format.Ino
	Print, Data uint64

	Why       string
	About     uint64 // the state of the entry to which the kind applies
	IsSettled bool   // holds for as long as Kind and About stay
}

// CountsAs returns the kind under which a record is reported.
func (r *Record) CountsAs() Kind {
	if r.IsSettled {
		return Settled
	}
	return r.Kind
}

// HasArrived reports whether no import has touched a name since its entry arrived. If the name is
// missing then, a user has removed it.
func (r *Record) HasArrived() bool { return r.Kind == Arrived || r.Kind == Absent }

// The sections of a ledger, which start the keys of their records.
const (
	Names   = "n"
	Remarks = "r"
)

const separator = "\x00\x01"

// KeyOf returns a key that sorts each directory just before its entries. That also holds if two
// zero bytes and any text follow each key.
func KeyOf(name string) string {
	if name == "." {
		return Names
	}
	return Names + separator + strings.ReplaceAll(name, "/", separator)
}

// NameOf undoes [KeyOf].
func NameOf(key string) string {
	if key == Names {
		return "."
	}
	return strings.ReplaceAll(key[len(Names+separator):], separator, "/")
}

// Key returns the place of a record in the order of a ledger.
func (r *Record) Key() string {
	if r.Tag != "" {
		return Remarks + r.Name + "\x00" + r.Tag
	}
	return KeyOf(r.Name)
}

const (
	flagDir = 1 << iota
	flagSettled
)

// Encode returns the stored form of a record.
func (r *Record) Encode() string {
	var flags uint64
	if r.IsDir {
		flags |= flagDir
	}
	if r.IsSettled {
		flags |= flagSettled
	}
	b := make([]byte, 0, 160)
	for _, n := range [...]uint64{uint64(r.Ino), r.Print, r.Data, r.About, flags, r.Mount} {
		b = binary.AppendUvarint(b, n)
	}
	for _, s := range [...]string{string(r.Kind), r.Why, r.Tag, r.Object, r.Name} {
		b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
	}
	return string(b)
}

// Decode returns the record at the start of a text, and its length, which is 0 if it is damaged.
func Decode(text string) (r Record, length int) {
	rest, isDamaged := text, false
	number := func() uint64 {
		n, size := binary.Uvarint([]byte(rest[:min(len(rest), binary.MaxVarintLen64)]))
		isDamaged = isDamaged || size <= 0
		rest = rest[max(size, 0):]
		return n
	}
	var flags uint64
	for _, n := range [...]*uint64{(*uint64)(&r.Ino), &r.Print, &r.Data, &r.About, &flags, &r.Mount} {
		*n = number()
	}
	for _, s := range [...]*string{(*string)(&r.Kind), &r.Why, &r.Tag, &r.Object, &r.Name} {
		size := number()
		if isDamaged || size > uint64(len(rest)) {
			return Record{}, 0
		}
		*s = rest[:size]
		rest = rest[size:]
	}
	r.IsDir = flags&flagDir != 0
	r.IsSettled = flags&flagSettled != 0
	return r, len(text) - len(rest)
}
