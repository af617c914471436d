// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package server is what the elected leader runs: it alone writes the super
// block and the trees that belong to no mount, grants locks, opens and commits
// the transactions of mounts, reclaims what mounts leave behind, and requests
// fencing.
//
// Units: metadata blocks are 64 KiB, data blocks 4 KiB; sequence numbers are
// the volume's one counter.
//
//	Start: fence earlier leaders -> read super -> raise the sequence number
//	   -> wait for known mounts (recovery, 30 s, then fence) -> serve
//
// Package store has the trees and makes the commits. A handler changes them in
// Store.Update, which returns when that is durable. After an error of a commit the
// outcome is not known, so every request can be repeated. A handler that cannot leave the
// trees consistent stops the server.
//
// These parts work on the store. They see no connections or locks, and learn of mounts
// only what Server passes to them:
//
//	logTrees   transactions of mounts, and when a log merge begins
//	space      free blocks of mounts
//	merger     log merges
//	compactor  compaction of search files
//	volume     inode numbers, options and size of the volume
//
// A log merge moves the items of final log trees to fs_root. Mounts do the work,
// each on the leaves below one level 1 block of fs_root at a time:
//
//	GET_LOG_MERGE -> request: a range of keys, blocks to allocate
//	COMMIT_LOG_MERGE -> completion, until no request is out
//	-> all completions become a part of fs_root -> the next requests, or the end:
//	log trees go with one commit, their blocks are freed in the background
//
// Search files are compacted by mounts too. Each compaction is an item, busy while a
// mount works on a piece, otherwise pending, which says what was read, made and freed so far:
//
//	SRCH_GET_COMPACT -> pending, or 4 files that no compaction has -> busy, with blocks
//	SRCH_COMMIT_COMPACT -> pending, until the new file takes the place of the old ones
//	-> pending, until these are freed -> gone
//
// These parts talk to mounts:
//
//	lockService  messages of package lock's state machine
//	openMap      which inodes any mount has open
//	intentLogs   transactions that may have intent records, and their replay
//	lateMounts   mounts that keep a lock because their devices hang
//
// Package membership has the state of each mount: the server's loops feed it events, and
// Server.carryOut does what follows.
//
// Nothing in memory outlives a server.
//
// Lock order:
//
//	lateMounts.mu
//	lockService.mu
//	  openMap.mu
//	volume.changing (held over a commit)
//	mergeInputs.mu (held over reads of metadata blocks)
//	the lock of store.Store (see there)
//	members.mu, intentLogs.mu (last of all: no other one is taken under them)
//
// The store's lock is never held together with lockService.mu or openMap.mu.
package server
