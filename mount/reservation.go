// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/cluster/server"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/host/procfs"
)

// leastSilence is how long a mount of a reserved volume may be silent at least. That is enough for
// an upgrade, and for finding a new server.
var leastSilence = syncs.Scaled(10 * time.Second)

// openDisk opens the reservations of a real device. Tests replace it.
var openDisk = reserve.Open

// diskOf returns the reservations of a device.
func diskOf(d Device) reserve.Disk {
	if simulated, ok := d.(interface{ Reservations() reserve.Disk }); ok {
		return simulated.Reservations()
	}
	return openDisk(d.Name(), d.Name())
}

// findReservation keeps the disks open if either is reserved. A disk that does not tell counts as
// not reserved: the mount then registers nothing, and no leader relies on its key.
func (d *devices) findReservation(log *slog.Logger) {
	disks := reserve.Pair{diskOf(d.metaFile), diskOf(d.dataFile)}
	for _, disk := range disks {
		s, err := disk.State()
		if s.IsReserved() {
			d.disks = &disks
			return
		}
		if err != nil && !errors.Is(err, reserve.ErrUnsupported) {
			log.Warn("cannot tell whether the device is reserved: if it refuses writes, mount again", "err", err)
		}
	}
	disks.Close()
}

// inheritReservation continues with the key that the previous program has registered. It must not
// register: the mount may have been fenced meanwhile.
func (d *devices) inheritReservation(s *State) {
	if s.Snapshot || !reserve.Key(s.Rid).IsMount() {
		return
	}
	open := func(fd int, f Device) reserve.Disk { // the name may lead to another device by now
		return openDisk(procfs.Current.Path("fd/"+strconv.Itoa(fd)), f.Name())
	}
	d.disks = &reserve.Pair{open(s.Meta, d.metaFile), open(s.Data, d.dataFile)}
}

// joinReservation registers the mount's key, before the mount writes anything. The registration
// belongs to the host, so it would take the key from another mount of this host, or give a fenced
// one its access back.
func (m *Mount) joinReservation() error {
	if m.dev.disks == nil {
		return nil
	}
	if killed, err := lockAfterKilled(m.checkAlone, m.killedDaemon); err != nil {
		why := text.OfError(err) + ": unmount that one, or use a bind mount of it"
		if killed != 0 {
			why = stillOpen(killed)
		}
		return errors.Join(block.Refuse(syscall.EBUSY, "%s is reserved, which allows one mount on each host, and %s",
			m.dev.metaFile.Name(), why), m.registry.Remove(m.rid))
	}
	err := m.dev.disks.Join(reserve.Key(m.rid), func(k reserve.Key) bool { return m.provenDead(format.Rid(k)) })
	if err != nil {
		return block.Refuse(err, "the volume is reserved, and this host cannot register: %v "+
			"(check the paths to the devices)", err)
	}
	// A confirmation has to work when the disks cannot fence, so the mount continues.
	if err := m.evictAnnounced(); err != nil {
		m.o.Log.Warn("cannot remove the reservation keys of dead mounts: make sure that their hosts are off or "+
			"have booted since", "err", err)
	}
	return nil
}

// evictAnnounced removes the keys of the mounts whose deaths are announced. No server asks the
// disks to fence those, and a host that was declared dead may only be frozen.
func (m *Mount) evictAnnounced() error {
	dead, err := proof.BlocksOf(m.dev.meta, &m.super).Dead()
	if err != nil {
		return err
	}
	isDead := func(k reserve.Key) bool { return slices.Contains(dead, format.Rid(k)) }
	return m.dev.disks.Evict(reserve.Key(m.rid), isDead)
}

