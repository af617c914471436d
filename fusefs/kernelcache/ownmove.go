// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"crypto/rand"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/volume/coherence"
)

// Move is a rename that only the kernel makes, for a directory that another mount has moved. The
// daemon answers the LOOKUP of Source with that directory, the LOOKUP of To with ENOENT, and the
// RENAME with success.
//
// Source is a name that the volume does not have. The kernel needs no lock to give it to the
// directory within its old parent, no other entry is in its way, and the request could change
// nothing if it ever reached the volume.
type Move struct {
	Dir    format.Ino
	Source string
	To     coherence.Name
}

// MoveName makes a [Move] from the parent in which the kernel has dir.
func (o *opener) MoveName(c ownConn, dir format.Ino, to coherence.Name, nodeOf func(format.Ino) uint64) error {
	parent := o.ParentOf(c, dir, nodeOf(dir))
	if parent == 0 || parent == to.Dir {
		return nil
	}
	oldDir, err := o.openInode(c, parent, nodeOf(parent))
	if err != nil {
		return err
	}
	defer unix.Close(oldDir)
	newDir, err := o.openInode(c, to.Dir, nodeOf(to.Dir))
	if err != nil {
		return err
	}
	defer unix.Close(newDir)
	m := &Move{Dir: dir, Source: ".scoutfs-moved-" + rand.Text(), To: to}
	defer begin(&call{move: m})()
	return c.Rename(oldDir, m.Source, newDir, to.Name)
}

// MoveOf returns the move that has sent a request, or nil.
func MoveOf(thread uint32) *Move {
	if c := callOf(thread); c != nil {
		return c.move
	}
	return nil
}
