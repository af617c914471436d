// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"slices"

	"scoutfs/archive/env"
	"scoutfs/format"
)

const (
	// singleQuestions is how many inodes of a lock group are asked for one by one. Their requests
	// cost about as much as the few that ask for the whole group.
	singleQuestions = 32
	maxGroups       = 1 << 16 // bounds the memory of [deletions] to 12 MiB
)

// deletions finds out which inodes are deleted. Dumps and indexes have runs of neighbours, and the
// same inode is in several of them. A deleted inode never comes back, and a file that is deleted
// after an answer counts as one that is deleted after the command.
type deletions struct {
	groups map[format.Ino]*groupDeletions // keyed by the first number of a lock group
}

type groupDeletions struct {
	questions int
	isKnown   bool
	alive     [format.LockGroup / 64]uint64
}

// has reports whether an inode is known to be deleted.
func (d *deletions) has(v env.Volume, ino format.Ino) bool {
	nr := ino % format.LockGroup
	if d.groups[ino-nr] == nil {
		if d.groups == nil || len(d.groups) == maxGroups {
			d.groups = make(map[format.Ino]*groupDeletions)
		}
		d.groups[ino-nr] = new(groupDeletions)
	}
	g := d.groups[ino-nr]
	g.questions++
	if g.questions == singleQuestions+1 {
		g.ask(v, ino-nr)
	}
	if !g.isKnown {
		return isDeletedIn(v, ino)
	}
	return g.alive[nr/64]&(1<<(nr%64)) == 0
}

// ask leaves a group unknown if it cannot be listed, as after damage to one of its blocks.
func (g *groupDeletions) ask(v env.Volume, first format.Ino) {
	inos, err := v.Allocated(max(first, format.RootIno), format.LockGroup)
	if err != nil {
		return
	}
	inos = slices.DeleteFunc(inos, func(ino format.Ino) bool { return ino-first >= format.LockGroup })
	env.Together(v, inos, func(v env.Volume, _ int, ino format.Ino) {
		nr := ino - first
		if !isDeletedIn(v, ino) { // an open file has an inode after its last name has gone
			g.alive[nr/64] |= 1 << (nr % 64)
		}
	})
	g.isKnown = true
}

func isDeletedIn(v env.Volume, ino format.Ino) bool {
	st, err := v.Stat(ino)
	return env.IsGone(err) || err == nil && st.Nlink == 0
}
