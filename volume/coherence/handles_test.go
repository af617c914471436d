// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
)

// This file adds stamps and counted handles to the model.

func (w *world) inode() Inode {
	f := inodeOf(w.file.size, w.file.mode)
	if w.keepsPages {
		f.Stamp = Stamp{DataVersion: uint64(w.file.version), MetaSeq: 1}
	}
	return f
}

func (w *world) raiseVersion() {
	if w.keepsPages && !w.plant.sameStamp {
		w.file.version++
	}
}

func (m *mount) hashHandles() (h uint64) {
	m.rules.Refs.withKept(theFile, func(k *keptGroup, handles int32) {
		stamp, has := k.stamps[theFile]
		h = mix(0, stamp.DataVersion, stamp.MetaSeq, k.readable[0], k.stored[0])
		h = mix(h, int(handles), flags(has))
	})
	return h
}

func openHandle(th *thread) {
	th.w.logf("opens the file")
	th.w.note(int(th.hashHandles()))
	if th.w.plant.earlyStampDrop {
		th.w.Go(func() { th.rules.Refs.dropStamp(theFile) })
	}
	_ = th.call(Request{}).Open(theFile, true)
	if th.w.plant.uncountedOpen {
		closeHandle(th)
	}
}

func closeHandle(th *thread) { th.rules.Refs.DropHandle(theFile) }

func hasPage(th *thread) {
	if !th.pages[0].uptodate {
		th.w.failf("the kernel has lost the first page")
	}
}

func TestStampGoesWithItsInode(t *testing.T) {
	var r Rules
	r.Init(Options{Volume: &mount{w: &world{scenario: &scenario{keepsPages: true}}}})
	r.Refs.Add(theFile, 1, false)
	r.Refs.Add(theFile+1, 1, false)
	r.Refs.AddHandle(theFile, true)
	r.Refs.DropHandle(theFile)
	if !r.keepPages(theLock, theFile) || r.keepPages(theLock, theFile+1) {
		t.Fatal("only the file that was opened should keep its pages")
	}
	r.Refs.Drop(theFile, 1)
	if s := r.Refs.shard(theFile); len(s.groups[0].kept.stamps) != 0 || len(s.open) != 0 {
		t.Errorf("a forgotten inode has left %v and %v", s.groups[0].kept.stamps, s.open)
	}
}
