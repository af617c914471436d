// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package pax

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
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

// aclTags are those of the entries without a name. The tag with a name is twice as much.
var aclTags = map[string]uint16{"user": 1, "u": 1, "group": 4, "g": 4, "mask": 16, "m": 16, "other": 32, "o": 32}

// IDOf returns the number of a name or a numeral. kind is "user" or "group".
type IDOf func(kind, name string) (uint32, error)

// ParseACL converts an ACL from the form of getfacl to that of its xattr. An empty one gives nil.
func ParseACL(text string, idOf IDOf) ([]byte, error) {
	var entries []aclEntry
	for field := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		field, _, _ = strings.Cut(field, "#")
		if strings.TrimSpace(field) == "" {
			continue
		}
		e, err := parseACLEntry(idOf, strings.Split(strings.TrimSpace(field), ":"))
		if err != nil {
			return nil, fmt.Errorf("ACL entry %.100q: %w", field, err)
		}
		entries = append(entries, e)
	}
	if len(entries) == 0 {
		return nil, nil
	}
	slices.SortFunc(entries, func(x, y aclEntry) int {
		return cmp.Or(cmp.Compare(x.Tag, y.Tag), cmp.Compare(x.ID, y.ID))
	})
	return binary.Append([]byte{2, 0, 0, 0}, binary.LittleEndian, entries)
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
		e.ID, err = idOf(map[uint16]string{1: "user", 4: "group"}[e.Tag], name)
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
