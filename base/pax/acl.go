// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package pax

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	aclXattr    = "system.posix_acl_"
	modeACLSize = 4 + 3*8 // bytes of an ACL that only repeats a mode
)

// aclEntry has the layout of an entry in the xattr.
type aclEntry struct {
	Tag, Perm uint16
	ID        uint32
}

// The tags of entries.
const (
	tagOwner = 1 << iota
	tagUser
	tagOwningGroup
	tagGroup
	tagMask
	tagOther
)

// aclTags are those of the entries without a name. The tag with a name is twice as much.
var aclTags = map[string]uint16{
	"user": tagOwner, "u": tagOwner, "group": tagOwningGroup, "g": tagOwningGroup,
	"mask": tagMask, "m": tagMask, "other": tagOther, "o": tagOther,
}

// IDOf returns the number of a name or a numeral. kind is "user" or "group".
type IDOf func(kind, name string) (uint32, error)

// ErrLeaveOut is returned by an [IDOf] to get an ACL without the entry of that name. The entries
// that would then apply to that user or group give no more than the entry did.
var ErrLeaveOut = errors.New("the entry is left out")

// ParseACL converts an ACL from the form of getfacl to that of its xattr. An empty one gives nil.
func ParseACL(text string, idOf IDOf) ([]byte, error) {
	var entries, leftOut []aclEntry
	for field := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		field, _, _ = strings.Cut(field, "#")
		if strings.TrimSpace(field) == "" {
			continue
		}
		e, err := parseACLEntry(idOf, strings.Split(strings.TrimSpace(field), ":"))
		if err == ErrLeaveOut {
			leftOut = append(leftOut, e)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("ACL entry %.100q: %w", field, err)
		}
		entries = append(entries, e)
	}
	if len(entries) == 0 {
		return nil, nil
	}
	if len(leftOut) > 0 {
		entries = narrow(entries, leftOut)
	}
	slices.SortFunc(entries, func(x, y aclEntry) int {
		return cmp.Or(cmp.Compare(x.Tag, y.Tag), cmp.Compare(x.ID, y.ID))
	})
	return binary.Append([]byte{2, 0, 0, 0}, binary.LittleEndian, entries)
}

// narrow takes from entries the access that those in leftOut have denied. A user without an entry
// gets that of any of the groups or that of the others, and a group gets that of the others.
func narrow(entries, leftOut []aclEntry) []aclEntry {
	mask := uint16(0o7)
	if i := slices.IndexFunc(entries, func(e aclEntry) bool { return e.Tag == tagMask }); i >= 0 {
		mask = entries[i].Perm
	} else { // without it, the ACL could count as a mere mode
		entries = append(entries, aclEntry{Tag: tagMask, Perm: mask, ID: math.MaxUint32})
	}
	for _, gone := range leftOut {
		for i, e := range entries {
			isGroup := e.Tag == tagOwningGroup || e.Tag == tagGroup
			if e.Tag == tagOther {
				entries[i].Perm &= gone.Perm & mask
			} else if isGroup && gone.Tag == tagUser {
				entries[i].Perm &= gone.Perm
			}
		}
	}
	return entries
}

// OthersMay returns the permissions that an ACL in the form of its xattr gives to the others.
func OthersMay(acl []byte) uint32 {
	for b := acl[min(len(acl), 4):]; len(b) >= 8; b = b[8:] {
		if b[0] == tagOther {
			return uint32(b[2])
		}
	}
	return 0
}

// escapes are those with which libacl writes spaces and separators in names.
var escapes = regexp.MustCompile(`\\([0-3][0-7][0-7]|\\)`)

func unescapeName(name string) string {
	return escapes.ReplaceAllStringFunc(name, func(escape string) string {
		plain, _ := strconv.Unquote(`"` + escape + `"`) // Go has the same escapes
		return plain
	})
}

func parseACLEntry(idOf IDOf, parts []string) (e aclEntry, err error) {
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
		e.ID, err = idOf(map[uint16]string{1: "user", 4: "group"}[e.Tag], unescapeName(name))
		e.Tag *= 2
	}
	return e, err
}

// aclText converts an ACL from the form of its xattr to that of getfacl -n.
func aclText(b []byte) string {
	var text strings.Builder
	for b = b[min(len(b), 4):]; len(b) >= 8; b = b[8:] {
		tag, id := b[0], ""
		if tag == 2 || tag == 8 {
			id = fmt.Sprint(binary.LittleEndian.Uint32(b[4:]))
		}
		kind := map[byte]string{1: "user", 2: "user", 4: "group", 8: "group", 16: "mask", 32: "other"}[tag]
		fmt.Fprintf(&text, "%s:%s:%c%c%c\n", kind, id, "-r"[b[2]>>2&1], "-w"[b[2]>>1&1], "-x"[b[2]&1])
	}
	return text.String()
}
