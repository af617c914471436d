// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/format/treecall"
)

// replacement turns a creation whose name is taken into a second attempt, if the entry replaces
// that file without a question. The first attempt lacks these flags, which release 0.7 refuses.
func (s *treeSink) replacement(e *entry, t *treecall.Entry) bool {
	switch {
	case s.NoClobber || s.Interactive || t.Flags&(treecall.Replace|treecall.UnlinkFirst|treecall.Link) != 0:
		return false
	case e.isDir() || !s.isTar && !e.isRegular(): // for cp, a symbolic link must not replace its target
		return false
	case s.unlinksFirst():
		t.Flags |= treecall.UnlinkFirst
	default:
		t.Flags |= treecall.Replace
	}
	t.Err = 0
	if s.Update {
		t.Flags |= treecall.KeepNewer
		t.Item.Mtime = timeOf(e.mtime)
	}
	t.Guard = s.guard(e)
	return true
}

// unlinksFirst reports whether an entry replaces an existing file, and gets nothing from it.
func (s *treeSink) unlinksFirst() bool {
	return (s.isTar || s.RemoveDestination) && !s.NoClobber && !s.Interactive
}

// guard returns the number of an entry's original if that is on the sink's volume, and otherwise 0.
func (s *treeSink) guard(e *entry) format.Ino {
	if e.id.dev != s.device {
		return 0
	}
	return format.Ino(e.id.ino)
}

// putMembersAgain follows the first put of a stream's batch. It offers the daemon the members whose
// names were taken, and then the hard links. It adds those that the daemon has made to made.
func (s *treeSink) putMembersAgain(b batch, made []bool) {
	if !s.hasCalls {
		return
	}
	b.entries = b.entries[:s.directMembers(b, made)]
	var taken, links []int
	for i, e := range b.entries {
		switch {
		case e.linkTo != "":
			links = append(links, i)
		case e.refusal == unix.EEXIST:
			taken = append(taken, i)
		}
	}
	if len(taken)+len(links) == 0 {
		return
	}
	s.settle()            // the puts must not overtake the drafts of earlier batches
	s.cursor.closeFrom(0) // it may have passed through a symbolic link that is replaced
	s.putSome(b, taken, made, func(e *entry, t *treecall.Entry) bool { return s.creation(e, t) && s.replacement(e, t) })
	isMissing := map[string]bool{}
	for i, e := range b.entries {
		isMissing[e.path] = !made[i]
	}
	s.putSome(b, links, made, func(e *entry, t *treecall.Entry) bool { return !isMissing[e.linkTo] && s.link(e, t) })
}

// directMembers returns how many members precede the first one whose path may pass a symbolic link.
// Ordinary calls make that member. It may need or make a file that a later member replaces, so no
// replacement may overtake it. The directories before it that the put has met become isFound.
func (s *treeSink) directMembers(b batch, made []bool) int {
	isReal := map[string]bool{} // how this batch changes realDirs
	isDirect := func(path string) bool {
		dir, _ := split(path)
		is, isChanged := isReal[dir]
		return is || !isChanged && s.realDirs[dir]
	}
	for i, e := range b.entries {
		if !isDirect(e.path) || !isDirect(e.linkTo) || s.drafts.paths[e.path] {
			return i
		}
		e.isFound = e.isDir() && e.refusal == unix.EISDIR
		isReal[e.path] = e.isDir() && (made[i] || e.isFound)
	}
	return len(b.entries)
}

// noteRealDir follows an entry whose path now is that of a directory.
func (s *treeSink) noteRealDir(e *entry) {
	parent, _ := split(e.path)
	if s.realDirs[parent] {
		s.realDirs[e.path] = true
	}
}
