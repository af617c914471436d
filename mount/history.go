// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/cluster/server"
	"scoutfs/fence/proof"
	"scoutfs/format"
)

const (
	historyBacklog = 256
	historyTries   = 5
	historyWait    = 4 * time.Second // how long a call on the status file waits for the device
)

// historyChange waits for historyLoop, so that no fence waits for the history.
type historyChange struct {
	events []proof.Event
	done   chan error
}

func (f *fencing) addHistory(events ...proof.Event) <-chan error {
	c := historyChange{events, make(chan error, 1)}
	for i := range events {
		events[i].Time = time.Now()
	}
	select {
	case f.changes <- c:
	default:
		c.done <- syscall.EAGAIN
	}
	return c.done
}

// record adds a fence that this mount has done or seen.
func (f *fencing) record(r server.Request, how string) {
	e := proof.Event{Rid: text.Hex16(r.Rid), Host: cmp.Or(r.Addr, netip.IPv4Unspecified()), Why: r.Reason, How: how}
	if r.Stalled {
		e.Why = proof.WhyStalled
	}
	f.addHistory(e)
}

// recordFenced adds a fence to the history. The process that has fenced the mount may add a more
// exact report.
func (f localFencer) recordFenced(r server.Request) {
	how := proof.HowAnnounced
	if e, _ := f.m.registry.Get(r.Rid); e.IsConfirmation() {
		how = proof.HowConfirmed
	} else if f.m.provenDead(r.Rid) {
		how = proof.HowExited
	}
	f.m.fencing.record(r, how)
}

// historyLoop also writes the changes that are left when ctx is done.
func (f *fencing) historyLoop(ctx context.Context) {
	for ctx.Err() == nil || len(f.changes) > 0 {
		select {
		case <-ctx.Done():
		case c := <-f.changes:
			c.done <- f.writeHistory(ctx, c.events)
		}
	}
}

func (f *fencing) writeHistory(ctx context.Context, events []proof.Event) (err error) {
	for i := range events {
		e := &events[i]
		e.By = f.hostOf(f.m.rid)
		if !e.Host.IsValid() && e.How != "" { // a command tells all volumes of its host
			e.Host = f.hostOf(e.Mount())
		}
	}
	for range historyTries {
		if err = f.blocks().AddHistory(events...); err == nil {
			return nil
		}
		if !syncs.Sleep(ctx, fencingPoll) {
			return err
		}
	}
	f.m.runner.rare.Warn("history", "cannot add to the history of fences: check the devices (dmesg, multipath -ll)",
		"err", err)
	return err
}

// hostOf returns the address of a mount, which is invalid if the volume does not know the mount.
func (f *fencing) hostOf(rid format.Rid) netip.Addr {
	if addr := f.m.ownSlot().addr; addr.IsValid() && rid == f.m.rid {
		return addr.Addr()
	}
	for _, r := range slices.Concat(f.m.runner.fences.List(), f.relayed()) {
		if r.Rid == rid {
			return r.Addr
		}
	}
	for _, l := range f.m.status.listMounts() {
		if l.rid == rid {
			return l.Addr.AddrPort().Addr()
		}
	}
	return netip.Addr{}
}

// readHistory returns nil if the device fails.
func (f *fencing) readHistory() []proof.Event {
	events, err := f.blocks().History()
	if err != nil {
		return nil
	}
	for i, e := range events {
		if e.IsOff() && !f.isAnnounced(e.Mount()) {
			needed, err := awaited(f.m.dev.meta, f.m.cache, []format.Rid{e.Mount()})
			events[i].Awaited = err != nil || len(needed) > 0
		}
	}
	return events
}

// hostsOff is for the vitals.
func (f *fencing) hostsOff() []proof.Event {
	events, _ := f.history.Get(sampleAge, sampleWait, f.readHistory)
	return slices.DeleteFunc(slices.Clone(events), func(e proof.Event) bool { return !e.IsOff() })
}

func (f *fencing) historyNode() *Node {
	read := func() ([]byte, error) {
		events, fresh := f.history.Get(deadAge, historyWait, f.readHistory)
		if !fresh || events == nil {
			return nil, syscall.EIO
		}
		b, err := json.Marshal(events)
		return append(b, '\n'), err
	}
	return (&Node{Name: proof.HistoryFile, Mode: 0o444, Read: read}).writable(func(b []byte) error {
		var events []proof.Event
		if json.Unmarshal(b, &events) != nil || f.m.IsSnapshot() {
			return syscall.EINVAL
		}
		select {
		case err := <-f.addHistory(events...):
			return err
		case <-time.After(historyWait):
			return syscall.ETIMEDOUT
		}
	})
}
