// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"
	"syscall"
	"time"

	"scoutfs/format"
	"scoutfs/internal/userinput"
)

// MountOptions are the options of -o. Get them from [ParseOptions] or
// [DefaultOptions]; the zero value is not valid.
// See doc/interfaces.md#mount-options.
type MountOptions struct {
	ACL                    bool   // POSIX ACLs are on
	DataPreallocBlocks     uint64 // 4 KiB blocks
	DataPreallocContigOnly bool
	Durable                string // fsync, sync or syncfs, see doc/sync.md; empty: sync where the host allows it
	ENOSPCWaitMS           uint64
	InoAllocPerLock        uint64
	LockIdleCount          uint64
	LockRevokeMS           uint64
	LockTurnMS             uint64
	Locks                  string // where file locks hold: auto, cluster or local
	LogMergeWaitMS         uint64
	MetadevPath            string
	MetricsAddr            string // HOST:PORT; empty: no metrics are served
	NoPageCache            bool   // reads and writes bypass the kernel's page cache
	OrphanScanDelayMS      uint64
	QuorumHeartbeatMS      uint64
	QuorumSlot             int // -1: not a member
	TCPKeepaliveMS         uint64
}

// NoSlot is the QuorumSlot of a mount that neither votes nor runs a server.
const NoSlot = -1

// noSlotNumber becomes NoSlot when it is converted to an int.
const noSlotNumber = math.MaxUint64

// DefaultOptions returns the options of a mount that is given none.
func DefaultOptions() MountOptions {
	o := MountOptions{ACL: true, Locks: locksAuto}
	for i := range numberOptions {
		numberOptions[i].set(&o, numberOptions[i].def)
	}
	return o
}

// orphanScanDelay is the name of an option that has an effect of its own when
// it is changed.
const orphanScanDelay = "orphan_scan_delay_ms"

// numberOption is an option with a number and a range, both ends included.
type numberOption struct {
	name     string
	help     string // see [OptionsHelp]
	min, max uint64
	def      uint64 // the default
	once     bool
	get      func(*MountOptions) uint64
	set      func(*MountOptions, uint64)
}

// maxKeepalive is the longest timeout that a socket accepts.
const maxKeepalive = 1<<31 - 1

var numberOptions = []numberOption{
	{name: "data_prealloc_blocks", help: "blocks of 4 KiB to allocate ahead of a writer",
		min: 1, max: format.MaxIblock, def: 2048,
		get: func(o *MountOptions) uint64 { return o.DataPreallocBlocks },
		set: func(o *MountOptions, v uint64) { o.DataPreallocBlocks = v }},
	{name: "data_prealloc_contig_only", help: "1: only for files written from their start",
		min: 0, max: 1, def: 1,
		get: func(o *MountOptions) uint64 { return boolNumber(o.DataPreallocContigOnly) },
		set: func(o *MountOptions, v uint64) { o.DataPreallocContigOnly = v == 1 }},
	{name: "enospc_wait_ms", help: "wait of a writer for free data blocks before ENOSPC",
		min: 0, max: 86400000, def: 0,
		get: func(o *MountOptions) uint64 { return o.ENOSPCWaitMS },
		set: func(o *MountOptions, v uint64) { o.ENOSPCWaitMS = v }},
	{name: "ino_alloc_per_lock", help: "inodes that share a lock",
		min: 1, max: format.LockGroup, def: 1024,
		get: func(o *MountOptions) uint64 { return o.InoAllocPerLock },
		set: func(o *MountOptions, v uint64) { o.InoAllocPerLock = v }},
	{name: "lock_idle_count", help: "unused locks to keep",
		min: 32, max: 100000, def: 10000,
		get: func(o *MountOptions) uint64 { return o.LockIdleCount },
		set: func(o *MountOptions, v uint64) { o.LockIdleCount = v }},
	{name: "lock_revoke_timeout_ms", help: "until a mount with hanging devices is fenced for its locks",
		min: 20000, max: 3600000, def: 25000,
		get: func(o *MountOptions) uint64 { return o.LockRevokeMS },
		set: func(o *MountOptions, v uint64) { o.LockRevokeMS = v }},
	{name: "lock_turn_ms", help: "time to keep a busy lock that another mount wants",
		min: 0, max: 1000, def: 100,
		get: func(o *MountOptions) uint64 { return o.LockTurnMS },
		set: func(o *MountOptions, v uint64) { o.LockTurnMS = v }},
	{name: "log_merge_wait_timeout_ms", help: "wait of the mounts for each other before a log merge",
		min: 100, max: 60000, def: 500,
		get: func(o *MountOptions) uint64 { return o.LogMergeWaitMS },
		set: func(o *MountOptions, v uint64) { o.LogMergeWaitMS = v }},
	{name: orphanScanDelay, help: "pause between searches for removed files without users",
		min: 100, max: 60000, def: 10000, once: true,
		get: func(o *MountOptions) uint64 { return o.OrphanScanDelayMS },
		set: func(o *MountOptions, v uint64) { o.OrphanScanDelayMS = v }},
	{name: "quorum_heartbeat_timeout_ms", help: "silence of the leader before an election",
		min: 2000, max: 60000, def: 10000,
		get: func(o *MountOptions) uint64 { return o.QuorumHeartbeatMS },
		set: func(o *MountOptions, v uint64) { o.QuorumHeartbeatMS = v }},
	{name: "quorum_slot_nr", help: "quorum slot of a mount that may vote and lead",
		min: 0, max: format.QuorumSlots - 1, def: noSlotNumber, once: true,
		get: func(o *MountOptions) uint64 { return uint64(o.QuorumSlot) },
		set: func(o *MountOptions, v uint64) { o.QuorumSlot = int(v) }},
	{name: "tcp_keepalive_timeout_ms", help: "silence of a connection before it counts as broken",
		min: 3001, max: maxKeepalive, def: 24000,
		get: func(o *MountOptions) uint64 { return o.TCPKeepaliveMS },
		set: func(o *MountOptions, v uint64) { o.TCPKeepaliveMS = v }},
}

