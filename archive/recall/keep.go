// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
)

// This file keeps the bytes that healing replaces. They are only evidence, so no healing fails or
// waits for lack of room for them.

const (
	// The kept bytes take at most a hundredth of the data device, and never its last hundredth.
	keptShare = 100
	maxKept   = 4 << 30
)

// keptPrefix starts the names of the files with kept bytes.
const keptPrefix = "scrub-"

// IsKept reports whether a file has the bytes that a healing has replaced.
func IsKept(f *inode.File) bool {
	return f.Flags()&inode.NoCopies != 0 && strings.HasPrefix(path.Base(f.Path()), keptPrefix)
}

// evidence is the kept bytes of one file, and their record.
type evidence struct {
	kept   *fileBuffer
	found  Finding
	record format.Ino // the file whose note has the finding
	hasAll bool       // it has all online data as this healing has found it
}

// keep saves the online data that p is about to replace, as far as the bounds allow. What it has
// saved is durable when it returns, and the record is unfinished.
func (p *patch) keep(ctx context.Context) error {
	d := p.file.damage
	if d.isOverBounds || d.evidence != nil && (d.evidence.hasAll || len(p.nonZero) == 0) {
		return nil
	}
	defer p.keeping.Acquire()()
	findings, room, err := p.roomToKeep()
	if err != nil {
		return err
	}
	if d.evidence == nil {
		d.evidence = p.earlierEvidence()
	}
	switch {
	case d.evidence != nil:
		err = p.addEvidence(ctx, d.evidence, room)
	case findings < MaxFindings:
		d.evidence, err = p.newEvidence(ctx, room)
	default:
		err = unix.ENOSPC
	}
	d.isOverBounds = env.Is(err, unix.ENOSPC, unix.EDQUOT)
	if !d.isOverBounds {
		return err
	}
	if d.evidence == nil {
		p.logFinding(p.newFinding(), "")
	}
	return nil
}

// roomToKeep returns how many findings there are, and how many more bytes may be kept.
func (p *patch) roomToKeep() (findings int, room int64, _ error) {
	v := p.env.Volume
	_, records, err := p.dir.List(findingsDir)
	if err != nil || len(records) >= MaxFindings {
		return len(records), 0, err
	}
	space, err := v.Space()
	if err != nil {
		return 0, 0, err
	}
	share := space.Total / keptShare
	room = min(share, maxKept)
	for _, record := range records {
		ino, _ := strconv.ParseUint(record.Name, 10, 64)
		if kept, err := v.Peek(format.Ino(ino)); err == nil { // otherwise it is removed
			room -= kept.Online
		}
	}
	return len(records), min(room, space.Total-space.Used-share), nil
}

func (p *patch) newFinding() Finding {
	f := p.file
	found := Finding{Ino: f.Ino, Path: f.Path(), Time: p.env.Now(), Offset: p.differs[0].Off, IsUnfinished: true}
	if list, _ := p.env.Volume.Extents(f.Ino, found.Offset); len(list) > 0 {
		found.DeviceOffset = list[0].DeviceOff + found.Offset - list[0].Off
	}
	return found
}

func (p *patch) logFinding(found Finding, kept string) {
	p.env.Log.Warn("a file differs from its copy and is being healed: check the data device",
		"path", found.Path, "offset", found.Offset, "device_offset", found.DeviceOffset, "kept", kept)
}

