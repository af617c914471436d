// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"scoutfs/archive/container"
)

const aclXattr = "system.posix_acl_"

// aclEntry has the layout of an entry in the xattr.
type aclEntry struct {
	Tag, Perm uint16
	ID        uint32
}

// aclTags are those of the entries without a name. The tag with a name is twice as much.
var aclTags = map[string]uint16{"user": 1, "u": 1, "group": 4, "g": 4, "mask": 16, "m": 16, "other": 32, "o": 32}

// appendACL appends the xattr of an ACL in the form of getfacl, unless it only repeats a mode.
func (l *Lister) appendACL(list []container.Xattr, kind, text string) ([]container.Xattr, error) {
	var entries []aclEntry
	for field := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		field, _, _ = strings.Cut(field, "#")
		if strings.TrimSpace(field) == "" {
			continue
		}
		e, err := l.parseACLEntry(strings.Split(strings.TrimSpace(field), ":"))
		if err != nil {
			return nil, fmt.Errorf("ACL entry %.100q: %w", field, err)
		}
		entries = append(entries, e)
	}
	repeatsMode := l.List == nil && kind == "access" && len(entries) == 3 // a list need not have a mode
	if len(entries) == 0 || repeatsMode {
		return list, nil
	}
	slices.SortFunc(entries, func(x, y aclEntry) int {
		return cmp.Or(cmp.Compare(x.Tag, y.Tag), cmp.Compare(x.ID, y.ID))
	})
	value, err := binary.Append([]byte{2, 0, 0, 0}, binary.LittleEndian, entries)
	return append(list, container.Xattr{Name: container.Name(aclXattr + kind), Value: value}), err
}

func (l *Lister) parseACLEntry(parts []string) (e aclEntry, err error) {
	e = aclEntry{Tag: aclTags[parts[0]], ID: math.MaxUint32}
	takesName := e.Tag <= aclTags["group"]
	if len(parts) < 3 || e.Tag == 0 || strings.Trim(parts[2], "rwx-") != "" || parts[1] != "" && !takesName {
		return e, errors.New("write it like user:1000:rw-")
	}
	for i, letter := range "xwr" {
		if strings.ContainsRune(parts[2], letter) {
			e.Perm |= 1 << i
		}
	}
	if name := parts[1]; name != "" {
		if len(parts) > 3 { // star and bsdtar add the number
			name = parts[3]
		}
		e.ID, err = l.idOf(map[uint16]string{1: "user", 4: "group"}[e.Tag], name)
		e.Tag *= 2
	}
	return e, err
}

// followACL gives the mode the bits that the access ACL will set, so that one step of the volume
// can make the file. The mask follows the group in an ACL, and so overrides it.
func (it *Item) followACL() {
	const header, entry = 4, 8                                                          // bytes
	shifts := [...]struct{ tag, bits byte }{{0x01, 6}, {0x04, 3}, {0x10, 3}, {0x20, 0}} // owner, group, mask, others
	for _, x := range it.Xattrs {
		for at := header; x.Name == aclXattr+"access" && at+entry <= len(x.Value); at += entry {
			for _, s := range shifts {
				if x.Value[at] == s.tag {
					it.Mode = it.Mode&^(7<<s.bits) | uint32(x.Value[at+2]&7)<<s.bits
				}
			}
		}
	}
}
