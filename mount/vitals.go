// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/btree/view"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/rpc"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
	"scoutfs/txn"
	"scoutfs/volume"
)

const (
	sampleWait = 1500 * time.Millisecond // the longest wait for a device, the server or a mount
	sampleAge  = 500 * time.Millisecond  // an answer serves all readers for that long: any user can read the status
)

// VitalsFile is the file of the status tree with the mount's [Vitals].
const VitalsFile = "vitals.json"

// Vitals are the facts by which the health of a mount is judged. Commands of other versions read
// their JSON, so its field names must not change.
type Vitals struct {
	Cluster mountstate.Cluster `json:"cluster"`
	Mounts  []Peer             `json:"mounts"` // nil if their list cannot be read
	Space   *Space             `json:"space"`  // nil if no server answers
	// Lease is how long the mount may write without another answer of a server; nil before the
	// first one.
	Lease          *float64 `json:"lease_secs"`
	CommitsFailing bool     `json:"commits_failing"` // the last attempt has failed
	DataErrors     uint64   `json:"data_errors"`     // commits that could not write or flush file data
	Corrupt        uint64   `json:"corrupt"`         // reads that found damaged metadata

	// DamagedBlocks are those that reads of this mount have met, and on the leader also those that
	// log merges leave out.
	DamagedBlocks []view.DamagedBlock `json:"damaged_blocks,omitempty"`

	// LastBadChunk is the last one that a read of this mount has met. It may be healed by now.
	LastBadChunk *format.BadChunk `json:"last_bad_chunk,omitempty"`

	// LongestWait has the seconds for which a program of this mount has waited by now, for offline
	// "data" and for free "space". It lacks the key if no program waits.
	LongestWait map[string]float64 `json:"longest_wait_secs,omitempty"`

	ClusterKey *clusterkey.Status `json:"cluster_key,omitempty"` // nil for a daemon without key support

	Check *messages.CheckStatus `json:"check,omitempty"` // nil for a daemon without online checks

	Reservation *reserve.Status `json:"reservation,omitempty"` // nil unless this mount has registered a key

	// HostsOff has the fences after which a host has not been switched on again.
	HostsOff []proof.Event `json:"hosts_off,omitempty"`
}

// Space is the space of a volume.
type Space struct {
	Meta   DeviceSpace `json:"meta"`
	Data   DeviceSpace `json:"data"`
	Inodes uint64      `json:"inodes"`
}

// DeviceSpace is the space of a device. Reserved blocks count as used.
type DeviceSpace struct {
	Size uint64 `json:"size_bytes"`
	Free uint64 `json:"free_bytes"`
}

// vitals is [Mount.Vitals].
func (t *statusTree) vitals() *Vitals {
	v := &Vitals{Reservation: t.m.keeper.Status()}
	var space *format.NetStatfs
	var supers uint64
	var wg sync.WaitGroup
	wg.Go(func() { v.Cluster = t.clusterStatus() })
	wg.Go(func() { v.ClusterKey = t.keyVitals() })
	wg.Go(func() { v.Check = t.checkVitals() })
	wg.Go(func() { supers, _ = t.damagedSupers.Get(sampleAge, sampleWait, t.countDamagedSupers) })
	wg.Go(func() { v.HostsOff = t.m.fencing.hostsOff() })
	wg.Go(func() { v.Mounts = t.peers() })
	wg.Go(func() {
		if n, fresh := t.statfs.Get(sampleAge, sampleWait, t.askStatfs); fresh {
			space = n
		}
	})
	wg.Wait()
	if n := space; n != nil {
		free := n.FreeMeta - min(n.FreeMeta, volume.ReservedMetaBlocks(len(v.Mounts)))
		v.Space = &Space{
			DeviceSpace{n.TotalMeta * format.LargeSize, free * format.LargeSize},
			DeviceSpace{n.TotalData * format.SmallSize, n.FreeData * format.SmallSize}, n.InodeCount,
		}
	}
	v.addSlots()
	if a := t.m.fencing.arbiter; a.WasAccepted() {
		v.Lease = new(max(a.LeaseEnd()-t.m.lease.now(), 0).Round(time.Millisecond).Seconds())
	}
	v.CommitsFailing = metricsOf(t.m.engine.Load(), (*txn.Engine).IsFailing)
	v.LongestWait = metricsOf(t.m.vol.Load(), longestWaits)
	v.LastBadChunk = metricsOf(t.m.vol.Load(), (*volume.Volume).LastBadChunk)
	v.DamagedBlocks = t.damagedBlocks()
	c := t.liveCounters()
	v.DataErrors, v.Corrupt = c["txn_data_flush_fail"], c["block_cache_corrupt"]+c["txn_corrupt_reads"]+supers
	for name, n := range c {
		if strings.HasPrefix(name, "corrupt_") {
			v.Corrupt += n
		}
	}
	return v
}

// countDamagedSupers returns 1 if a new mount would refuse the super blocks. A running mount has no
// other reason to read that of the data device.
func (t *statusTree) countDamagedSupers() uint64 {
	_, _, err := block.ReadSupers(t.m.dev.meta, t.m.dev.data)
	if corrupt := new(format.CorruptError); !errors.As(err, &corrupt) && !errors.Is(err, syscall.EINVAL) {
		return 0
	}
	t.m.runner.rare.Error("supers", "a super block is damaged, so no mount can start: find out what has written to "+
		"the device, unmount everywhere, and run scoutfs check --repair", "err", err)
	return 1
}

func (t *statusTree) damagedBlocks() []view.DamagedBlock {
	list := metricsOf(t.m.engine.Load(), (*txn.Engine).DamagedBlocks)
	if srv := t.m.runner.running(); srv != nil {
		list = append(srv.DamagedBlocks(), list...)
	}
	slices.SortStableFunc(list, func(a, b view.DamagedBlock) int { return cmp.Compare(a.Blkno, b.Blkno) })
	return slices.CompactFunc(list, func(a, b view.DamagedBlock) bool { return a.Blkno == b.Blkno })
}

func longestWaits(v *volume.Volume) map[string]float64 {
	secs := make(map[string]float64)
	data, space := v.LongestWaits()
	for what, d := range map[string]time.Duration{"data": data, "space": space} {
		if d > 0 {
			secs[what] = d.Round(time.Millisecond).Seconds()
		}
	}
	return secs
}

// addSlots adds what the quorum blocks say of the mounts, also of those that do not answer.
func (v *Vitals) addSlots() {
	for i := range v.Mounts {
		for _, s := range v.Cluster.Slots {
			if p := &v.Mounts[i]; s.Rid == p.Rid {
				p.Slot = &s.Slot
				if s.State == mountstate.SlotLeader {
					p.Role = RoleLeader
				} else if s.State != mountstate.SlotUnmounted {
					p.Role = RoleMember // the original does not record a slot that was taken late
				}
			}
		}
	}
}

func (t *statusTree) askStatfs() *format.NetStatfs {
	n, err := call(t.m, rpc.CmdStatfs, rpc.Empty{})
	if err != nil {
		return nil
	}
	return &n
}

func (t *statusTree) vitalsNode() *Node {
	return JSONNode(VitalsFile, func() any { return t.vitals() })
}
