// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stamp

import (
	"context"
	"math/rand/v2"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/format"
)

// pulse is the sign of life of a mount that does not lead. Mounts share the blocks for pulses.
type pulse struct {
	Rid    format.Rid
	Number uint64 // grows with each pulse of the mount
}

func pulseHeader(fsid uint64, b format.Blkno) format.BlockHeader {
	return format.BlockHeader{Magic: pulseMagic, Fsid: fsid, Seq: 1, Blkno: b}
}

// Pulse writes the pulses of a mount until ctx ends, whenever wanted returns true. The metadata
// device has room for one pulse only, so it gets them only while no leader stamps it.
func (p *Pair) Pulse(ctx context.Context, rid format.Rid, wanted func() bool) {
	tick := time.NewTicker(Interval)
	defer tick.Stop()
	var seen Stamp
	place := dataPulses + format.Blkno(rid%pulseCount)
	for own := (pulse{Rid: rid}); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !wanted() {
			continue
		}
		own.Number++
		// The next pulse makes up for one that fails, and the users of the devices report errors.
		s, _ := p.readMeta()
		if s == seen && wanted() {
			_ = write(p.Meta, pulseHeader(p.Fsid, metaPulse), &own)
		}
		seen = s
		// Another mount in the same block could overwrite each pulse before a listener reads it.
		var last pulse
		if read(p.Data, pulseHeader(p.Fsid, place), &last) == nil && last.Rid != rid && own.Number > 1 {
			place = dataPulses + (place-dataPulses+1+rand.N[format.Blkno](pulseCount-1))%pulseCount
		}
		if wanted() {
			_ = write(p.Data, pulseHeader(p.Fsid, place), &own)
		}
	}
}

// Listen watches a data device for some seconds, and returns the mounts that write stamps or pulses
// meanwhile. It returns early once it has heard all of the wanted mounts. It listens longer among
// many mounts, since these keep overwriting each other's pulses.
func Listen(ctx context.Context, data block.Device, fsid uint64, wanted []format.Rid) (map[format.Rid]bool, error) {
	heard := make(map[format.Rid]bool)
	var before head
	for start := time.Now(); ; {
		h, err := readHead(data)
		if err != nil {
			return nil, err
		}
		if before != nil {
			for _, rid := range h.writersSince(before, fsid) {
				heard[rid] = true
			}
		}
		all := true
		for _, rid := range wanted {
			all = all && heard[rid]
		}
		before = h
		if all || time.Since(start) >= stampWait*time.Duration(1+len(heard)/(pulseCount/2)) {
			return heard, nil
		}
		if err := pause(ctx); err != nil {
			return nil, err
		}
	}
}

func pause(ctx context.Context) error {
	if !syncs.Sleep(ctx, watchPoll) {
		return ctx.Err()
	}
	return nil
}

// Hears is [Listen] for one mount.
func (p *Pair) Hears(ctx context.Context, rid format.Rid) (bool, error) {
	heard, err := Listen(ctx, p.Data, p.Fsid, []format.Rid{rid})
	return heard[rid], err
}
