// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"net"
	"strconv"

	"scoutfs/mount/mountstate"

	"scoutfs/format"
	"scoutfs/volume"
)

// maxKeepalive is the longest timeout that a socket accepts.
const maxKeepalive = 1<<31 - 1

// optionTable has all mount options, in the order of the help and of
// doc/reference/interfaces.md#mount-options.
var optionTable = []option{
	{
		name: "metadev_path", help: "metadata device", required: true,
		kind: freeText{"META", checkMetadev}, file: fileIfGiven,
		field: func(o *mountstate.MountOptions) any { return &o.MetadevPath },
	},
	{
		name: "acl", help: "POSIX ACLs",
		kind: flag{sets: "acl", clears: "noacl"}, def: "acl",
		field: func(o *mountstate.MountOptions) any { return &o.ACL },
	},
	{
		name: "locks", help: "flock and fcntl hold on all mounts, unless it is local",
		kind: choice{locksAuto, locksCluster, locksLocal}, def: locksAuto, file: fileIfGiven,
		field: func(o *mountstate.MountOptions) any { return &o.Locks },
	},
	{
		name: "durable", help: "fsync: mount without a loop device, so that sync does not commit",
		kind: choice{"fsync", "sync", "syncfs"}, implied: "syncfs",
		field: func(o *mountstate.MountOptions) any { return &o.Durable },
	},
	{
		name: "pagecache", help: "read and write through the kernel's page cache",
		kind: flag{sets: "nopagecache", clears: "pagecache"}, def: "pagecache",
		field: func(o *mountstate.MountOptions) any { return &o.NoPageCache },
	},
	{
		name: "treecalls", help: "let scoutfs cp, rm and tar handle many files with one request",
		kind: flag{sets: "notreecalls", clears: "treecalls"}, def: "treecalls",
		field: func(o *mountstate.MountOptions) any { return &o.NoTreeCalls },
	},
	{
		name: "export", help: "prepare for a file server: st_blocks counts online data, writes wait 20 s for a recall",
		kind: flag{sets: "export", clears: "noexport"}, def: "noexport",
		field: func(o *mountstate.MountOptions) any { return &o.Export },
		apply: func(t *volume.Tunables, o *mountstate.MountOptions) { t.Export.Store(o.Export) },
	},
	{
		name: "nfs_sync", help: "sync each change by the kernel's NFS server before its reply",
		kind: flag{sets: "nonfs_sync", clears: "nfs_sync"}, def: "nfs_sync",
		field: func(o *mountstate.MountOptions) any { return &o.NoNFSSync },
	},
	{
		name: "intent_log", help: "let fsync write a record instead of a whole commit",
		kind: flag{sets: "nointent_log", clears: "intent_log"}, def: "intent_log",
		field: func(o *mountstate.MountOptions) any { return &o.NoIntentLog },
	},
	{
		name: "zerocopy", help: "move large reads and direct writes without a copy, from Linux 7.3 on",
		kind: flag{sets: "zerocopy", clears: "nozerocopy"}, def: "nozerocopy",
		field: func(o *mountstate.MountOptions) any { return &o.ZeroCopy },
	},
	{
		name: "idlesched", help: "keep applications on their CPUs while the host has idle ones",
		kind: flag{sets: "noidlesched", clears: "idlesched"}, def: "idlesched",
		field: func(o *mountstate.MountOptions) any { return &o.NoIdleSched },
	},
	{
		name: "hostchanges", help: "change FUSE settings of the host while the mount starts",
		kind: flag{sets: "nohostchanges", clears: "hostchanges"}, def: "hostchanges",
		field: func(o *mountstate.MountOptions) any { return &o.NoHostChanges },
	},
	{
		name: "metrics_addr", help: "serve metrics for Prometheus there",
		kind: freeText{"[HOST]:PORT", checkAddress}, file: fileIfGiven,
		field: func(o *mountstate.MountOptions) any { return &o.MetricsAddr },
	},
	{
		name: "metrics_owners", help: "add metrics for single users, groups and projects",
		kind: flag{sets: "metrics_owners", clears: "nometrics_owners"}, def: "nometrics_owners",
		field: func(o *mountstate.MountOptions) any { return &o.MetricsOwners },
	},
	{
		name: "cache_size_mb", help: "MiB for caches, 0: 512 or a quarter of the memory limit",
		kind: number{0, 16777216}, def: 0, file: fileIfGiven,
		field: func(o *mountstate.MountOptions) any { return &o.CacheSizeMB },
	},
	{
		name: "accept_stale_device", help: "mount although one device is an older copy",
		kind: flag{sets: "accept_stale_device", clears: "noaccept_stale_device"}, def: "noaccept_stale_device",
		field: func(o *mountstate.MountOptions) any { return &o.AcceptStaleDevice },
	},
	{
		name: "check_interval_secs", help: "pause between the leader's checks of the volume, 0: none",
		kind: number{0, 31536000}, def: 604800, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.CheckIntervalSecs },
	},
	{
		name: "check_memory_mb", help: "MiB of memory for such a check",
		kind: number{64, 1048576}, def: 1024, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.CheckMemoryMB },
	},
	{
		name: "check_rate_mb", help: "MiB that such a check reads in a second",
		kind: number{1, 65536}, def: 32, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.CheckRateMB },
	},
	{
		name: "data_prealloc_blocks", help: "if given: blocks of 4 KiB that a file gets ahead", preallocates: true,
		kind: number{1, format.MaxIblock}, def: format.DefaultDataPreallocBlocks, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.DataPreallocBlocks },
		apply: func(t *volume.Tunables, o *mountstate.MountOptions) { t.DataPreallocBlocks.Store(preallocBlocks(o)) },
	},
	{
		name: "data_prealloc_contig_only", help: "1: only for files written from their start", preallocates: true,
		kind: number{0, 1}, def: 1, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.DataPreallocContigOnly },
		apply: func(t *volume.Tunables, o *mountstate.MountOptions) {
			t.RegionPrealloc.Store(!o.DataPreallocContigOnly)
		},
	},
	{
		name: "enospc_wait_ms", help: "wait of a writer for free data blocks before ENOSPC",
		kind: number{0, 86400000}, def: 0, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.ENOSPCWaitMS },
		apply: func(t *volume.Tunables, o *mountstate.MountOptions) {
			t.SpaceWait.Store(int64(milliseconds(o.ENOSPCWaitMS)))
		},
	},
	{
		name: "ino_alloc_per_lock", help: "inodes that share a lock",
		kind: number{1, format.LockGroup}, def: format.LockGroup, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.InoAllocPerLock },
		apply: func(t *volume.Tunables, o *mountstate.MountOptions) { t.InoAllocPerLock.Store(o.InoAllocPerLock) },
	},
	{
		name: "lock_idle_count", help: "unused locks to keep",
		kind: number{32, 100000}, def: format.DefaultLockIdleCount, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.LockIdleCount },
	},
	{
		name: "lock_revoke_timeout_ms", help: "until a mount whose devices hang is fenced if others wait",
		kind: number{20000, 3600000}, def: 25000, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.LockRevokeMS },
	},
	{
		name: "lock_turn_ms", help: "time to keep a busy lock that another mount wants, 0: none",
		kind: number{0, 1000}, def: 100, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.LockTurnMS },
	},
	{
		name: "log_merge_wait_timeout_ms", help: "wait of the mounts for each other before a log merge",
		kind: number{100, 60000}, def: 500, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.LogMergeWaitMS },
	},
	{
		name: "norecall_gid", help: "group whose members get EACCES for offline data, 0: none",
		kind: number{0, 1<<32 - 2}, def: 0, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.NoRecallGID },
		apply: func(t *volume.Tunables, o *mountstate.MountOptions) { t.NoRecallGID.Store(uint32(o.NoRecallGID)) },
	},
	{
		name: "orphan_scan_delay_ms", help: "pause between searches for removed files without users",
		kind: number{100, 60000}, def: format.DefaultOrphanScanDelayMS, once: true, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.OrphanScanDelayMS },
		apply: func(t *volume.Tunables, o *mountstate.MountOptions) {
			t.OrphanScanDelay.Store(int64(milliseconds(o.OrphanScanDelayMS)))
		},
		changed: (*volume.Volume).RescheduleScan,
	},
	{
		name: "quorum_heartbeat_timeout_ms", help: "silence of the leader before an election",
		kind: number{2000, 60000}, def: 10000, file: liveFile,
		field: func(o *mountstate.MountOptions) any { return &o.QuorumHeartbeatMS },
	},
	{
		name: "quorum_slot_nr", help: "quorum slot of a mount that may vote and lead",
		kind: number{0, format.QuorumSlots - 1}, once: true, file: slotFile,
		field: func(o *mountstate.MountOptions) any { return &o.QuorumSlot },
	},
	{
		name: "tcp_keepalive_timeout_ms", help: "silence of a connection before it counts as broken",
		kind: number{3001, maxKeepalive}, def: 24000,
		field: func(o *mountstate.MountOptions) any { return &o.TCPKeepaliveMS },
	},
}

func checkMetadev(path string) error {
	if path == "" {
		return errors.New("needs the path of the metadata device")
	}
	return nil
}

func checkAddress(addr string) error {
	_, port, _ := net.SplitHostPort(addr)
	if nr, err := strconv.ParseUint(port, 10, 16); err != nil || nr == 0 {
		return errors.New("needs an address and a port, such as 127.0.0.1:9469")
	}
	return nil
}
