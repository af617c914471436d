// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cartridge

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"

	"scoutfs/archive/tape/scsi"
)

// This file has all that writes to a cartridge. Its rules are:
//
//  1. Append writes only at the end of the data, so it erases nothing, not even what a crash has
//     left. FindEnd gets there by reading the last TOC that the catalogue knows, and all after it.
//  2. The position is confirmed before each file, and after the flush.
//  3. No command is repeated. After any error the end must be found again.
//  4. Only Relabel erases. It first reads the label again, and refuses any but the one that its
//     caller has seen.

// Known is what the catalogue says of a cartridge.
type Known struct {
	Label
	Last      int  `json:"last"`    // the file of the last TOC, or 0
	IsWriting bool `json:"writing"` // a batch after it was begun, and not acknowledged
}

// end is the place at which the next record is written.
type end struct {
	last      int // the file of the last TOC, or 0
	file      int
	block     int64 // -1 if the drive does not count blocks
	isTorn    bool  // the file has records already
	isNearEnd bool
	earlier   *Earlier // what the next TOC repeats
}

// IsAtEnd reports whether the tape is known to be at the end of its data.
func (t *Tape) IsAtEnd() bool { return t.end != nil }

var errMoved = errors.New("the tape is not where it should be: check that no other program uses the drive")

// FindEnd goes to the end of the data, if the cartridge is what the catalogue says.
func (t *Tape) FindEnd(ctx context.Context, k Known) error {
	if t.Label != k.Label || k.ID == "" {
		return ErrForeign
	}
	// The tape has not moved since the end was last found or written.
	if t.end != nil && t.end.last == k.Last {
		return nil
	}
	var earlier *Earlier
	for file := max(k.Last, 1); ; file++ {
		if err := t.seek(file); err != nil {
			return err
		}
		switch c, err := t.examine(ctx, file, false); {
		case err == scsi.ErrNoEndMark && file > k.Last:
			return ErrOpenEnd
		case err == scsi.ErrEndOfData && file > k.Last:
			block, err := t.drive.Position()
			if err != nil || block >= 0 && block <= int64(file) { // each earlier file has a filemark
				return cmp.Or(err, errMoved)
			}
			t.end = &end{last: k.Last, file: file, block: block, isTorn: c.records > 0, earlier: earlier}
			return nil
		case err != nil:
			return err
		case file == k.Last && c.toc == nil:
			return ErrMismatch
		case file == k.Last:
			earlier = c.toc.repeated()
		case file > k.Last && c.toc != nil && (!k.IsWriting || c.toc.Previous != k.Last):
			// The only TOC that the catalogue may lack is that of a batch which it knows was begun.
			return ErrAhead
		}
	}
}

// confirm fails unless the tape is at e. A drive without positions must find no data there.
func (t *Tape) confirm(e *end) error {
	block, err := t.drive.Position()
	if err != nil || block != e.block {
		return cmp.Or(err, errMoved)
	}
	if block < 0 && !errors.Is(t.drive.Read(t.buf), scsi.ErrEndOfData) {
		return errMoved
	}
	return nil
}

// advance notes the result of a write.
func (e *end) advance(isNearEnd bool, err error) error {
	e.isNearEnd = e.isNearEnd || isNearEnd
	if e.block >= 0 {
		e.block++
	}
	return err
}

// writeFile writes records and a filemark. next fills t.buf, or reports that the file is complete.
func (t *Tape) writeFile(e *end, next func() bool) error {
	if err := t.confirm(e); err != nil {
		return err
	}
	for next() {
		if err := e.advance(t.drive.Write(t.buf)); err != nil {
			return err
		}
	}
	e.file++
	return e.advance(t.drive.WriteFilemark())
}

// finish writes a last file, and returns when all is on the tape.
func (t *Tape) finish(e *end, b *bytes.Buffer) error {
	err := t.writeFile(e, func() bool {
		clear(t.buf)
		return copy(t.buf, b.Next(RecordSize)) > 0
	})
	if err == nil {
		err = t.drive.Flush()
	}
	if err != nil {
		return err
	}
	return t.confirm(e)
}

// Append writes objects and their TOC after [Tape.FindEnd], and flushes. The TOC lacks the objects
// that could not be read or did not fit.
func (t *Tape) Append(ctx context.Context, all iter.Seq[*Input], peers []string) (*TOC, error) {
	// Only a success sets t.end again, which enforces rule 3.
	e := t.end
	t.end = nil
	if e == nil {
		return nil, errMoved
	}
	// An interrupted write has left records without a filemark. Closing that file keeps them out of
	// the next object.
	if e.isTorn {
		if err := t.writeFile(e, func() bool { return false }); err != nil {
			return nil, err
		}
	}
	toc := &TOC{Previous: e.last, Peers: peers, Earlier: e.earlier}
	for in := range all {
		// A deletion has no tape file, and appears only in the TOC.
		if !in.IsDeleted {
			in.File = e.file
			// When the drive warns of the end, the object is cut off to leave room for the TOC.
			err := t.writeFile(e, func() bool { return !e.isNearEnd && ctx.Err() == nil && in.fill(t.buf) })
			in.close()
			if err != nil {
				return nil, err
			}
		}
		if in.IsWhole() {
			toc.Objects = append(toc.Objects, in.Object)
		}
		if e.isNearEnd || ctx.Err() != nil {
			break
		}
	}
	toc.File = e.file
	// The number of files is limited too, since one SPACE command must be able to reach each file.
	toc.IsFull = e.isNearEnd || e.file > scsi.MaxSkip/2
	b, err := t.Label.encode(toc)
	if err == nil {
		err = t.finish(e, b)
	}
	if err != nil {
		return nil, err
	}
	t.end = &end{last: toc.File, file: e.file, block: e.block, earlier: toc.repeated()}
	// The warning may have come while the TOC itself was written.
	toc.IsFull = toc.IsFull || e.isNearEnd
	return toc, nil
}

// IsPartitioned reports whether the cartridge has further partitions, which may have data.
func (t *Tape) IsPartitioned() (bool, error) { return t.drive.IsPartitioned() }

// Relabel erases the cartridge, and gives it a label. On request it also removes its partitions.
func (t *Tape) Relabel(label Label, removesPartitions bool) error {
	seen := *t
	if err := t.readLabel(); err != nil {
		return err
	}
	if t.Label != seen.Label || t.IsBlank != seen.IsBlank || t.IsOurs != seen.IsOurs {
		return ErrForeign
	}
	text, _ := json.Marshal(labelRecord{version, label}) // it has only strings and a number
	err := t.seek(0)
	if err == nil && removesPartitions {
		err = t.removePartitions()
	}
	e := new(end)
	if err == nil {
		e.block, err = t.drive.Position()
	}
	if err == nil {
		err = e.advance(t.drive.Write(label.standard()))
	}
	if err == nil {
		t.Label = Label{} // the old one is gone, even if the drive refuses the rest
		err = t.finish(e, bytes.NewBuffer(append(text, '\n')))
	}
	if err == nil {
		err = t.readLabel()
	}
	if err == nil && t.Label != label {
		return ErrDamaged
	}
	return err
}

// removePartitions formats only if it must, since that may take a drive of LTO-9 hours.
func (t *Tape) removePartitions() error {
	if has, err := t.IsPartitioned(); err != nil || !has {
		return err
	}
	if err := t.drive.Format(); err != nil {
		return fmt.Errorf("remove its partitions: %w", err)
	}
	if has, err := t.IsPartitioned(); err != nil || has {
		return cmp.Or(err, errors.New("the drive has not removed its partitions: use another cartridge"))
	}
	return t.drive.Rewind()
}
