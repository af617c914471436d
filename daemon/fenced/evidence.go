// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"net/netip"
	"slices"
	"strconv"
	"sync"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/daemon/health"
	"scoutfs/format"
	"scoutfs/mount"
)

// heardSecs is the age up to which a datagram shows that a member lives. Members send one a second.
const heardSecs = 2

// volumes has what each mount of this host knows of its volume.
type volumes []*mount.Vitals

// askMounts leaves out snapshots, and the daemons that do not answer in time.
func askMounts(runDir string) volumes {
	records := rundir.Dir(runDir).Records()
	list := make(volumes, len(records))
	var wg sync.WaitGroup
	for i, r := range records {
		if r.Lives() {
			wg.Go(func() { list[i] = health.AskDaemon(runDir, r).Vitals })
		}
	}
	wg.Wait()
	return slices.DeleteFunc(list, func(v *mount.Vitals) bool { return v == nil || v.Cluster.Snapshot })
}

func parseRid(id string) format.Rid {
	rid, _ := strconv.ParseUint(id, 16, 64) // a daemon has printed it
	return format.Rid(rid)
}

// lostMount is what an agent knows of a mount before it switches.
type lostMount struct {
	rid       string
	host      hostEntry
	witnesses []string // the mounts of this host that have listed it, and so have its volume
	sameBoot  []string // the mounts that are known to have run beside it
}

// lost describes a mount. isStuck says that its host still has its daemon.
func (vs volumes) lost(rid string, host hostEntry, isStuck bool) lostMount {
	l := lostMount{rid: rid, host: host}
	for _, v := range vs {
		if l.belongsTo(v) {
			l.witnesses = append(l.witnesses, v.Cluster.Rid)
		}
	}
	if isStuck || vs.answering([]string{rid}) != "" {
		l.sameBoot = vs.mountsOf(host)
	}
	return l
}

func (l lostMount) belongsTo(v *mount.Vitals) bool {
	return slices.Contains(l.witnesses, v.Cluster.Rid) ||
		slices.ContainsFunc(v.Mounts, func(p mount.Peer) bool { return p.Rid == l.rid }) ||
		slices.ContainsFunc(v.Cluster.Fencing, func(f mountstate.Fence) bool { return f.Rid == l.rid })
}

// survivor returns another mount of the lost mount's volume that works on its host while the lost
// one is silent, or "". That is no proof of death, but the host has then probably booted, and
// announces the death by itself.
func (vs volumes) survivor(l lostMount) string {
	if vs.answering([]string{l.rid}) != "" {
		return ""
	}
	var others []string
	for _, v := range vs {
		if l.belongsTo(v) {
			others = append(others, volumes{v}.mountsOf(l.host)...)
		}
	}
	return vs.answering(slices.DeleteFunc(others, func(rid string) bool { return slices.Contains(l.sameBoot, rid) }))
}

// isBack reports whether a server has heard from a lost mount again, and keeps its request only
// because an agent may have begun.
func (vs volumes) isBack(rid string) bool {
	return slices.ContainsFunc(vs, func(v *mount.Vitals) bool {
		return slices.ContainsFunc(v.Cluster.Fencing, func(f mountstate.Fence) bool {
			return f.Rid == rid && f.Answers
		})
	})
}

// mountsOf returns the rids of a host's mounts, without the mount that reports them.
func (vs volumes) mountsOf(host hostEntry) (rids []string) {
	for _, v := range vs {
		for _, p := range v.Mounts {
			if host.has(p.Address) && !p.Self {
				rids = append(rids, p.Rid)
			}
		}
		for _, s := range v.Cluster.Slots {
			if host.has(s.Address) && s.Rid != "" && s.Rid != v.Cluster.Rid && s.State != mountstate.SlotUnmounted {
				rids = append(rids, s.Rid)
			}
		}
	}
	return rids
}

// answering returns one of some mounts that answers or sends datagrams, or "".
func (vs volumes) answering(rids []string) string {
	for _, v := range vs {
		for _, p := range v.Mounts {
			if p.Answers && slices.Contains(rids, p.Rid) {
				return p.Rid
			}
		}
		for _, s := range v.Cluster.Slots {
			isHeard := s.State == mountstate.SlotFollower || s.State == mountstate.SlotLeader
			if isHeard && s.Seen != nil && *s.Seen < heardSecs && slices.Contains(rids, s.Rid) {
				return s.Rid
			}
		}
	}
	return ""
}

// addresses returns the addresses by which the requests of volumes with several hosts can name
// them.
func (vs volumes) addresses() (all []netip.Addr) {
	for _, v := range vs {
		var list []netip.Addr
		for _, s := range v.Cluster.Slots {
			if a, err := netip.ParseAddrPort(s.Address); err == nil {
				list = append(list, a.Addr().Unmap())
			}
		}
		for _, p := range v.Mounts {
			if a, err := parseAddr(p.Address); err == nil && !a.IsUnspecified() {
				list = append(list, a)
			}
		}
		if slices.ContainsFunc(list, func(a netip.Addr) bool { return a != list[0] }) {
			all = append(all, list...)
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}
