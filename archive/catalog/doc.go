// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package catalog reads what destinations know of a volume: its dumps, and the indexes of its
// objects. Both consist of entries, each of which describes one inode at one moment.
//
//	 period 0            period 1                  period 2              uncovered
//	o  o  o  [dump 0]  o  o  o  o  [dump 1]  o  o  :  o  o  [dump 2]  o  o
//	                               \_____________/ :  \________________________/
//	                                  the tree     :   late: only adds copies
//	o is an object                              its time
//
// A [Timeline] is all of this row, and a [Tree] is one state in it. There are four ways to get
// them:
//
//	function           used by         reads                          if a store fails
//	[Load]             restore, drill  one whole dump, as a stream    counts it, or fails
//	[NewSearch]        undelete        what the guides name           counts it, and goes on
//	[Timeline.Browse]  undelete --at   the same, for one time         the same
//	[Open]             a mount         the same, without a volume     fails for good: it is strict
//
// These are the words of the package:
//
//   - A dump has an entry for each inode. Its summary lists the objects that it covers, which are
//     those whose indexes add nothing to it (dump.go, summary.go).
//   - The period of an object is the number of the first dump that covers it (coverage.go).
//   - The base is the dump of a tree. An entry or an object is late if it was made after the time
//     of the tree (tree.go, times.go).
//   - A generation is a volume as the owner of a destination, and is stored under the key fsid. A
//     branch is one line of the history, which a take-over can abandon (owner.go, branch.go).
//   - A guide says which pieces have a name or an inode. A piece is a frame of a dump or a part of
//     an index, and has nothing to do with the pieces of a large copy (guide.go, pieces.go).
//   - A section is the part of a guide that counts for one tree. What has no guide is read whole,
//     and gets a local one in a temporary file (sections.go).
//   - The leads are the guides, and the objects that none of them knows. The volume records them,
//     so that a search need not list a destination (leads.go).
//   - A node is an inode with its fate, which says whether it has its names in the tree (names.go).
//   - A predecessor is an earlier file that stands in for one without a copy (predecessor.go).
//   - An orphan is a directory that has no entry, although others have names in it (orphans.go).
package catalog
