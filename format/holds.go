// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"slices"
	"strconv"
	"strings"
)

// HeldName is the xattr of [Holds]. Setting it to "+N" adds a hold, and "-N" takes one away. The
// inode has the flag [InodeRetention] for as long as it has the xattr.
const HeldName = "scoutfs.hide.srch.held"

// ownRetention is the word by which an inode keeps its flag after its last hold.
const ownRetention = "retained"

// Holds are the numbers of the holds on an inode. The first word is "retained" if the inode had the
// flag before the first hold.
type Holds string

// HasOwnRetention reports whether the flag outlasts the holds.
func (h Holds) HasOwnRetention() bool { return strings.HasPrefix(string(h), ownRetention) }

// Change returns the holds after a value of [HeldName], which are empty if none is left.
func (h Holds) Change(value string, hasFlag bool) (_ Holds, ok bool) {
	if value == "" {
		return h, false
	}
	sign, nr := value[0], value[1:]
	_, err := strconv.ParseUint(nr, 10, 64)
	if err != nil || sign != '+' && sign != '-' {
		return h, false
	}
	words := strings.Fields(string(h))
	if h == "" && hasFlag {
		words = []string{ownRetention}
	}
	if sign == '-' {
		words = slices.DeleteFunc(words, func(w string) bool { return w == nr })
	} else if !slices.Contains(words, nr) {
		words = append(words, nr)
	}
	if slices.Equal(words, []string{ownRetention}) {
		return "", true
	}
	return Holds(strings.Join(words, " ")), true
}