// newEvidence makes a file in the state directory, which the archiver never copies.
func (p *patch) newEvidence(ctx context.Context, room int64) (_ *evidence, err error) {
	v, f := p.env.Volume, p.file
	dir, err := p.dir.Sub(inode.LostDir)
	if err != nil {
		return nil, err
	}
	e := &evidence{found: p.newFinding()}
	name := fmt.Sprintf("%s%d-%s", keptPrefix, f.Ino, p.env.NewID())
	if e.kept, err = p.newFileBuffer(f.File, container.Whole(f.Size), dir, name); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			e.kept.drop()
		}
	}()
	if err := v.SetHidden(e.kept.ino, inode.FlagsXattr, fmt.Sprint(uint64(inode.NoCopies)), 0); err != nil {
		return nil, err
	}
	records, err := p.dir.Sub(findingsDir)
	if err != nil {
		return nil, err
	}
	if e.record, err = state.MakeFile(v, records, recordName(e.kept.ino)); err != nil {
		return nil, err
	}
	if err := state.WriteNote(v, e.record, findingNote, &e.found); err != nil {
		return nil, err
	}
	ranges := p.nonZero
	e.hasAll = f.damage.keepsAll && p.online.Bytes() <= room
	if e.hasAll {
		ranges = p.online
	}
	if ranges.Bytes() <= room {
		if err := p.save(ctx, e, ranges); err != nil {
			return nil, err
		}
	}
	if err := state.WriteNote(v, records, keptNote(f.Ino), e.kept.ino); err != nil {
		return nil, err
	}
	p.logFinding(e.found, e.kept.name)
	return e, v.Commit()
}

func recordName(kept format.Ino) string { return strconv.FormatUint(uint64(kept), 10) }

// earlierEvidence returns what an earlier healing has kept of the file, or nil. An error costs only
// a second finding.
func (p *patch) earlierEvidence() *evidence {
	v := p.env.Volume
	kept := &fileBuffer{volume: v}
	records, err := v.Lookup(p.dir.Ino(), findingsDir)
	if err != nil || state.ReadNote(v, records.Ino, keptNote(p.file.Ino), &kept.ino) != nil || kept.ino == 0 {
		return nil
	}
	attrs, err := v.Attrs(kept.ino)
	if err != nil || attrs.Version != bufferVersion { // the administrator has removed or changed it
		return nil
	}
	kept.wanted = container.Whole(attrs.Size)
	_ = v.Names(kept.ino, func(n client.Name) bool {
		kept.dir = n.Dir
		kept.name = n.Name
		return false
	})
	record, err := v.Lookup(records.Ino, recordName(kept.ino))
	e := &evidence{kept: kept, record: record.Ino}
	if err != nil || kept.name == "" || state.ReadNote(v, e.record, findingNote, &e.found) != nil {
		return nil
	}
	return e
}

// addEvidence saves further blocks of a file that has a finding already.
func (p *patch) addEvidence(ctx context.Context, e *evidence, room int64) error {
	if !e.found.IsUnfinished {
		e.found.IsUnfinished = true
		if err := state.WriteNote(p.env.Volume, e.record, findingNote, &e.found); env.IgnoreGone(err) != nil {
			return err
		}
	}
	if p.nonZero.Bytes() > room {
		return unix.ENOSPC
	}
	if err := p.save(ctx, e, p.nonZero); env.IgnoreGone(err) != nil {
		return err
	}
	return p.env.Volume.Commit()
}

var zeroBlock [container.BlockSize]byte

func isZeros(block []byte) bool { return bytes.HasPrefix(zeroBlock[:], block) }

// save copies ranges of the online data to the kept file, as far as that reaches. Blocks of zeros
// stay holes.
func (p *patch) save(ctx context.Context, e *evidence, ranges container.Map) error {
	whole := e.kept.wanted[0]
	out := inode.Padded(e.kept, whole.End)
	saveData := func(b []byte, off int64) error {
		var data container.Map
		at := off
		for block := range slices.Chunk(b, container.BlockSize) {
			if !isZeros(block) {
				data = data.Add(container.Range{Off: at, End: at + int64(len(block))}, 0)
			}
			at += int64(len(block))
		}
		for _, r := range data {
			if _, err := out.WriteAt(b[r.Off-off:r.End-off], r.Off); err != nil {
				return err
			}
		}
		return nil
	}
	for r := range ranges.Within(whole).Cut(healStep) {
		err := p.inodes.ReadAround(p.file.File, r.Off, p.buf[:r.End-r.Off], saveData)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// finish records that all blocks are replaced, and commits that with them.
func (p *patch) finish() error {
	e := p.file.damage.evidence
	if e == nil {
		return nil
	}
	e.found.IsUnfinished = false
	err := state.WriteNote(p.env.Volume, e.record, findingNote, &e.found)
	return cmp.Or(p.env.Volume.Commit(), env.IgnoreGone(err))
}
