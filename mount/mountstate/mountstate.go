// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package mountstate has what other programs learn of a mount: its name, its options and the state
// of its cluster. They need not link the file system for that.
package mountstate

import (
	"fmt"

	"scoutfs/base/text"
	"scoutfs/format"
)

// DefaultRunDir is where the status trees of all mounts of a host are.
const DefaultRunDir = "/run/scoutfs"

// ID names the directory of a mount in both trees: f.FFFFFF.r.RRRRRR.
func ID(fsid uint64, rid format.Rid) string {
	return fmt.Sprintf("f.%s.r.%s", text.Hex16(fsid)[:6], text.Hex16(rid)[:6])
}

// MountOptions are the options of -o. Get them from mount.ParseOptions or
// mount.DefaultOptions; the zero value is not valid.
// See doc/reference/interfaces.md#mount-options.
type MountOptions struct {
	ACL                    bool   // POSIX ACLs are on
	CacheSizeMB            uint64 // the caches of blocks and items share this; 0: their defaults
	AcceptStaleDevice      bool   // one device may be an older copy than the other
	CheckIntervalSecs      uint64 // 0: no periodic check
	CheckMemoryMB          uint64
	CheckRateMB            uint64
	DataPreallocBlocks     uint64 // 4 KiB blocks
	DataPreallocContigOnly bool
	Durable                string // "fsync": sync, syncfs and an unmount need not commit
	ENOSPCWaitMS           uint64
	InoAllocPerLock        uint64
	LockIdleCount          uint64
	LockRevokeMS           uint64
	LockTurnMS             uint64
	Locks                  string // where file locks hold: auto, cluster or local
	LogMergeWaitMS         uint64
	MetadevPath            string
	MetricsAddr            string // HOST:PORT; empty: no metrics are served
	MetricsOwners          bool   // the metrics have series for single users, groups and projects
	NoHostChanges          bool   // the daemon changes no sysctl or module parameter, not even for a moment
	NoIdleSched            bool   // the daemon never takes the scheduling policy SCHED_IDLE
	NoIntentLog            bool   // each fsync is a commit
	NoNFSSync              bool   // changes by the NFS server are not committed before their replies
	Export                 bool   // the mount serves a file server
	NoPageCache            bool   // reads and writes bypass the kernel's page cache
	NoRecallGID            uint64 // the group whose members cannot cause recalls; 0: none
	NoTreeCalls            bool   // tree calls with paths are refused
	OrphanScanDelayMS      uint64
	QuorumHeartbeatMS      uint64
	QuorumSlot             int // -1: not a member
	TCPKeepaliveMS         uint64
	ZeroCopy               bool // the data device transfers the pages of applications and of the kernel

	// DataPreallocGiven says that a data_prealloc option was given, even if with its default value.
	DataPreallocGiven bool
}

// NoSlot is the QuorumSlot of a mount that neither votes nor runs a server.
const NoSlot = -1
