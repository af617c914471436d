// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// This file says what is known of damage to the online data of a file, and which copies can heal
// it. The mark of damage outlasts changes of the file. It goes when the data was compared with a
// copy, when a mount has seen all contents replaced, or when the administrator accepts the file.

// ErrUndecided is the error for a file whose damage no scrub can heal.
var ErrUndecided = fmt.Errorf("it may have wrong bytes that no copy can heal, so it gets no new copy: "+
	"write it again, remove it, or keep it with 'scoutfs archive accept': %w", unix.EIO)

// Differs reports whether the online data is marked as damaged.
func (f *File) Differs() bool { return f.Online > 0 && f.damage.Version != 0 }

// KeepsSums reports whether the file has changed since the archiver has first read it, and the
// chunks that have not changed still have their read checksums.
func (f *File) KeepsSums() bool {
	return f.sums != f.DataVersion && f.changes.Reaches(f.DataVersion) && f.changes.Base() == f.sums
}

// NeedsDecision reports whether the file has damage that may lie in a part which no copy has.
func (f *File) NeedsDecision() bool {
	isUnchanged := f.damage.Version >= f.DataVersion
	hasKnownChanges := f.KeepsSums() && f.sums <= f.damage.Version
	return f.Differs() && (f.damage.NeedsDecision || !isUnchanged && !hasKnownChanges || !f.hasCopyToHeal())
}

// hasCopyToHeal reports whether a copy may have a part of the present data.
func (f *File) hasCopyToHeal() bool {
	return slices.ContainsFunc(f.Copies, func(c container.Copy) bool {
		return c.Version == f.Version || f.KeepsSums() && c.Version >= f.sums
	})
}

// stateOfCopies is [File.State] without damage of the online data that a copy can heal.
func (f *File) stateOfCopies() State {
	if !f.Differs() || f.NeedsDecision() {
		return f.State()
	}
	healed := *f
	healed.damage = format.Damage{}
	return healed.State()
}

// DamageError says what to do about a file for which [File.Differs] holds.
func (f *File) DamageError() error {
	if f.NeedsDecision() {
		return ErrUndecided
	}
	return ErrDiffers
}

// Healing says how the online data of a file can be compared with copies.
type Healing struct {
	Copies []*container.Copy // in the order in which to try them
	// IsPartial says that the file has changed since these copies. They have only the bytes outside
	// of [Table.Lacking].
	IsPartial bool
}

// Healing prefers the copies of the present data, and otherwise takes the latest earlier ones.
func (t *Table) Healing(f *File) Healing {
	if list := t.ComparableCopies(f); len(list) > 0 || !f.KeepsSums() || f.IsAttached() {
		return Healing{Copies: list}
	}
	h := Healing{IsPartial: true}
	var versions []uint64
	for _, c := range f.Copies {
		if f.sums <= c.Version && c.Version <= f.DataVersion {
			versions = append(versions, c.Version)
		}
	}
	slices.Sort(versions)
	for _, version := range slices.Backward(slices.Compact(versions)) {
		h.Copies = append(h.Copies, t.earlierCopies(f, version)...)
	}
	return h
}

// Lacking returns the ranges of a file that an earlier copy cannot heal.
func (t *Table) Lacking(f *File, c *container.Copy) (container.Map, error) {
	gaps, err := t.gaps(f, c.Version)
	if c.Size >= f.Size {
		return gaps, err
	}
	end := c.Size &^ (container.BlockSize - 1)
	return gaps.Within(container.Range{End: end}).Add(container.Range{Off: end, End: math.MaxInt64}, 0), err
}

// MarkUnhealable fails with [ErrUndecided] if a file that is marked as damaged has a bad chunk
// which is newer than all of its copies. It records that.
func (t *Table) MarkUnhealable(f *File) error {
	h := t.Healing(f)
	if !h.IsPartial || len(h.Copies) == 0 {
		return nil
	}
	lacking, err := t.Lacking(f, h.Copies[0])
	if err != nil {
		return err
	}
	bad, err := t.volume.BadChunks(f.Ino)
	isLacking := func(c format.BadChunk) bool {
		return len(lacking.Within(container.Range{Off: int64(c.Offset), End: int64(c.Offset) + format.ChunkSize})) > 0
	}
	if !slices.ContainsFunc(bad, isLacking) {
		return err
	}
	d := f.damage
	d.NeedsDecision = true
	return cmp.Or(t.swapDamage(f, d), ErrUndecided)
}

