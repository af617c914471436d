// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package dosattr changes the attribute OFFLINE in the xattr in which Samba keeps the attributes of
// a Windows file. A mount shows that attribute for a file with offline data, and stores it nowhere.
package dosattr

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
)

// Name is the name of the xattr.
const Name = "user.DOSATTRIB"

// OnlyOffline is the value for an offline file that has none.
const OnlyOffline = "0x1000\x00"

const offline = 0x1000

// WithOffline returns a value in which the attribute is set or cleared. It never changes its
// argument, and returns that if it is right already or has an unknown form.
//
// A value begins with a text and a zero byte. Either that text is the attributes as a hexadecimal
// number, or a structure follows.
func WithOffline(value []byte, isOffline bool) []byte {
	text, structure, _ := bytes.Cut(value, []byte{0})
	if len(structure) > 0 {
		return inStructure(value, len(text)+1, isOffline)
	}
	digits, isHex := bytes.CutPrefix(text, []byte("0x"))
	attributes, err := strconv.ParseUint(string(digits), 16, 32)
	wasOffline := attributes&offline != 0
	if !isHex || err != nil || wasOffline == isOffline {
		return value
	}
	return append(fmt.Appendf(nil, "%#x", attributes^offline), value[len(text):]...)
}

// inStructure is WithOffline for a structure that follows an offset. It has its version twice, in
// 16 bits each. From version 2 on, 32 bits of flags precede the attributes. All fields are aligned.
func inStructure(value []byte, offset int, isOffline bool) []byte {
	order := binary.LittleEndian
	offset = (offset + 1) &^ 1
	if offset+4 > len(value) {
		return value
	}
	version := order.Uint16(value[offset:])
	isKnown := version >= 1 && version <= 5 && order.Uint16(value[offset+2:]) == version
	offset = (offset + 4 + 3) &^ 3
	if version >= 2 {
		offset += 4
	}
	if !isKnown || offset+4 > len(value) {
		return value
	}
	attributes := order.Uint32(value[offset:])
	wasOffline := attributes&offline != 0
	if wasOffline == isOffline {
		return value
	}
	changed := bytes.Clone(value)
	order.PutUint32(changed[offset:], attributes^offline)
	return changed
}

// Stored returns the value of any xattr as a volume or an archive keeps it.
func Stored(name string, value []byte) []byte {
	if name != Name {
		return value
	}
	return WithOffline(value, false)
}
