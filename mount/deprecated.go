// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"fmt"
	"scoutfs/format"
	"scoutfs/internal/fence/proof"
	"scoutfs/internal/host/procfs"
	"strings"
)

// Registry is the directory in which the mounts of a volume on this host are registered.
//
// Deprecated: A [Mount] registers itself. Use [EndMount] and [Confirm] for other mounts.
type Registry struct{ r proof.Registry }

type lockTester interface{ proof.Device }

// OpenRegistry opens the volume's directory below dir and creates it if needed.
//
// Deprecated: See [Registry].
func OpenRegistry(dir string, fsid uint64) (*Registry, error) {
	r, err := proof.OpenRegistry(dir, fsid)
	if err != nil {
		return nil, err
	}
	return &Registry{*r}, nil
}

// Add registers a mount of this process, or replaces its entry.
func (r *Registry) Add(rid format.Rid, e Entry) error { return r.r.Add(rid, proof.Entry(e)) }

// Remove removes a mount from the registry.
func (r *Registry) Remove(rid format.Rid) error { return r.r.Remove(rid) }

// Get reads an entry.
func (r *Registry) Get(rid format.Rid) (Entry, error) {
	e, err := r.r.Get(rid)
	return Entry(e), err
}

// List returns the rids of all entries.
func (r *Registry) List() ([]format.Rid, error) { return r.r.List() }

// Judge returns whether a mount that was registered on this host can still write.
func (r *Registry) Judge(rid format.Rid, devices ...lockTester) (Verdict, Entry) {
	v, e := r.r.Judge(rid, registryDevices(devices)...)
	return Verdict(v), Entry(e)
}

// ProvenDead reports whether Judge returns Dead.
func (r *Registry) ProvenDead(rid format.Rid, devices ...lockTester) bool {
	return r.r.ProvenDead(rid, registryDevices(devices)...)
}

// End makes sure that a mount of this host writes to none of the devices any more.
func (r *Registry) End(ctx context.Context, rid format.Rid, o EndOptions, devices ...lockTester) error {
	return r.r.End(ctx, rid, proof.EndOptions(o), registryDevices(devices)...)
}

func registryDevices(devices []lockTester) (list []proof.Device) {
	for _, d := range devices {
		list = append(list, d)
	}
	return list
}

// Entry describes a mount in the registry.
//
// Deprecated: See [Registry].
type Entry proof.Entry

// EndOptions control how a mount is ended.
//
// Deprecated: Use [EndMount].
type EndOptions proof.EndOptions

// Verdict is the state of a mount as far as the registry can prove it.
//
// Deprecated: See [Registry].
type Verdict proof.Verdict

// Verdicts. Only Dead is a proof.
//
// Deprecated: See [Registry].
const (
	Unknown   = Verdict(proof.Unknown)
	Alive     = Verdict(proof.Alive)
	Suspended = Verdict(proof.Suspended)
	Dying     = Verdict(proof.Dying)
	Dead      = Verdict(proof.Dead)
)

// ProcessOf identifies the process that has a number in the PID namespace of the caller.
//
// Deprecated: Let the process identify itself with [ThisProcess].
func ProcessOf(pid int) (Process, error) {
	st, err := procfs.Process(pid).State()
	if err != nil {
		return Process{}, err
	}
	return Process{PID: pid, Namespace: procfs.Current.Namespace("pid"), Start: st.Start}, nil
}

// TableText is the text of the options in the mount table, after the generic ones: each starts
// with a comma.
//
// Deprecated: The kernel shows no option of a FUSE daemon. Read mount_options/ of the status tree.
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
	if o.ZeroCopy {
		b.WriteString(",zerocopy")
	}
	return b.String()
}