// earlierCopies returns the copies with a checksum that a recall would have tried when the file had
// a data version. The size of that time is unknown, so no copy is left out for being too long.
func (t *Table) earlierCopies(f *File, version uint64) []*container.Copy {
	earlier := *f
	earlier.Version = version
	earlier.Size = math.MaxInt64
	return slices.DeleteFunc(t.CopiesToTry(&earlier), source.LacksSum)
}

// versionToRead lets the unchanged chunks of a file be read while an application changes others.
func (f *File) versionToRead() uint64 {
	if f.KeepsSums() {
		return 0
	}
	return f.DataVersion
}

// CheckUnchanged fails with ESTALE if the file has changed since it was examined, unless the volume
// has recorded which chunks have changed.
func (t *Table) CheckUnchanged(f *File) error {
	now, err := t.Nameless(f.Ino)
	if err != nil {
		return err
	}
	hasKnownChanges := now.KeepsSums() && now.sums == f.sums && (f.HasSums() || f.KeepsSums())
	if now.IsAttached() || now.DataVersion != f.DataVersion && !hasKnownChanges {
		return unix.ESTALE
	}
	return nil
}

// MarkDiffers records whether the online data differs from its copies. It fails with ESTALE if a
// change of the file has overtaken that finding.
func (t *Table) MarkDiffers(f *File, differs bool) error {
	if differs == f.Differs() {
		return nil
	}
	// A file that has lost its checksums meanwhile was most likely replaced. Of any other file it
	// is not known what has changed, so it gets the mark.
	if f.KeepsSums() || differs && f.HasSums() {
		if err := t.CheckUnchanged(f); err != nil {
			return err
		}
	}
	if !differs {
		return t.swapDamage(f, format.Damage{})
	}
	if err := t.confirmDamage(f); err != nil {
		return err
	}
	err := t.swapDamage(f, format.Damage{Version: f.DataVersion})
	if err == unix.ESTALE { // another task may have found the same damage
		if now, _ := t.Nameless(f.Ino); now != nil && now.Differs() && now.DataVersion == f.DataVersion {
			f.takeMark(format.DamageName, now.damageText)
			return nil
		}
	}
	return err
}

// confirmDamage deals with damage that no bad chunk shows. Without a copy, a write has replaced
// that chunk. Otherwise the damage may lie in a gap of the checksums, so they must not vouch for
// the file after its next change.
func (t *Table) confirmDamage(f *File) error {
	isBad, err := t.hasBadChunks(f)
	switch {
	case isBad || err != nil:
		return err
	case !f.hasCopyToHeal():
		return unix.ESTALE
	case !t.CanCompareAll(f):
		return nil
	}
	gaps, err := t.gaps(f, 0)
	if len(gaps) == 0 {
		return env.Ignore(err, unix.EINVAL) // a daemon of release 0.7 leaves no gaps
	}
	return t.remove(f.Ino, format.FirstSums)
}

// swapDamage fails with ESTALE if the mark is not that of f any more.
func (t *Table) swapDamage(f *File, d format.Damage) error {
	text := ""
	if d.Version != 0 {
		text = d.String()
	}
	err := t.volume.SwapHidden(f.Ino, format.DamageName, f.damageText, text)
	if err == unix.EAGAIN || err == unix.ESTALE {
		return unix.ESTALE
	}
	if err == nil {
		f.takeMark(format.DamageName, text)
	}
	return env.Wrap(err, "change the xattrs of the archive")
}

// Distrust marks a file whose online data may be lost. A scrub removes that mark if the file has a
// copy of its present data.
func (t *Table) Distrust(f *File) error {
	d := format.Damage{Version: f.DataVersion, NeedsDecision: f.NeedsDecision() || len(t.ComparableCopies(f)) == 0}
	d.IsLost = true
	if err := t.set(f.Ino, format.DamageName, d.String(), 0); err != nil {
		return err
	}
	f.takeMark(format.DamageName, d.String())
	return t.Settle(f)
}

// Accept takes the online data of a damaged file for its contents. Unless the data has its
// checksums, these go first, because a bad chunk would make the file damaged again.
func (t *Table) Accept(f *File, hasRightSums bool) error {
	if !hasRightSums {
		if err := t.remove(f.Ino, format.FirstSums); err != nil {
			return err
		}
	}
	if err := t.remove(f.Ino, format.DamageName); err != nil {
		return err
	}
	return t.Settle(f)
}