// truth maps the words that are accepted for 0 and 1.
var truth = map[string]string{"no": "0", "off": "0", "false": "0", "yes": "1", "on": "1", "true": "1"}

// OptionsHelp returns a line for each option, with its range and, in parentheses, its default.
func OptionsHelp() string {
	var b strings.Builder
	line := func(option, help string) { fmt.Fprintf(&b, "  %-30s  %s\n", option, help) }
	line("metadev_path=META", "metadata device; required")
	line("acl | noacl", "POSIX ACLs (acl)")
	line("locks=auto|cluster|local", "flock and fcntl on all mounts: if possible, always, never (auto)")
	line("durable=fsync|sync|syncfs", "the calls that commit, up to this one; syncfs changes the mount's type (sync)")
	line("pagecache | nopagecache", "read and write through the kernel's page cache (pagecache)")
	line("metrics_addr=[HOST]:PORT", "serve metrics for Prometheus there")
	for _, n := range numberOptions {
		text := fmt.Sprintf("%s; %d to %d", n.help, n.min, n.max)
		if n.max >= maxKeepalive {
			text = fmt.Sprintf("%s; from %d", n.help, n.min)
		}
		if n.def != noSlotNumber {
			text += fmt.Sprintf(" (%d)", n.def)
		}
		line(n.name+"=N", text)
	}
	return b.String()
}

func findNumber(name string) *numberOption {
	for i := range numberOptions {
		if numberOptions[i].name == name {
			return &numberOptions[i]
		}
	}
	return nil
}

