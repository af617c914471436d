// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"slices"

	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/cluster/server"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// stampPair returns the devices for stamps and pulses.
func (m *Mount) stampPair() *stamp.Pair {
	return stamp.NewPair(m.dev.meta, m.dev.data, m.super.Hdr.Fsid)
}

// checkPair fails if one device is a stale copy or the super block is outdated, before the mount
// has written anything.
func (m *Mount) checkPair() error {
	if newer := farspare.Newer(m.dev.meta, m.dev.data, &m.super); newer != nil {
		err := block.Outdated(m.dev.meta.Name(), &m.super, newer)
		if !m.o.AcceptStaleDevice {
			return block.Refuse(err, "%v", err)
		}
		m.o.Log.Warn("the volume goes back in time, which "+stamp.AcceptOption+" accepts: run scoutfs archive scrub",
			"seq", m.super.Seq, "spare_seq", newer.Seq)
	}
	m.stamps = m.stampPair().Read()
	warning, err := m.stamps.Check(&m.super, m.o.AcceptStaleDevice)
	if warning != "" {
		m.o.Log.Warn(warning, "meta", m.dev.meta.Name(), "data", m.dev.data.Name())
	}
	return err
}

// confirmPair fails if the server that has accepted this mount has another data device.
func (m *Mount) confirmPair(ctx context.Context) error {
	leader := m.found.Load()
	if m.stamps == nil || leader == nil {
		return nil
	}
	// The programs that write stamps are those with key support, which the quorum blocks show.
	isOlder := func(o clusterkey.Member) bool { return o.Slot == leader.Slot && !o.KnowsKeys() }
	if slices.ContainsFunc(m.keys.Blocks().Members(&m.current().Quorum), isOlder) {
		return nil
	}
	err := m.stamps.Confirm(ctx)
	if err != nil && ctx.Err() == nil {
		m.withdraw(ctx)
	}
	return err
}

// withdraw takes back the greeting of a mount that cannot start, so that it need not be fenced.
func (m *Mount) withdraw(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, unwindWait) // the server may hold a member back
	defer cancel()
	_ = m.client.Load().Farewell(ctx, m.isForgotten)
}

// pulseLoop shows on the devices that this mount lives, while it may write and does not lead.
func (m *Mount) pulseLoop() {
	m.stampPair().Pulse(m.ctx, m.rid, func() bool { return m.lease.valid() && m.runner.running() == nil })
}

func (m *Mount) newStampWriter(term format.Term) *stamp.Writer {
	permit := func() error { return m.runner.lease.Load().check() }
	return stamp.NewWriter(*m.stampPair(), stamp.Leader{Rid: m.rid, Term: term, Slot: m.Slot(), Permit: permit})
}

// finishStamps records the last changes if the leadership ends because this mount unmounts.
func (m *Mount) finishStamps(w *stamp.Writer, srv *server.Server) {
	if m.leaving.Load() && srv.Err() == nil && m.dev.stalled() < abandonAfter {
		w.Finish(srv.Metrics().Mounts == 0)
	}
}
