// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package pax

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
)

// permits follows acl(5) for a user that does not own the file. Bit n of groups stands for the
// group n, and group 0 owns the file.
func permits(t *testing.T, acl []byte, user, groups uint32, want uint16) bool {
	entries := make([]aclEntry, len(acl)/8)
	if _, err := binary.Decode(acl[4:], binary.LittleEndian, entries); err != nil {
		t.Fatal(err)
	}
	mask, other := entries[len(entries)-2].Perm, entries[len(entries)-1].Perm
	isMember, isPermitted := false, false
	for _, e := range entries {
		suffices := e.Perm&mask&want == want
		switch {
		case e.Tag == tagUser && e.ID == user:
			return suffices
		case e.Tag == tagOwningGroup && groups&1 != 0, e.Tag == tagGroup && groups>>e.ID&1 != 0:
			isMember = true
			isPermitted = isPermitted || suffices
		}
	}
	return isPermitted || !isMember && other&want == want
}

func TestLeftOutEntryGivesNoAccess(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	kept := 0
	for range 2000 {
		text := ""
		for _, who := range []string{"u:", "u:1", "u:2", "g:", "g:1", "g:2", "m:", "o:"} {
			text += who + ":" + []string{"-", "r", "w", "rw", "rw"}[rng.IntN(5)] + ","
		}
		unknown := fmt.Sprint([]string{"user", "group"}[rng.IntN(2)], 1+rng.IntN(2))
		parse := func(unknown string) []byte {
			acl, err := ParseACL(text, func(kind, name string) (uint32, error) {
				if kind+name == unknown {
					return 0, ErrLeaveOut
				}
				id, err := strconv.Atoi(name)
				return uint32(id), err
			})
			if err != nil {
				t.Fatal(err)
			}
			return acl
		}
		whole, narrowed := parse(""), parse(unknown)
		for i := range uint32(3 * 8 * 3) {
			user, groups, want := 1+i%3, i/3%8, uint16(2+i/24*2)
			if !permits(t, narrowed, user, groups, want) {
				continue
			}
			kept++
			if !permits(t, whole, user, groups, want) {
				t.Fatalf("%s without %s gives %o to user %d with the groups %b", text, unknown, want, user, groups)
			}
		}
	}
	if kept == 0 {
		t.Error("all access was lost")
	}
}

func TestEscapedNames(t *testing.T) {
	if got := unescapeName(`SITE\\domain\040users\x`); got != `SITE\domain users\x` {
		t.Error(got)
	}
}
