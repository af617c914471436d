// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"context"
	"fmt"
	"io"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
)

// This file brings back the super blocks of an unmounted volume. It comes before all
// other repairs, which need both. See doc/guide/repair.md#repair-a-super-block.

// SuperPlan has the super blocks, and the blocks around them, that are to be written.
type SuperPlan struct {
	Steps []string // a line for each of them
	// Risk says what may be lost with the plan, and is empty if nothing can be. The user has to
	// agree to a risk.
	Risk string
	// Left says why the super block of the metadata device cannot be brought back, if that is so.
	Left string

	meta, data  *format.Super // nil if that super block stays as it is
	slots       []int         // the slots whose quorum blocks are to be emptied
	newKey      bool
	erasesStamp bool
	doubtsData  bool // even without a risk, files may have wrong contents
}

// SuperOptions say what [RepairSupers] may do.
type SuperOptions struct {
	Write  bool       // otherwise it only prints
	Risk   bool       // the user accepts SuperPlan.Risk
	Unused mkfs.Proof // the proof that no mount writes
}

// RepairSupers prints and executes the plan for a volume. pending is true if a super block stays
// damaged that it could have written.
func RepairSupers(ctx context.Context, w io.Writer, meta, data block.Device, o SuperOptions) (pending bool, err error) {
	p, err := PlanSupers(ctx, meta, data)
	if err != nil {
		return false, err
	}
	if p.Left != "" {
		fmt.Fprintln(w, "left: "+text.SafeLine(p.Left))
	}
	if len(p.Steps) == 0 {
		return false, nil
	}
	applies := o.Write && (o.Risk || p.Risk == "")
	would := "would "
	if applies {
		would = ""
	}
	for _, step := range p.Steps {
		fmt.Fprintln(w, "repair: "+would+text.SafeLine(step))
	}
	if p.Risk != "" {
		fmt.Fprintln(w, "repair: "+p.Risk)
	}
	m, d := p.Preview(meta, data)
	if p.data != nil {
		WarnOfData(ctx, w, m)
	} else if p.Risk != "" || p.doubtsData {
		fmt.Fprintln(w, "repair: "+scrubAdvice)
	}
	if applies {
		return false, p.Apply(meta, data, o.Unused)
	}
	if p.meta == nil && p.data == nil {
		return false, nil
	}
	r, err := check.Run(ctx, m, d, check.Options{})
	if err != nil {
		return true, err
	}
	fmt.Fprintf(w, "repair: then the volume would have %d inodes, and the check would find %d errors\n",
		r.Inodes, r.Counts.Errors)
	flags := "--yes"
	if p.Risk != "" {
		flags = "--yes --older-super"
	}
	fmt.Fprintf(w, "repair: nothing was changed; add %s to do this\n", flags)
	return true, nil
}

// PlanSupers reads both devices, and plans the repair of their super blocks. It leaves a block with
// a right checksum alone, unless it is outdated.
func PlanSupers(ctx context.Context, meta, data block.Device) (*SuperPlan, error) {
	p := &SuperPlan{}
	if meta.Size() < int64(format.FirstMetaBlkno)<<format.LargeShift || data.Size() < block.SuperOff+format.SmallSize {
		return p, nil
	}
	buf, onData := block.AlignedBuf(block.SupersReadSize), block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	defer block.FreeBuf(onData)
	state, err := block.ReadSpares(meta, buf)
	if err != nil {
		return nil, err
	}
	if err := block.ReadAt(data, onData, block.SuperOff); err != nil {
		return nil, err
	}
	m, metaWhole := load(state.Primary)
	d, dataWhole := load(onData)
	if d.Flags == format.SuperFlagMeta { // swapped devices, or a copy of the metadata device
		return p, nil
	}
	f := finder{
		ctx: ctx, dev: meta, dataDev: data, state: state, data: &d, dataWhole: dataWhole,
		dataBlocks: uint64(data.Size()) >> format.SmallShift, headers: map[format.Blkno]*format.BtreeBlock{},
	}
	f.far, _ = farspare.Read(data, d.Hdr.Fsid) // the other sources do not need it
	if metaWhole {
		f.findNewer(p, &m)
	} else if err := f.find(p); err != nil || p.meta == nil {
		return p, err
	}
	if p.meta != nil {
		m = *p.meta
	}
	if !m.IsMeta() || !sameVolume(&m, &d) || m.IsNewer() {
		return p, nil
	}
	f.planAround(p, &m)
	if !dataWhole {
		p.data = &format.Super{
			Hdr: m.Hdr, FmtVers: m.FmtVers, UUID: m.UUID, TotalMetaBlocks: m.TotalMetaBlocks,
			TotalDataBlocks: m.TotalDataBlocks,
		}
		p.Steps = append(p.Steps,
			"write the damaged super block of the data device again, which still names this volume")
	}
	return p, nil
}

// load decodes a super block, and reports whether it is as a program wrote it.
func load(b []byte) (s format.Super, whole bool) {
	s, _ = format.Load[format.Super](b)
	return s, s.Hdr.Magic == format.MagicSuper && s.Hdr.CRC == format.Checksum(b)
}

// sameVolume reports whether one of the two random names of a volume is equal.
func sameVolume(a, b *format.Super) bool { return a.Hdr.Fsid == b.Hdr.Fsid || a.UUID == b.UUID }

// Apply writes the super blocks. After a power cut, make and apply another plan.
func (p *SuperPlan) Apply(meta, data block.Device, unused mkfs.Proof) error {
	fixed, _ := p.Preview(meta, data)
	if err := unused.Check(fixed); err != nil {
		return fmt.Errorf("repair: %w", err)
	}
	if p.newKey || p.erasesStamp || len(p.slots) > 0 {
		s, err := block.ReadSuper(fixed)
		if err == nil {
			err = p.applyAround(meta, s)
		}
		if err != nil {
			return fmt.Errorf("repair: %w", err)
		}
	}
	if p.meta != nil {
		if err := block.WriteSuper(meta, p.meta); err != nil {
			return fmt.Errorf("repair: %w", err)
		}
	}
	if p.data != nil {
		if err := mkfs.RestoreDataSuper(meta, data, unused); err != nil {
			return fmt.Errorf("repair: %w", err)
		}
	}
	return nil
}

// Preview returns devices that read as if the plan had been applied. They are only for reading.
func (p *SuperPlan) Preview(meta, data block.Device) (m, d block.Device) {
	return withSuper(meta, p.meta), withSuper(data, p.data)
}

func withSuper(d block.Device, s *format.Super) block.Device {
	if s == nil {
		return d
	}
	b := block.SuperBytes(s)
	format.SetChecksum(b)
	return overlay{d, b}
}

// overlay answers reads of the super block from memory, since its sector may be unreadable.
type overlay struct {
	block.Device
	super []byte
}

func (o overlay) Do(ops []block.Op) error {
	if len(ops) == 1 && !ops[0].Write && ops[0].Off == block.SuperOff && len(ops[0].Buf) == format.SmallSize {
		copy(ops[0].Buf, o.super)
		ops[0].Err = nil
		return nil
	}
	return o.Device.Do(ops)
}
