// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/rpc"
	"scoutfs/server"
)

// Node is a file or directory of the status tree. Its functions may be called concurrently, until
// shortly after the mount has ended, and must be called anew for each open file or listing.
type Node struct {
	Name string
	Mode fs.FileMode // fs.ModeDir for a directory, and permission bits

	// Read returns the whole content. Nil for directories.
	Read func() ([]byte, error)
	// Write gets the data of one write call. Nil: the file is read-only. Errors carry the errno
	// of the write.
	Write func([]byte) error
	// Children returns a directory's entries, newly made. Nil for files.
	Children func() []*Node
}

// Child returns the entry of a directory with a name, or nil.
func (n *Node) Child(name string) *Node {
	if n.Children == nil {
		return nil
	}
	for _, c := range n.Children() {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// Find follows a path of names separated by slashes. It returns nil if there is no such node.
func (n *Node) Find(path string) *Node {
	for _, name := range strings.Split(path, "/") {
		if n = n.Child(name); n == nil {
			return nil
		}
	}
	return n
}

// StatusID names the directory of a mount in both trees: f.FFFFFF.r.RRRRRR.
func StatusID(fsid uint64, rid format.Rid) string {
	return fmt.Sprintf("f.%s.r.%s", hex16(fsid)[:6], hex16(uint64(rid))[:6])
}

func hex16(v uint64) string { return fmt.Sprintf("%016x", v) }

func dir(name string, children ...*Node) *Node {
	return dynamicDir(name, func() []*Node { return children })
}

func dynamicDir(name string, children func() []*Node) *Node {
	return &Node{Name: name, Mode: fs.ModeDir | 0o755, Children: children}
}

// file is a read-only file whose content is made when it is read.
func file(name string, content func() string) *Node {
	return &Node{Name: name, Mode: 0o444, Read: func() ([]byte, error) { return []byte(content()), nil }}
}

func (n *Node) writable(write func([]byte) error) *Node {
	n.Mode, n.Write = n.Mode|0o200, write
	return n
}

// dump is a file of the debug tree with the output of print.
func dump(name string, print func(io.Writer) error) *Node {
	return &Node{Name: name, Mode: 0o400, Read: func() ([]byte, error) {
		var b bytes.Buffer
		err := print(&b)
		return b.Bytes(), err
	}}
}

// statusRoot has two directories, sysfs and debugfs. Their contents are those of the mount's
// directories in the trees of the original. See doc/interfaces.md#status-tree.
func (m *Mount) statusRoot() *Node {
	return dir("", dynamicDir("sysfs", m.sysfsChildren), dynamicDir("debugfs", m.debugfsChildren))
}

func (m *Mount) sysfsChildren() []*Node {
	nodes := []*Node{
		file("data_device_maj_min", func() string { return m.dataMajMin + "\n" }),
		file("format_version", func() string { return fmt.Sprintf("%d\n", m.super.FmtVers) }),
		file("fsid", func() string { return hex16(m.super.Hdr.Fsid) + "\n" }),
		file("rid", func() string { return hex16(uint64(m.rid)) + "\n" }),
		file("space_waiters", func() string { return fmt.Sprintf("%d\n", m.spaceWaiters()) }),
		dynamicDir("counters", m.counterNodes),
		dir("mount_options", m.optionNodes()...),
		dir("srch", m.compactDelayNode()),
		dir("volume_options", m.volumeOptionNode()),
		m.clusterNode(),
		m.vitalsNode(),
	}
	if m.o.QuorumSlot != NoSlot {
		nodes = append(nodes, dir("quorum",
			file("is_leader", func() string { return strconv.FormatUint(boolNumber(m.isLeader()), 10) }),
			file("status", m.quorumStatus)),
			dynamicDir("fence", m.fenceNodes))
	}
	return nodes
}

func (m *Mount) debugfsChildren() []*Node {
	return []*Node{
		{Name: "drop_weak_item_cache", Mode: 0o400, Read: func() ([]byte, error) { return nil, nil }, Write: m.dropWeak},
		{Name: "drop_quota_check_cache", Mode: 0o400, Read: func() ([]byte, error) { return nil, nil }, Write: m.dropQuota},
		dump("client_locks", m.dumpClientLocks),
		dump("file_locks", m.dumpFileLocks),
		dump("server_locks", m.runner.dump((*server.Server).DumpLocks)),
		dump("server_lock_stats", m.runner.dump((*server.Server).DumpLockStats)),
		dump("connections", m.dumpConnections),
		dump("messages", m.dumpMessages),
		m.triggers.node(),
	}
}

func (m *Mount) spaceWaiters() int {
	if v := m.vol.Load(); v != nil {
		return v.SpaceWaiters()
	}
	return 0
}

// dropQuota makes the next quota checks read rules and totals again.
func (m *Mount) dropQuota([]byte) error {
	if v := m.vol.Load(); v != nil {
		v.DropQuota()
	}
	return nil
}

// dropWeak makes reads of totals and of the xattr index see the newest commits.
func (m *Mount) dropWeak([]byte) error {
	if v := m.vol.Load(); v != nil {
		v.DropWeak()
	}
	return nil
}

func (m *Mount) isLeader() bool {
	a := m.agent.Load()
	return a != nil && a.IsLeader()
}

func (m *Mount) quorumStatus() string {
	if a := m.agent.Load(); a != nil {
		return a.StatusText()
	}
	st := quorum.Status{Slot: m.o.QuorumSlot, VoteFor: -1} // it is about to start
	return st.Text()
}

func (m *Mount) dumpClientLocks(w io.Writer) error {
	if c := m.locks.Load(); c != nil {
		return c.Dump(w)
	}
	return nil
}

// dumpConnections prints the connection to the server and, if this mount runs the server, the
// server's connections to the mounts.
func (m *Mount) dumpConnections(w io.Writer) error {
	if c := m.client.Load(); c != nil {
		if err := c.DumpConnections(w); err != nil {
			return err
		}
	}
	return m.runner.dump((*server.Server).DumpConnections)(w)
}

// dumpMessages prints the messages of the same connections.
func (m *Mount) dumpMessages(w io.Writer) error {
	if c := m.client.Load(); c != nil {
		if err := c.DumpMessages(w); err != nil {
			return err
		}
	}
	return m.runner.dump((*server.Server).DumpMessages)(w)
}

// optionNodes are the files of mount_options.
func (m *Mount) optionNodes() (nodes []*Node) {
	for i := range optionTable {
		opt := &optionTable[i]
		given := opt.value(&m.o.MountOptions)
		switch {
		case opt.file == liveFile:
			nodes = append(nodes, file(opt.name, func() string { return opt.value(m.live.snapshot()) }).
				writable(func(b []byte) error { return m.setOption(opt, b) }))
		case opt.file == fileWithNewline:
			nodes = append(nodes, file(opt.name, func() string { return given + "\n" }))
		case opt.file == fileIfGiven && given != "" && given != opt.shownDefault():
			nodes = append(nodes, file(opt.name, func() string { return given }))
		}
	}
	return nodes
}

// setOption handles a write to an option's file.
func (m *Mount) setOption(opt *option, b []byte) error {
	if err := m.live.set(opt, string(b)); err != nil {
		return err
	}
	if v := m.vol.Load(); v != nil && opt.changed != nil {
		opt.changed(v)
	}
	return nil
}

// The range and the default of srch/compact_delay_ms. See doc/interfaces.md#status-tree.
var compactDelayRange = number{1000, 60000}

const defaultCompactDelayMS = 10000

// compactDelayNode is the delay between requests for compaction of srch files. A new delay
// applies at once.
func (m *Mount) compactDelayNode() *Node {
	read := func() string { return strconv.FormatUint(m.live.compactDelayMS.Load(), 10) }
	return file("compact_delay_ms", read).writable(func(b []byte) error {
		v, ok := fileNumber(string(b))
		if !ok || !compactDelayRange.contains(v) {
			return syscall.EINVAL
		}
		m.live.compactDelayMS.Store(v)
		if e := m.engine.Load(); e != nil {
			e.RescheduleCompaction()
		}
		return nil
	})
}

// maxOptionWrite is the longest number that an option file accepts, in bytes.
const maxOptionWrite = 31

// volumeOptionNode asks the server on each access.
func (m *Mount) volumeOptionNode() *Node {
	return (&Node{Name: "data_alloc_zone_blocks", Mode: 0o444, Read: func() ([]byte, error) {
		opts, err := m.getVolumeOptions()
		if err != nil || opts.SetBits&(1<<format.VolOptDataAllocZoneBlocks) == 0 {
			return nil, err
		}
		return strconv.AppendUint(nil, opts.Values[format.VolOptDataAllocZoneBlocks], 10), nil
	}}).writable(m.writeZoneBlocks)
}

func (m *Mount) getVolumeOptions() (format.VolumeOptions, error) {
	return call(m, rpc.CmdGetVolopt, rpc.Empty{})
}

// writeZoneBlocks sets the option, or clears it if the text starts with a
// newline.
func (m *Mount) writeZoneBlocks(b []byte) error {
	if len(b) > maxOptionWrite {
		return syscall.ERANGE
	}
	opts := format.VolumeOptions{SetBits: 1 << format.VolOptDataAllocZoneBlocks}
	if len(b) == 0 || b[0] == '\n' {
		_, err := call(m, rpc.CmdClearVolopt, opts)
		return err
	}
	v, ok := fileNumber(string(b))
	if !ok {
		return syscall.EINVAL
	}
	opts.Values[format.VolOptDataAllocZoneBlocks] = v
	_, err := call(m, rpc.CmdSetVolopt, opts)
	return err
}

// fenceNodes are the directories of the requests of this mount's server.
// See doc/interfaces.md#fence-requests.
func (m *Mount) fenceNodes() []*Node {
	var nodes []*Node
	for _, r := range m.runner.fences.List() {
		nodes = append(nodes, dir(hex16(uint64(r.Rid)),
			file("elapsed_secs", func() string { return strconv.FormatInt(int64(time.Since(r.Created).Seconds()), 10) }),
			file("fenced", func() string { return strconv.FormatUint(boolNumber(r.Fenced), 10) }).
				writable(func([]byte) error { return m.runner.fences.MarkFenced(r.Rid) }),
			file("error", func() string { return strconv.FormatUint(boolNumber(r.Error), 10) }).
				writable(func([]byte) error { return m.runner.fences.MarkError(r.Rid) }),
			file("ipv4_addr", func() string { m.runner.fences.Seen(r.Rid); return dotted(r.Addr) }),
			file("reason", func() string { return r.Reason }),
			file("rid", func() string { return hex16(uint64(r.Rid)) }),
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
