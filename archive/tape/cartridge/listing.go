// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cartridge

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"scoutfs/archive/tape/scsi"
)

// Each TOC repeats the objects of the TOCs before it, so a rebuild usually reads only the last one.

// maxRepeated is the size up to which a TOC is repeated. That is about 20,000 objects, and takes a
// drive far less time than the flush that follows.
const maxRepeated = 4 << 20

// Earlier has the objects of all TOCs between the TOC in file After and the present batch.
type Earlier struct {
	After   int      `json:"after"`
	Objects []Object `json:"objects"`
}

// All returns the objects of the batch, after those that the TOC repeats.
func (toc *TOC) All() []Object {
	if toc.Earlier == nil {
		return toc.Objects
	}
	return slices.Concat(toc.Earlier.Objects, toc.Objects)
}

// base returns the file of the last acknowledged TOC that this one does not repeat, or 0.
func (toc *TOC) base() int {
	if toc.Earlier == nil {
		return toc.Previous
	}
	return toc.Earlier.After
}

// first returns the first file of the batch. Any files between it and the previous TOC are from
// writes that were not acknowledged.
func (toc *TOC) first() int {
	for _, o := range toc.Objects {
		if !o.IsDeleted {
			return o.File
		}
	}
	return toc.File
}

// repeated returns what the next TOC repeats. A TOC that follows unacknowledged files is not
// repeated, so that a [Listing] comes past these files, which may include a TOC.
func (toc *TOC) repeated() *Earlier {
	if toc.size > maxRepeated || toc.first() != toc.Previous+1 {
		return nil
	}
	return &Earlier{After: toc.base(), Objects: toc.All()}
}

// Listing finds the TOCs that together name all objects of a cartridge, from the last one on. It
// can go on in another drive.
type Listing struct {
	// Damage is why the TOCs may lack acknowledged objects.
	Damage error

	hasBegun bool
	file     int // the next file to look at
	// after is the last TOC that was found, while the files between its batch and its previous TOC
	// are looked at.
	after    *TOC
	expected int // a file that must have a TOC
}

// Next looks at one file, and returns it if it is a TOC. It returns io.EOF after the last one. With
// passesFaults an unreadable file is noted in Damage, and is no error.
func (l *Listing) Next(ctx context.Context, t *Tape, passesFaults bool) (toc *TOC, err error) {
	if l.after != nil && l.file <= l.after.Previous {
		l.file = min(l.file, l.after.base())
		l.expected = l.file
		l.after = nil
	}
	switch {
	case !l.hasBegun:
		l.file, err = t.countFiles(ctx)
	case l.file <= 0:
		return nil, io.EOF
	default:
		toc, err = t.readTOC(ctx, l.file)
		if err == nil && toc == nil && l.file == l.expected {
			err = ErrDamaged
		}
	}
	if err != nil && (!IsFault(err) || IsUnreadable(err) && !passesFaults) {
		return nil, err
	}
	l.hasBegun = true
	l.file--
	if toc != nil {
		l.file = min(l.file, toc.first()-1)
	}
	if l.after == nil {
		l.Damage = cmp.Or(l.Damage, err)
		l.after = toc
	}
	return toc, nil
}

// countFiles returns the number of filemarks. After a fault it returns those before the fault.
func (t *Tape) countFiles(ctx context.Context) (n int, err error) {
	if err := t.seek(1); err != nil {
		return 0, err
	}
	if err = t.drive.SkipToEnd(); err == nil {
		n, err = t.drive.File()
	}
	if n > 1 || err != nil && !IsFault(err) {
		return n, err
	}
	// The drive does not count files, or has not found the end.
	for n, err = 0, t.seek(1); err == nil; n++ {
		err = cmp.Or(t.drive.Skip(1), ctx.Err())
	}
	if errors.Is(err, scsi.ErrEndOfData) {
		return n, nil
	}
	return n, err
}

// readTOC returns nil if a file is no TOC.
func (t *Tape) readTOC(ctx context.Context, file int) (*TOC, error) {
	at, err := t.drive.File()
	if err == nil && at >= file { // spacing back saves the rewind
		t.file = -1
		t.end = nil
		if err = t.drive.Skip(file - at - 1); err == nil {
			t.file = file - 1
		}
	}
	if err == nil {
		err = t.seek(file)
	}
	if err != nil {
		return nil, err
	}
	c, err := t.examine(ctx, file, true)
	return c.toc, err
}