// checkAlone returns an error that matches [block.ErrBusy] if another mount of this host may be
// able to write. The claims reveal the mounts that have another registry or other device nodes.
func (m *Mount) checkAlone() error {
	rids, err := m.registry.List()
	if err != nil {
		return err
	}
	for _, rid := range rids {
		v, e := m.registry.Judge(rid, m.dev.metaFile, m.dev.dataFile)
		if rid != m.rid && v != proof.Dead && v != proof.Unknown {
			return fmt.Errorf("process %d still has mount %s: %w", e.PID, text.Hex16(rid),
				text.Explained(block.ErrBusy))
		}
	}
	if slices.ContainsFunc(m.dev.claims, func(c *block.Claim) bool { return !c.IsHeld() && !c.TakeOver() }) {
		return fmt.Errorf("another mount of this host has the devices: %w", text.Explained(block.ErrBusy))
	}
	return nil
}

// unregister removes the mount from the registry after it has ended. A mount with a key stays
// there, so that the next mount of this host can remove that key from paths that are absent then.
// The key itself stays too, because the reservation would end with the last one.
func (m *Mount) unregister() error {
	if m.dev.disks != nil {
		return nil
	}
	return m.registry.Remove(m.rid)
}

// initKeeper lets the devices of a reserved volume report to a keeper.
func (m *Mount) initKeeper() {
	if m.dev.disks == nil {
		return
	}
	m.keeper = reserve.NewKeeper(reserve.KeeperOptions{
		Disks: *m.dev.disks, Key: reserve.Key(m.rid), Now: m.o.Host.SinceBoot, Log: m.log,
		OnFenced: func() {
			if m.ctx.Err() == nil {
				go m.endAsFenced("this mount was fenced: a disk does not list its key any more; mount again")
			}
		},
	})
	m.dev.meta.keeper, m.dev.data.keeper, m.dev.data.confirmsReads = m.keeper, m.keeper, true
}

func (m *Mount) startKeeper() {
	if m.keeper != nil {
		go m.keeper.Watch(m.ctx)    // an unmount does not wait for it: it writes nothing, and may hang
		m.loops.Go(m.fencing.sweep) // the keys of the earlier mounts are gone
	}
}

// HasReservation is for the server.
func (f localFencer) HasReservation() bool { return f.m.keeper != nil }

// SilenceLimit tells the server after which time it has a mount fenced that does not respond.
func (f localFencer) SilenceLimit(rid format.Rid) time.Duration {
	if !f.m.keeper.CanFence(reserve.Key(rid)) {
		return 0
	}
	return max(f.m.live.heartbeatTimeout(), leastSilence)
}

// IsSilentLeader tells the server that the election has already waited for this mount.
func (f localFencer) IsSilentLeader(rid format.Rid) bool {
	former, agent := f.m.former.Load(), f.m.agent.Load()
	if former == nil || former.Rid != rid || agent == nil {
		return false
	}
	peer := agent.Status().Peers[former.Slot]
	return peer.SeenTerm != 0 && peer.SeenAgo >= f.SilenceLimit(rid)
}

// fenceByDisks reports whether the disks have fenced the mount. If they fail or hang, it also
// calls the fence daemon. It tries until ctx ends, unless the disks cannot fence this mount.
func (f localFencer) fenceByDisks(ctx context.Context, r server.Request, log *slog.Logger) bool {
	key := reserve.Key(r.Rid)
	if f.m.keeper == nil || !key.IsMount() || !f.m.fencing.awaitBacking(ctx) {
		return false
	}
	late := time.AfterFunc(fenceTimeout, f.m.o.OnFence)
	defer late.Stop()
	for first := true; ; first = false {
		if !f.m.fencing.awaitBacking(ctx) {
			return false
		}
		f.m.runner.fences.Seen(r.Rid) // a response of the mount comes too late once a disk has dropped its key
		var err error
		if check := f.m.runner.leaderCheck(); check != nil {
			err = check() // a leader that was replaced must not fence its successor
		}
		if err == nil {
			err = f.m.keeper.Fence(ctx, key)
		}
		if err == nil {
			log.Info("the disks refuse the writes of the mount")
			return true
		}
		if first && ctx.Err() == nil {
			log.Warn("cannot fence the mount by its reservation key: check the devices (dmesg, multipath -ll)",
				"err", err)
		}
		if s := f.m.keeper.Status(); s != nil && !s.Enforced {
			return false
		}
		if !syncs.Sleep(ctx, time.Second) {
			return false
		}
	}
}
