// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"fmt"
	"io"
	"time"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/clusterkey"
)

// This file deals with a metadata device whose start was overwritten: the super block comes from
// the far spare, and the blocks around it are made anew.

// useFar plans to write the far spare. That always needs consent: nothing is left that would show
// the commits of a program which does not know the far spare.
func (f *finder) useFar(p *SuperPlan) {
	s := f.far.Super
	if f.dataWhole {
		s.FmtVers = max(s.FmtVers, f.data.FmtVers)
	}
	p.meta = &s
	p.Steps = append(p.Steps, writeMeta+"from its far spare on the data device, with "+slotsText(&s))
	later := "if it was changed after that, as by the original or a release up to 0.3, those changes would be lost"
	if stamp.NewPair(f.dev, f.dataDev, s.Hdr.Fsid).Read().Stale(&s) != nil {
		later = "the data device shows that it was changed after that, and those changes would be lost"
	}
	p.Risk = fmt.Sprintf("that spare has the volume as of %s UTC: %s, and files may get the data of newer ones",
		f.far.Time.UTC().Format(time.DateTime), later)
}

// planAround plans the blocks around the super block s whose loss the check does not see.
func (f *finder) planAround(p *SuperPlan, s *format.Super) {
	damaged := f.state.DamagedSlots(s.Hdr.Fsid)
	for _, slot := range damaged {
		if _, isUsed := quorum.SlotAddr(&s.Quorum, slot); !isUsed {
			p.slots = append(p.slots, slot)
		}
	}
	if len(p.slots) > 0 {
		p.Steps = append(p.Steps, fmt.Sprintf("replace the damaged blocks of the unused quorum slots %v", p.slots))
	}
	// Without the marks in the quorum blocks, a lost key looks like none, which admits any host.
	if len(damaged) == 0 || f.far == nil || !f.far.Keyed {
		return
	}
	key, err := clusterkey.BlocksOf(f.dev, s).Load(&s.Quorum)
	// The blocks have generation 1 and no key if this very repair was interrupted.
	p.newKey = err == nil && key.Mode() == clusterkey.Off && key.Generation() <= 1
	if p.newKey {
		p.Steps = append(p.Steps, "replace the lost cluster key by a new one")
	}
}

// applyAround comes before the write of the super block s, which lets mounts start.
func (p *SuperPlan) applyAround(meta block.Device, s *format.Super) error {
	if p.newKey {
		if _, err := clusterkey.BlocksOf(meta, s).Change(&s.Quorum, clusterkey.OpOn); err != nil {
			return err
		}
	}
	if p.erasesStamp {
		if err := stamp.Erase(meta, s.Hdr.Fsid); err != nil {
			return err
		}
	}
	for _, slot := range p.slots {
		if err := quorum.ResetSlot(meta, s, slot); err != nil {
			return err
		}
	}
	return nil
}

// UpdateFarSpare copies the super block of an unmounted volume that a command has changed. It
// leaves the far spare of devices that a mount would refuse: it may be the best state that is left.
// A failure is only a warning in log, since the command has done its work.
func UpdateFarSpare(log io.Writer, meta, data block.Device) {
	if err := updateFarSpare(meta, data); err != nil {
		fmt.Fprintln(log, text.SafeLine(fmt.Sprintf("warning: %v; the next mount tries again", err)))
	}
}

func updateFarSpare(meta, data block.Device) error {
	s, _, err := block.ReadSupers(meta, data)
	isPair := err == nil && stamp.NewPair(meta, data, s.Hdr.Fsid).Read().Stale(s) == nil
	if !isPair || farspare.Newer(meta, data, s) != nil {
		return nil
	}
	key, err := clusterkey.BlocksOf(meta, s).Load(&s.Quorum)
	isKeyed := err != nil || key.Mode() != clusterkey.Off
	if err := meta.Flush(); err != nil {
		return err
	}
	return farspare.Write(data, &farspare.Copy{Super: *s, Time: time.Now(), Finished: true, Keyed: isKeyed})
}
