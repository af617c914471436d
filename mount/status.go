// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"fmt"
	"io"
	"net/netip"
	"runtime/pprof"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/slotchange"
)

// statusTree makes what a mount reports of itself: the files of the status tree, the vitals, the
// state of the cluster and of its peers, and the counters. It only reads the parts of the mount,
// except for writes to its files. Its methods may be called at any time, also before these parts
// exist.
type statusTree struct {
	m        *Mount
	root     *Node
	triggers triggers

	resizeError atomic.Pointer[error]           // why the last resize was refused
	slotCall    atomic.Pointer[slotchange.Call] // the last request to change the slots

	// The last answers of devices, of the server and of other mounts, any of which may hang.
	slots         syncs.Sample[slotBlocks]
	statfs        syncs.Sample[*format.NetStatfs]
	peerList      peerList
	key           syncs.Sample[keyAnswer]
	keyRead       syncs.Sample[error]
	damagedSupers syncs.Sample[uint64]
	exchange      syncs.Sample[struct{}] // limits how often the results of checks are exchanged
}

func newStatusTree(m *Mount) *statusTree {
	t := &statusTree{m: m}
	t.root = dir("", dynamicDir("sysfs", t.sysfsChildren), dynamicDir("debugfs", t.debugfsChildren))
	return t
}

// sysfsChildren and debugfsChildren are the contents of the mount's directories in the trees of the
// original. See doc/reference/interfaces.md#status-tree.
func (t *statusTree) sysfsChildren() []*Node {
	nodes := []*Node{
		file("data_device_maj_min", func() string { return t.m.dataMajMin + "\n" }),
		file("format_version", func() string { return fmt.Sprintf("%d\n", t.m.super.FmtVers) }),
		file("fsid", func() string { return text.Hex16(t.m.super.Hdr.Fsid) + "\n" }),
		file("rid", func() string { return text.Hex16(t.m.rid) + "\n" }),
		file("space_waiters", func() string { return fmt.Sprintf("%d\n", t.spaceWaiters()) }),
		file(messages.ResizeErrorFile, t.resizeErrorText),
		dynamicDir("counters", t.counterNodes),
		JSONNode("counters.json", func() any { return t.allCounters() }),
		dir("mount_options", t.optionNodes()...),
		dir("srch", t.compactDelayNode()),
		dir("volume_options", t.volumeOptionNode()),
		t.clusterNode(),
		t.vitalsNode(),
		t.keyNode(),
		t.m.fencing.historyNode(),
		t.slotsNode(),
	}
	if t.m.Slot() != mountstate.NoSlot {
		nodes = append(nodes, dir("quorum",
			file("is_leader", func() string { return strconv.FormatUint(boolNumber(t.m.isLeader()), 10) }),
			file("status", t.quorumStatus)),
			dynamicDir("fence", t.fenceNodes))
	}
	return nodes
}

func (t *statusTree) debugfsChildren() []*Node {
	return []*Node{
		{Name: "drop_weak_item_cache", Mode: 0o400, Read: readNothing, Write: t.dropWeak},
		{Name: "drop_quota_check_cache", Mode: 0o400, Read: readNothing, Write: t.dropQuota},
		dump("client_locks", t.dumpClientLocks),
		dump("file_locks", t.dumpFileLocks),
		dump("server_locks", t.m.runner.dump((*server.Server).DumpLocks)),
		dump("server_lock_stats", t.m.runner.dump((*server.Server).DumpLockStats)),
		dump("connections", t.dumpConnections),
		dump("messages", t.dumpMessages),
		// This form has no arguments, which can be the bytes of a key.
		dump("stacks", func(w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) }),
		t.triggers.node(),
	}
}

func readNothing() ([]byte, error) { return nil, nil }

func (t *statusTree) spaceWaiters() int {
	if v := t.m.vol.Load(); v != nil {
		return v.SpaceWaiters()
	}
	return 0
}

// dropQuota makes the next quota checks read rules and totals again.
func (t *statusTree) dropQuota([]byte) error {
	if v := t.m.vol.Load(); v != nil {
		v.DropQuota()
	}
	return nil
}

// dropWeak makes reads of totals and of the xattr index see the newest commits.
func (t *statusTree) dropWeak([]byte) error {
	if v := t.m.vol.Load(); v != nil {
		v.DropWeak()
	}
	return nil
}

func (t *statusTree) quorumStatus() string {
	if a := t.m.agent.Load(); a != nil {
		return a.StatusText()
	}
	st := quorum.Status{Slot: t.m.Slot(), VoteFor: -1} // it is about to start
	return st.Text()
}

func (t *statusTree) dumpClientLocks(w io.Writer) error {
	if c := t.m.locks.Load(); c != nil {
		return c.Dump(w)
	}
	return nil
}

// dumpConnections prints the connection to the server and, if this mount runs the server, the
// server's connections to the mounts.
func (t *statusTree) dumpConnections(w io.Writer) error {
	if c := t.m.client.Load(); c != nil {
		if err := c.DumpConnections(w); err != nil {
			return err
		}
	}
	return t.m.runner.dump((*server.Server).DumpConnections)(w)
}

// dumpMessages prints the messages of the same connections.
func (t *statusTree) dumpMessages(w io.Writer) error {
	if c := t.m.client.Load(); c != nil {
		if err := c.DumpMessages(w); err != nil {
			return err
		}
	}
	return t.m.runner.dump((*server.Server).DumpMessages)(w)
}