func boolNumber(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// OptionError is an error in the mount options, in one line. It matches syscall.EINVAL.
type OptionError struct {
	Option string // as it was given; may be empty
	Reason string
}

// Error is one line.
func (e *OptionError) Error() string {
	if e.Option == "" {
		return "mount options: " + e.Reason
	}
	return fmt.Sprintf("mount option %q: %s", e.Option, e.Reason)
}

// Is makes errors.Is(err, syscall.EINVAL) true.
func (e *OptionError) Is(target error) bool { return target == syscall.EINVAL }

// ParseOptions parses the comma separated ScoutFS options of a mount, without those of the
// generic layer. Errors are *OptionError.
func ParseOptions(s string) (MountOptions, error) {
	o := DefaultOptions()
	if err := o.parse(s); err != nil {
		return MountOptions{}, err
	}
	if o.MetadevPath == "" {
		return MountOptions{}, &OptionError{Reason: "metadev_path is required"}
	}
	return o, nil
}

// With returns a copy of the options with those changed that s names. Errors are *OptionError.
func (o MountOptions) With(s string) (MountOptions, error) {
	err := o.parse(s)
	return o, err
}

// parse changes the options that s names.
func (o *MountOptions) parse(s string) error {
	list, err := SplitOptions(s)
	if err != nil {
		return err
	}
	seen := make(map[string]bool)
	for _, tok := range list {
		tok = strings.ReplaceAll(tok, `"`, "")
		name, val, hasVal := strings.Cut(tok, "=")
		if err := o.parseOne(tok, name, val, hasVal, seen[name]); err != nil {
			return err
		}
		seen[name] = true
	}
	return nil
}

// SplitOptions splits a list of mount options at its commas, except those between double quotes.
// It leaves out empty options and spaces after commas, and keeps quotes.
func SplitOptions(s string) (list []string, err error) {
	start, quoted := 0, false
	add := func(end int) {
		if tok := strings.TrimLeft(s[start:end], " \t"); tok != "" {
			list = append(list, tok)
		}
		start = end + 1
	}
	for i := range len(s) {
		switch {
		case s[i] == '"':
			quoted = !quoted
		case s[i] == ',' && !quoted:
			add(i)
		}
	}
	if quoted {
		return nil, &OptionError{Option: s[start:], Reason: `a quote is not closed`}
	}
	add(len(s))
	return list, nil
}

// CheckRemount returns an error unless each option in s equals that of one of the sets: options
// cannot change until the file system is unmounted. mount(8) repeats those of /etc/fstab in each
// remount. Errors are *OptionError.
func CheckRemount(s string, sets ...MountOptions) error {
	list, err := SplitOptions(s)
	if err != nil {
		return err
	}
	for _, tok := range list {
		same := false
		for _, have := range sets {
			want, err := have.With(tok)
			if err != nil {
				return err
			}
			if sameFile(want.MetadevPath, have.MetadevPath) {
				want.MetadevPath = have.MetadevPath
			}
			same = same || want == have
		}
		if !same {
			return &OptionError{Option: tok, Reason: "cannot be changed by a remount"}
		}
	}
	return nil
}

// parseOne parses one option; again says that it was given before.
func (o *MountOptions) parseOne(tok, name, val string, hasVal, again bool) error {
	switch {
	case tok == "acl" || tok == "noacl":
		o.ACL = tok == "acl"
		return nil
	case tok == "pagecache" || tok == "nopagecache":
		o.NoPageCache = tok == "nopagecache"
		return nil
	case name == "metadev_path":
		if val == "" {
			return &OptionError{Option: tok, Reason: "needs the path of the metadata device"}
		}
		o.MetadevPath = val
		return nil
	case name == "locks":
		if val != locksAuto && val != locksCluster && val != locksLocal {
			return &OptionError{Option: tok, Reason: "must be auto, cluster or local"}
		}
		o.Locks = val
		return nil
	case name == "durable":
		if val != "fsync" && val != "sync" && val != "syncfs" {
			return &OptionError{Option: tok, Reason: "must be fsync, sync or syncfs"}
		}
		o.Durable = val
		return nil
	case name == "metrics_addr":
		_, port, _ := net.SplitHostPort(val)
		if nr, err := strconv.ParseUint(port, 10, 16); err != nil || nr == 0 {
			return &OptionError{Option: tok, Reason: "needs an address and a port, such as 127.0.0.1:9469"}
		}
		o.MetricsAddr = val
		return nil
	}
	n := findNumber(name)
	switch {
	case n == nil:
		return &OptionError{Option: tok, Reason: "unknown option" + hint(name)}
	case !hasVal || val == "":
		return &OptionError{Option: tok, Reason: "needs a number"}
	case again && n.once:
		return &OptionError{Option: tok, Reason: "may be given only once"}
	}
	if word, ok := truth[strings.ToLower(val)]; ok && n.max == 1 {
		val = word
	}
	v, err := n.parse(val)
	if err != nil {
		return &OptionError{Option: tok, Reason: err.Error()}
	}
	n.set(o, v)
	return nil
}

// parse reads a number and checks its range.
func (n *numberOption) parse(s string) (uint64, error) {
	v, err := parseNumber(s)
	switch {
	case err != nil || n.inRange(v):
		return v, err
	case n.max == maxKeepalive && v < n.min:
		return 0, fmt.Errorf("must be greater than %d", n.min-1)
	}
	return 0, fmt.Errorf("must be between %d and %d", n.min, n.max)
}

func (n *numberOption) inRange(v uint64) bool { return n.min <= v && v <= n.max }

// fileNumber parses a write to a status file. Programs write these files as they write the kernel's sysfs, where a
// leading zero means octal.
func fileNumber(text string) (v uint64, ok bool) {
	digits := strings.ToLower(strings.TrimPrefix(strings.TrimSpace(text), "+"))
	v, err := strconv.ParseUint(digits, 0, 64)
	return v, err == nil && !strings.Contains(digits, "_") && !strings.HasPrefix(digits, "0b") && !strings.HasPrefix(digits, "0o") // forms of Go only
}

// parseNumber parses a decimal or hexadecimal number. Its errors are reasons of an [OptionError].
func parseNumber(s string) (uint64, error) {
	if err := userinput.CheckOctal(s); err != nil {
		return 0, err
	}
	v, err := userinput.Number(s)
	if err != nil || s != strings.TrimSpace(s) {
		return 0, fmt.Errorf("%q is not a number", s)
	}
	return v, nil
}

// TableText is the text of the options in the mount table, after the generic ones: each starts
// with a comma.
func (o *MountOptions) TableText() string {
	var b strings.Builder
	if o.ACL {
		b.WriteString(",acl")
	}
	fmt.Fprintf(&b, ",data_prealloc_blocks=%d", o.DataPreallocBlocks)
	fmt.Fprintf(&b, ",data_prealloc_contig_only=%d", boolNumber(o.DataPreallocContigOnly))
	fmt.Fprintf(&b, ",ino_alloc_per_lock=%d", o.InoAllocPerLock)
	fmt.Fprintf(&b, ",metadev_path=%s", o.MetadevPath)
	if !o.ACL {
		b.WriteString(",noacl")
	}
	if o.NoPageCache {
		b.WriteString(",nopagecache")
	}
	fmt.Fprintf(&b, ",orphan_scan_delay_ms=%d", o.OrphanScanDelayMS)
	if o.QuorumSlot != NoSlot {
		fmt.Fprintf(&b, ",quorum_slot_nr=%d", o.QuorumSlot)
	}
	fmt.Fprintf(&b, ",tcp_keepalive_timeout_ms=%d", o.TCPKeepaliveMS)
	return b.String()
}

func milliseconds(v uint64) time.Duration { return time.Duration(v) * time.Millisecond }
