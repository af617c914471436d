// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"encoding/binary"
	"slices"

	"scoutfs/archive/container"
)

// An import cannot keep an ACL of NFSv4. The mode that a server shows beside it may admit users
// that the ACL keeps out, and is often 777 for a share of Windows.

const nfs4Xattr = "system.nfs4_acl"

// nfs4Entry is an entry of such an ACL, see RFC 7530, section 6.2.1.
type nfs4Entry struct {
	isAllow bool
	rights  uint32 // in the form of three bits of a mode
	who     string
}

// nfs4Limit returns the bits of a mode that the ACL of NFSv4 among some xattrs confirms.
func nfs4Limit(xattrs []container.Xattr) uint32 {
	const all, ofOwner = ^uint32(0), ^uint32(0o77)
	i := slices.IndexFunc(xattrs, func(x container.Xattr) bool { return x.Name == nfs4Xattr })
	if i < 0 {
		return all
	}
	list, ok := decodeNFS4(xattrs[i].Value)
	if !ok {
		return ofOwner
	}
	if len(xattrs[i].Value) == 4 { // without entries, the server decides by the mode
		return all
	}
	return ofOwner | sureRights(list, true)<<3 | sureRights(list, false)
}

// sureRights returns the rights that all members of the file's group have, or all other users.
func sureRights(list []nfs4Entry, isGroup bool) (allowed uint32) {
	var denied uint32
	for _, e := range list {
		isForAll := e.who == "EVERYONE@" || isGroup && e.who == "GROUP@"
		isForSome := e.who != "OWNER@" && e.who != "GROUP@"
		if e.isAllow && isForAll {
			allowed |= e.rights &^ denied
		} else if !e.isAllow && (isForAll || isForSome) {
			denied |= e.rights
		}
	}
	return allowed
}

// decodeNFS4 returns the entries that allow or deny something for the file itself.
func decodeNFS4(b []byte) (list []nfs4Entry, ok bool) {
	const (
		head                 = 16 // bytes: the type, the flags, the rights and the length of the name
		allow, deny          = 0, 1
		inheritOnly          = 0x8
		read, write, execute = 0x1, 0x2, 0x20
	)
	if len(b) < 4 {
		return nil, false
	}
	number := binary.BigEndian.Uint32
	count := number(b)
	for b = b[4:]; count > 0; count-- {
		if len(b) < head || int64(number(b[12:])) > int64(len(b)-head) {
			return nil, false
		}
		kind, flags, mask, length := number(b), number(b[4:]), number(b[8:]), int(number(b[12:]))
		e := nfs4Entry{isAllow: kind == allow, who: string(b[head:][:length])}
		for bit, right := range []uint32{execute, write, read} {
			if mask&right != 0 {
				e.rights |= 1 << bit
			}
		}
		if kind <= deny && flags&inheritOnly == 0 {
			list = append(list, e)
		}
		b = b[min(head+(length+3)&^3, len(b)):]
	}
	return list, true
}
