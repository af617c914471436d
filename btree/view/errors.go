// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"errors"
	"fmt"
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
)

// ErrStale says that the volume has reused a block of a view. A newer view can be read.
var ErrStale = errors.New("the volume has reused a block of the state that was being read")

// maxTries limits how often one piece of work starts again from a newer super block.
const maxTries = 100

var errTooFast = fmt.Errorf("the volume reused blocks %d times before they could be read: "+
	"free space on its metadata device, or try again when it is less busy", maxTries)

// Damage is the error for metadata that the volume still needs, and that cannot be read. It matches
// syscall.EIO.
type Damage struct {
	Device string
	Blkno  format.Blkno // 0 if the block is whole, and an item is wrong
	Keys   Span         // the keys whose current values are unknown
	Err    error
}

// Error names the block and the command that deals with it.
func (d *Damage) Error() string {
	what := "an item"
	if d.Blkno != 0 {
		what = fmt.Sprintf("block %d", d.Blkno)
	}
	return fmt.Sprintf("%s of %s is damaged (%v): unmount the volume and run 'scoutfs check --salvage'",
		what, d.Device, d.Err)
}

// Is makes errors.Is(err, syscall.EIO) true.
func (d *Damage) Is(target error) bool { return target == syscall.EIO }

// Inodes returns the range of inodes that may have lost items. It is empty if last is below first.
func (d *Damage) Inodes() (first, last format.Ino) {
	lo, hi := &d.Keys.Lo, &d.Keys.Hi
	if lo.Zone > format.ZoneFS || hi.Zone < format.ZoneFS {
		return 1, 0
	}
	first, last = 0, lastIno
	if lo.Zone == format.ZoneFS {
		first = format.Ino(lo.First)
	}
	if hi.Zone == format.ZoneFS {
		last = format.Ino(hi.First)
	}
	return first, last
}

// badBlock is a block that is not what its reference says. It was either reused or is damaged.
type badBlock struct {
	child
	err error
}

func (b *badBlock) stale() error { return fmt.Errorf("%w: block %d", ErrStale, b.ref.Blkno) }

func (b *badBlock) damage(meta block.Device, keys Span) *Damage {
	return &Damage{Device: meta.Name(), Blkno: b.ref.Blkno, Keys: keys, Err: b.err}
}

// judge tells damage from reuse. A freed block never comes back with the same reference. So if a
// super block that was read after the failure still leads to the block, it was in use all the time.
func (v *View) judge(bad *badBlock, at *format.Key) error {
	now, err := v.Newest()
	if err != nil {
		return err
	}
	for _, r := range now.trees {
		t := now.newTree(r.BtreeRoot, 1)
		again := t.load(at)
		t.close()
		if again != nil && again.ref == bad.ref {
			return again.damage(v.meta, bad.Span)
		}
	}
	return bad.stale()
}
