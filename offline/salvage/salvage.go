// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package salvage makes an unmounted volume whole again after some of its metadata blocks were
// damaged. See doc/guide/repair.md#salvage-damaged-metadata.
//
//	survey    reads all blocks, and finds the damaged ones and those without an owner
//	adopt     takes blocks without an owner for the children of lost parents, and for lost log trees
//	audit     reads the current items, and finds the inodes whose items contradict each other
//	rebuild   decides on those inodes from their other items, the damaged leaves and the archive
//	write     writes one tree of all items, the search files and the records of free space
//
// [Prepare] does all but the last step, and writes nothing. [Plan.Apply] writes only to blocks that
// the old state does not need, and then writes the super block once. So a power cut leaves the old
// state or the new one. The new tree shares the unchanged leaves of the old one, and the new state
// has no log trees, no merge and no mounts.
//
// The memory is a few bits for each block, tables of a fixed size, and the items of the inodes that
// the damage concerns. The package takes no locks: the caller keeps the mounts of this host away.
package salvage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
)

// Options control a salvage.
type Options struct {
	// Archive reads the destinations. It must be set unless NoArchive is.
	Archive   Archive
	Addresses []string // the archive's destinations; default: those of the volume's policy
	NoArchive bool     // give up the files that only the archive could bring back

	Progress func(blocks uint64) // is told how many blocks have been read; may be nil
	Now      func() time.Time    // default: time.Now

	data    block.Device
	noFreed bool   // only tests leave out the search of the free blocks
	fill    [2]int // bytes of a new leaf and of a new parent; only tests make them smaller
}

// Plan is what a salvage would do.
type Plan struct {
	Report
	r     *rebuild
	edits []view.Item
}

// Prepare reads a volume, which must not change meanwhile, and the archive if files need it.
func Prepare(ctx context.Context, meta, data block.Device, o Options) (*Plan, error) {
	p, err := prepare(ctx, meta, data, &o)
	if err != nil {
		return nil, fmt.Errorf("salvage: %w", err)
	}
	return p, nil
}

func prepare(ctx context.Context, meta, data block.Device, o *Options) (*Plan, error) {
	o.data = data
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Progress == nil {
		o.Progress = func(uint64) {}
	}
	if o.fill[0] == 0 {
		o.fill = [2]int{fillBytes, fillBytes}
	}
	sup, _, err := block.ReadSupers(meta, data)
	if err != nil {
		return nil, err
	}
	s := newSurvey(&reader{
		ctx: ctx, dev: meta, fsid: sup.Hdr.Fsid, total: sup.TotalMetaBlocks, progress: o.Progress,
	}, sup)
	if err := s.run(); err != nil {
		return nil, err
	}
	a := newAudit(s)
	if err := a.compare(); err != nil {
		return nil, err
	}
	p := &Plan{r: newRebuild(a, o)}
	if err := p.r.run(); err != nil {
		return nil, err
	}
	p.edits = p.r.edits()
	p.Report, err = p.r.report(len(p.edits))
	if err != nil || p.IsEmpty() {
		return p, err
	}
	return p, p.uncountProjects()
}

// Apply executes the plan, and blocks until it is durable. After an error the volume is in its old
// state or in the new one, and a new plan does the rest.
func (p *Plan) Apply(unused mkfs.Proof) error {
	if err := p.apply(unused); err != nil {
		return fmt.Errorf("salvage: %w", err)
	}
	return nil
}

var errChanged = errors.New("the volume has changed since it was read: unmount it everywhere, and salvage it again")

func (p *Plan) apply(unused mkfs.Proof) error {
	meta := p.r.dev
	if err := p.checkUnchanged(unused); err != nil {
		return err
	}
	next, err := p.write()
	if err != nil {
		return err
	}
	if err := p.checkUnchanged(unused); err != nil {
		return err
	}
	return server.ChangeSuper(meta, func(s *format.Super) error {
		if s.Hdr != next.Hdr {
			return errChanged
		}
		*s = *next
		return nil
	})
}

// checkUnchanged also makes sure that no block is given up because of a fault that has passed.
func (p *Plan) checkUnchanged(unused mkfs.Proof) error {
	s := p.r.survey
	if err := unused.Check(s.dev); err != nil {
		return err
	}
	now, err := block.ReadSuper(s.dev)
	if err != nil {
		return err
	}
	if now.Hdr != s.super.Hdr {
		return errChanged
	}
	for _, d := range slices.DeleteFunc(slices.Clone(s.damages), func(d *damage) bool { return !d.isUnreadable }) {
		_, err := s.block(d.ref, d.magic)
		if err == nil {
			return fmt.Errorf("block %d of %s could not be read, and now it can: check the device and its cables, "+
				"and run the salvage again", d.ref.Blkno, s.dev.Name())
		}
		if asDamage(err) == nil {
			return err
		}
	}
	return nil
}
