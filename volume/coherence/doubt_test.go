// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"strings"
	"testing"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// callLog is a kernel that counts what it is asked for, and a volume whose inodes are all alike.
type callLog struct {
	Kernel
	Operation
	inode              Inode
	fails              bool // each correction
	drops, corrections int
}

func (*callLog) Changed(Change) {}

func (k *callLog) Inode(*lock.Lock, format.Ino) (Inode, error) { return k.inode, nil }

func (k *callLog) InvalidateInode(format.Ino, bool) bool {
	k.drops++
	return true
}

func (k *callLog) Correct(Correction) Corrected {
	k.corrections++
	if k.fails {
		return Corrected{}
	}
	return Corrected{k.inode.Size, true, true}
}

// TestDoubts: a reply costs a look at the kernel's copy ("!") only if that may be wrong.
func TestDoubts(t *testing.T) {
	for _, events := range []string{
		"chmod cut reply",
		"lose reply",
		"lose extend reply",
		"lose cut reply! reply",
		"lose chmod lose reply! reply",
		"lose extend announce cut reply!",
		"lose chmod use lose back reply!",
		"lose extend use lose cut reply!",
		"evict reply! reply",
		"lose evict reply",
		"lose use evict reply!",
		"acl reply! reply",
		"upgrade reply! reply",
		"lose chmod forget reply",
		"lose chmod fail reply! reply! missed",
	} {
		r, k := new(Rules), &callLog{inode: inodeOf(2, 1)}
		r.Init(Options{Kernel: k})
		r.Refs.Add(theFile, 1, false)
		f := &k.inode
		do := map[string]func(){
			"reply":    func() { (&Call{Rules: r, Operation: k}).GuardEntry(nil, theFile, f.Size, f.Regular) },
			"lose":     func() { r.Refs.markStale(0, true, map[format.Ino]Inode{theFile: *f}) },
			"evict":    func() { r.Refs.markStale(0, true, nil) },
			"use":      func() { r.Refs.MarkCached(theFile) },
			"forget":   func() { r.Refs.markNew(theFile) },
			"announce": func() { r.Refs.noteAnnounced(theFile, f.Size) },
			"acl":      func() { r.Changed(Change{Ino: theFile, New: f.Access}) },
			"upgrade":  func() { r.Restore(r.State()) },
			"chmod":    func() { f.Access.Mode++ },
			"back":     func() { f.Access.Mode-- },
			"extend":   func() { f.Size++ },
			"cut":      func() { f.Size-- },
			"fail":     func() { k.fails = true },
		}
		steps, missed := strings.CutSuffix(events, " missed")
		for i, event := range strings.Fields(steps) {
			event, want := strings.CutSuffix(event, "!")
			k.corrections = 0
			do[event]()
			if (k.corrections > 0) != want {
				t.Errorf("event %d of %q: %d corrections", i+1, events, k.corrections)
			}
		}
		if r.Refs.MayHaveOldAccess(theFile) != missed {
			t.Errorf("%q: the daemon checks permissions: %t", events, !missed)
		}
	}
}
