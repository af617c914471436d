// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package treecall has the argument and the entries of TREE_CALL, the ioctl that puts, gets or
// removes many entries at once. See doc/reference/ioctls.md#tree_call.
package treecall

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"
	"strconv"
	"syscall"

	"scoutfs/format"
)

// Ioctl is the number of the call. Its argument is [Args].
const Ioctl format.IoctlNr = 0x4028e884

// The operations.
const (
	Put = iota + 1
	Get
	Remove
)

// Limits of one call.
const (
	MaxData   = 4 << 20  // bytes of the data buffer that a call with paths uses
	MaxFile   = 1 << 20  // bytes of a file whose data is in that buffer
	MaxList   = 1 << 20  // bytes of all encoded entries
	MaxXattrs = 16 << 10 // bytes of the encoded xattrs of an entry
	MaxDepth  = 256      // levels that a removal descends
)

// Args is the argument of the call.
type Args struct {
	Op               uint32
	Options          Options
	ListPtr, DataPtr uint64 // the addresses of the two buffers
	ListLen          uint32 // bytes of the request, which the reply overwrites
	ListRoom         uint32 // bytes that the reply may have
	DataLen          uint32
	Fd               uint32 // the descriptor of the call, which shows the daemon the caller's mount
}

// Options apply to a whole call.
type Options uint32

// The options.
const (
	StopAtError  Options = 1 << iota // a put tries no entry after one that has failed
	OnlyWritable                     // a removal leaves what the caller has no permission to write
	// ByNumber is for archive software, and needs the capabilities of INODE_CALL. Entries then have
	// inode numbers instead of paths, and a put makes them as [format.OpRecreate] does. A get
	// returns inodes that have one name, with Parent and with hidden xattrs.
	ByNumber
)

// Flags apply to one entry.
type Flags uint64

// A put makes an entry as open, mkdir, symlink or mknod would with Item.Mode, so the caller's umask
// or the default ACL applies. It writes the data, follows these flags in their order, and sets the
// xattrs. An ACL among those must agree with the mode, and say more than it.
const (
	Existing Flags = 1 << iota // nothing is made: the name is that of a directory, which gets the rest
	Sparse                     // blocks of zeros become holes
	SetOwner                   // chown to Item.UID and Item.GID
	// TryOwner is SetOwner as cp -p does it. If the caller may not give the entry away, it gets the
	// group alone if that is allowed, and SetMode leaves out the bits 07000.
	TryOwner
	DropACLs // the ACLs that the entry has inherited are removed
	SetMode  // chmod to Item.Mode
	SetAtime
	SetMtime

	// HasData in the reply to a get says that the contents of a regular file are in the data
	// buffer. Otherwise the caller has to open the file.
	//
	// A get by number asks with it for the contents of Item.Size and Item.DataVersion, and for
	// nothing else. These files must lie side by side in the buffer.
	HasData
	ShowVersion // a get by number shows the data version, as [format.StatVersion] does

	// Replace lets a regular file take the place of another one, unless that has the number Guard.
	// It begins with the owner, the mode and the xattrs of that file, as if it were overwritten.
	Replace
	KeepNewer // Replace leaves a file whose mtime is not before Item.Mtime
	Link      // the entry is a hard link to the path in Target, and has nothing else

	// UnlinkFirst lets an entry or a hard link take the place of a file, unless that has the number
	// Guard. Neither may be a directory. The entry gets nothing from that file, and the caller
	// needs the right to remove it. KeepNewer applies too.
	UnlinkFirst
	KeepSpecialBits // SetMode leaves the bits 07000 of an existing directory alone

	Sum // with HasData, a get by number gives the file read checksums, as [format.ReadSums] does
)

// Entry is a name with its inode.
type Entry struct {
	Dir    string // the path from the directory of the call, without links, "." and ".."; may be empty
	Name   string
	Target string // the target of a symbolic link
	Xattrs Xattrs
	Item   format.Inode // a put takes Mode, Size of a regular file, and what its flags say
	Flags  Flags
	Off    uint64 // where the contents are in the data buffer: a multiple of the block size
	Pos    uint64 // the position in the directory

	Ino format.Ino
	// Err says that the daemon has left the entry to ordinary calls, which decide and give the
	// error. Then a put has changed nothing, and a get has set only Name, Pos and Ino.
	Err syscall.Errno

	// These are for [ByNumber]. [format.WholeInode] explains them.
	Parent, MaxIno, Guard format.Ino
	Stamped               uint64 // how many xattrs at the start are stamped
}