// optionNodes are the files of mount_options.
func (t *statusTree) optionNodes() (nodes []*Node) {
	for i := range optionTable {
		opt := &optionTable[i]
		given := opt.value(&t.m.o.MountOptions)
		switch {
		case opt.file == liveFile:
			nodes = append(nodes, file(opt.name, func() string { return opt.value(t.m.live.snapshot()) }).
				writable(func(b []byte) error { return t.setOption(opt, b) }))
		case opt.file == slotFile:
			nodes = append(nodes, file(opt.name, func() string { return fmt.Sprintln(t.m.Slot()) }))
		case opt.file == fileIfGiven && given != "" && given != opt.shownDefault():
			nodes = append(nodes, file(opt.name, func() string { return given }))
		}
	}
	return nodes
}

// setOption handles a write to an option's file.
func (t *statusTree) setOption(opt *option, b []byte) error {
	if err := t.m.live.set(opt, string(b)); err != nil {
		return err
	}
	if v := t.m.vol.Load(); v != nil && opt.changed != nil {
		opt.changed(v)
	}
	return nil
}

// The range and the default of srch/compact_delay_ms. See doc/reference/interfaces.md#status-tree.
var compactDelayRange = number{1000, 60000}

const defaultCompactDelayMS = 10000

// compactDelayNode is the delay between requests for compaction of srch files. A new delay
// applies at once.
func (t *statusTree) compactDelayNode() *Node {
	read := func() string { return strconv.FormatUint(t.m.live.compactDelayMS.Load(), 10) }
	return file("compact_delay_ms", read).writable(func(b []byte) error {
		v, ok := fileNumber(string(b))
		if !ok || !compactDelayRange.contains(v) {
			return syscall.EINVAL
		}
		t.m.live.compactDelayMS.Store(v)
		if e := t.m.engine.Load(); e != nil {
			e.RescheduleCompaction()
		}
		return nil
	})
}

// maxOptionWrite is the longest number that an option file accepts, in bytes.
const maxOptionWrite = 31

// volumeOptionNode asks the server on each access.
func (t *statusTree) volumeOptionNode() *Node {
	return (&Node{Name: "data_alloc_zone_blocks", Mode: 0o444, Read: func() ([]byte, error) {
		opts, err := t.getVolumeOptions()
		if err != nil || opts.SetBits&(1<<format.VolOptDataAllocZoneBlocks) == 0 {
			return nil, err
		}
		return strconv.AppendUint(nil, opts.Values[format.VolOptDataAllocZoneBlocks], 10), nil
	}}).writable(t.writeZoneBlocks)
}

func (t *statusTree) getVolumeOptions() (format.VolumeOptions, error) {
	return call(t.m, rpc.CmdGetVolopt, rpc.Empty{})
}

// writeZoneBlocks sets the option, or clears it if the text starts with a
// newline.
func (t *statusTree) writeZoneBlocks(b []byte) error {
	if t.m.IsSnapshot() {
		return syscall.EROFS
	}
	if len(b) > maxOptionWrite {
		return syscall.ERANGE
	}
	opts := format.VolumeOptions{SetBits: 1 << format.VolOptDataAllocZoneBlocks}
	if len(b) == 0 || b[0] == '\n' {
		_, err := call(t.m, rpc.CmdClearVolopt, opts)
		return err
	}
	v, ok := fileNumber(string(b))
	if !ok {
		return syscall.EINVAL
	}
	opts.Values[format.VolOptDataAllocZoneBlocks] = v
	_, err := call(t.m, rpc.CmdSetVolopt, opts)
	return err
}

// fenceNodes are the directories of the requests of this mount's server.
// See doc/reference/interfaces.md#fence-requests.
func (t *statusTree) fenceNodes() []*Node {
	var nodes []*Node
	list, answers := t.m.fencing.requests()
	for _, r := range list {
		addr := func() string { answers.Seen(r.Rid); return dotted(r.Addr) }
		nodes = append(nodes, dir(text.Hex16(r.Rid),
			file("elapsed_secs", func() string {
				return strconv.FormatInt(int64(time.Since(r.Created).Seconds()), 10)
			}),
			// An agent reads this before it switches, and a relayed request outlasts the leader's.
			file("fenced", func() string {
				return strconv.FormatUint(boolNumber(r.Fenced || t.m.fencing.isAnnounced(r.Rid)), 10)
			}).writable(func([]byte) error {
				if !r.Fenced {
					t.m.fencing.record(r.Request, proof.HowAgent)
				}
				return answers.MarkFenced(r.Rid)
			}),
			file("error", func() string { return strconv.FormatUint(boolNumber(r.Error), 10) }).
				writable(func([]byte) error { return answers.MarkError(r.Rid) }),
			file("inet_addr", addr),
			file("ipv4_addr", addr),
			file("reason", func() string { return r.Reason }),
			file("rid", func() string { return text.Hex16(r.Rid) }),
		))
	}
	return nodes
}

// dotted formats an address as the fence agent expects it.
func dotted(a netip.Addr) string {
	if !a.IsValid() {
		return "0.0.0.0"
	}
	return a.String()
}

func (t *statusTree) dumpFileLocks(w io.Writer) error {
	if t.m.fileLocks == nil {
		return nil
	}
	return t.m.fileLocks.Dump(w)
}
