// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"context"
	"fmt"
	"slices"

	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/format"
)

// finder looks for the newest state of a volume whose metadata device has a damaged super block.
type finder struct {
	ctx        context.Context
	dev        block.Device
	dataDev    block.Device
	state      *block.Supers
	far        *farspare.Copy // nil if the data device has none
	data       *format.Super  // what the data device has
	dataWhole  bool
	dataBlocks uint64 // size of the data device

	headers map[format.Blkno]*format.BtreeBlock // the header of each block that was read; nil after a failure
}

const writeMeta = "write the damaged super block of the metadata device again, "

// find tries the sources in the order of their certainty.
func (f *finder) find(p *SuperPlan) error {
	use := func(s *format.Super, step string) { p.meta, p.Steps = s, append(p.Steps, writeMeta+step) }
	if s := f.state.Matching(); s != nil {
		use(s, "from the spare that matches what is left of it")
		return nil
	}
	// mkfs of the original leaves the spares of an earlier volume.
	copies := slices.DeleteFunc(slices.Clone(f.state.Copies), func(c block.Spare) bool {
		return !sameVolume(&c.Super, f.data)
	})
	guesses := f.likely(f.corrections(), copies)
	if len(guesses) == 1 {
		use(guesses[0], "with the one correction that gives it the right checksum")
		return nil
	}
	var newest *format.Super
	doubt := ""
	if len(copies) > 0 {
		newest, doubt = &copies[0].Super, f.doubt(copies)
		if f.dataWhole { // the original may have raised it
			newest.FmtVers = max(newest.FmtVers, f.data.FmtVers)
		}
	}
	if newest != nil && doubt == "" {
		use(newest, "from its spare, which has the last commit of the last leader, and "+slotsText(newest))
		return nil
	}
	if s := f.remains(guesses); s != nil {
		if err := f.raiseCounters(s); err != nil {
			return err
		}
		use(s, "with its own roots, which are intact, new counters, and "+slotsText(s))
		return nil
	}
	isNearUsable := newest != nil && f.rootsExist(newest)
	var far farspare.Roots
	if f.far != nil {
		far = farspare.FindRoots(f.dev, &f.far.Super)
	}
	switch {
	case far.AreUsable() && (!isNearUsable || block.Lead(&f.far.Super, newest) > 0):
		f.useFar(p)
	case isNearUsable:
		use(newest, fmt.Sprintf("from a spare with the sequence number %d, and %s", newest.Seq, slotsText(newest)))
		p.Risk = "that spare may be older than the last commit, because " + doubt + ": all later changes would be " +
			"lost, and files may get the data of newer ones"
	case newest != nil:
		p.Left = "the super block of the metadata device is lost, and its spare is too old to be used, because " +
			doubt + ": restore the volume from its archive or a backup"
	case len(far.Found)+len(far.Reused) > 0:
		p.Left = "the super block of the metadata device is lost, and the device no longer has the blocks of the " +
			"far spare: if it is the volume's current device, restore the volume from its archive or a backup"
	}
	return nil
}

// likely reduces guesses to one that restores the slots and sizes which another super block of the
// volume has. Damage of these leaves many guesses sound.
func (f *finder) likely(guesses []*format.Super, copies []block.Spare) []*format.Super {
	same := func(a, b *format.Super) bool {
		return a.Quorum == b.Quorum && a.TotalMetaBlocks == b.TotalMetaBlocks && a.TotalDataBlocks == b.TotalDataBlocks
	}
	raw, _ := load(f.state.Primary)
	for _, g := range guesses {
		known := same(g, f.data) || slices.ContainsFunc(copies, func(c block.Spare) bool { return same(g, &c.Super) })
		if known && !same(g, &raw) {
			return []*format.Super{g}
		}
	}
	return guesses
}

// doubt says why the newest copy may lack a commit. It is empty if the copy lacks none.
func (f *finder) doubt(copies []block.Spare) string {
	c := &copies[0]
	raw, _ := load(f.state.Primary)
	elections, known := f.state.Elections(c.Super.Hdr.Fsid)
	switch {
	case !known:
		return "damaged quorum blocks do not show which program has written last"
	case elections != c.Elections:
		return "a leader that has not updated it was elected later, such as an earlier release or the original"
	case len(copies) < 2 || copies[1].Generation+1 != c.Generation:
		return "the other spare is damaged"
	case raw.Hdr.Fsid == c.Super.Hdr.Fsid && raw.Hdr.Seq == 1 && c.Super.Hdr.Seq != 1:
		return "a command of an earlier release or of the original has changed the volume since"
	}
	return ""
}

func slotsText(s *format.Super) string {
	text := "the quorum slots"
	for i := range s.Quorum.Slots {
		if slot := &s.Quorum.Slots[i]; slot.AddrPort().IsValid() {
			text += fmt.Sprintf(" %d,%s,%d", i, slot.AddrPort().Addr(), slot.AddrPort().Port())
		}
	}
	return text
}