// Room returns how many bytes of the data buffer a file of that size takes.
func Room(size uint64) uint64 { return (size + format.SmallSize - 1) &^ (format.SmallSize - 1) }

// Xattrs are the xattrs and ACLs of an entry, as [format.AppendXattr] encodes them.
type Xattrs []byte

// Add adds an xattr. It reports false if that does not fit.
func (x *Xattrs) Add(name string, value []byte) bool {
	longer := format.AppendXattr(*x, name, value)
	if len(name) > format.MaxNameLen || len(longer) > MaxXattrs {
		return false
	}
	*x = longer
	return true
}

// All yields the names and the values.
func (x Xattrs) All() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		name, value, rest, ok := format.NextXattr(x)
		for ok && yield(name, value) {
			name, value, rest, ok = format.NextXattr(rest)
		}
	}
}

// IsValid reports whether x has only whole xattrs, and not too many.
func (x Xattrs) IsValid() bool {
	ok := len(x) <= MaxXattrs
	for ok && len(x) > 0 {
		_, _, x, ok = format.NextXattr(x)
	}
	return ok
}

// XattrsFor yields the xattrs of a new inode with a data_seq.
func (e *Entry) XattrsFor(dataSeq uint64) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		stamped := e.Stamped
		e.Xattrs.All()(func(name string, value []byte) bool {
			if stamped > 0 {
				value = bytes.Replace(value, []byte(format.DataSeqHere), strconv.AppendUint(nil, dataSeq, 10), 1)
				stamped--
			}
			return yield(name, value)
		})
	}
}

const (
	headWords = 13
	headSize  = 8*headWords + format.InodeSizeV2
)

// Len returns the size of the encoded entry, in bytes.
func (e *Entry) Len() int { return headSize + len(e.Dir) + len(e.Name) + len(e.Target) + len(e.Xattrs) }

// Append appends the encoded entry to b.
func (e *Entry) Append(b []byte) []byte {
	for _, n := range [headWords]uint64{
		uint64(len(e.Dir)), uint64(len(e.Name)), uint64(len(e.Target)), uint64(len(e.Xattrs)),
		uint64(e.Flags), e.Off, e.Pos, uint64(e.Ino), uint64(e.Err),
		uint64(e.Parent), uint64(e.MaxIno), uint64(e.Guard), e.Stamped,
	} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	b = append(append(b, format.Bytes(&e.Item)...), e.Dir...)
	return append(append(append(b, e.Name...), e.Target...), e.Xattrs...)
}

// Parse appends the entries that b encodes to list. They share no memory with b.
func Parse(list []Entry, b []byte) (_ []Entry, ok bool) {
	for len(b) >= headSize {
		head := b[:headSize]
		word := func(i int) uint64 { return binary.LittleEndian.Uint64(head[8*i:]) }
		b = b[headSize:]
		var parts [4][]byte
		for i := range parts {
			if word(i) > uint64(len(b)) {
				return nil, false
			}
			parts[i] = b[:word(i)]
			b = b[word(i):]
		}
		if len(list) == cap(list) {
			list = slices.Grow(list, 1+len(b)/headSize)
		}
		list = append(list, Entry{
			Dir: string(parts[0]), Name: string(parts[1]), Target: string(parts[2]),
			Xattrs: append(Xattrs(nil), parts[3]...),
			Flags:  Flags(word(4)), Off: word(5), Pos: word(6), Ino: format.Ino(word(7)), Err: syscall.Errno(word(8)),
			Parent: format.Ino(word(9)), MaxIno: format.Ino(word(10)), Guard: format.Ino(word(11)), Stamped: word(12),
		})
		copy(format.Bytes(&list[len(list)-1].Item), head[8*headWords:])
	}
	return list, len(b) == 0
}
