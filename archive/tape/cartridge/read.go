// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cartridge

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/tape/scsi"
)

// Tape is a cartridge in a drive. After an error of the drive, the cartridge may be another one, so
// the caller must mount it again.
type Tape struct {
	Label   Label // zero unless the cartridge has a label of ScoutFS
	IsBlank bool  // it has nothing, or only a part of a label of ScoutFS
	IsOurs  bool  // its first record names ScoutFS, even if the rest of the label is unknown

	drive scsi.Drive
	buf   []byte
	file  int  // the file at whose start the tape is; -1 if that is not known
	end   *end // nil unless the tape is at the end of its data
}

// Mount reads the label of the cartridge in a drive.
func Mount(d scsi.Drive) (*Tape, error) {
	t := &Tape{drive: d, buf: make([]byte, RecordSize)}
	return t, t.readLabel()
}

func (t *Tape) readLabel() error {
	*t = Tape{drive: t.drive, buf: t.buf, file: -1}
	if err := t.drive.Rewind(); err != nil {
		return err
	}
	standard := make([]byte, 80)
	err := t.drive.Read(standard)
	t.IsBlank = errors.Is(err, scsi.ErrEndOfData)
	if err == nil {
		t.IsOurs = bytes.HasPrefix(standard[24:], []byte(software))
		err = t.drive.Read(t.buf)
		t.IsBlank = t.IsOurs && errors.Is(err, scsi.ErrEndOfData)
	}
	if errors.Is(err, scsi.ErrEndOfData) || err == scsi.ErrFilemark || err == scsi.ErrLength {
		return nil
	} else if err != nil {
		return fmt.Errorf("read the label: %w", err)
	}
	var r labelRecord
	text, _, _ := bytes.Cut(t.buf, []byte{0})
	if json.Unmarshal(text, &r) != nil || r.Format != version || !bytes.Equal(standard, r.standard()) {
		return nil
	}
	if err := t.drive.Skip(1); errors.Is(err, scsi.ErrEndOfData) {
		t.IsBlank = true
		return nil
	} else if err != nil {
		return fmt.Errorf("read the label: %w", err)
	}
	t.Label = r.Label
	t.file = 1
	return nil
}

// seek goes to the start of a file. It leaves t.file unknown, since the caller moves on.
func (t *Tape) seek(file int) error {
	from := t.file
	t.file = -1
	t.end = nil
	if from < 0 || from > file {
		if err := t.drive.Rewind(); err != nil {
			return err
		}
		from = 0
	}
	if from == file {
		return nil
	}
	return t.drive.Skip(file - from)
}

// readFile passes the records up to the next filemark to fn, and returns their checksum.
func (t *Tape) readFile(ctx context.Context, file int, fn func(record []byte) error) (uint64, error) {
	for h := xxhash.New(); ctx.Err() == nil; h.Write(t.buf) {
		err := t.drive.Read(t.buf)
		if err == scsi.ErrFilemark {
			t.file = file + 1
			return h.Sum64(), nil
		}
		if err == nil {
			err = Local(fn(t.buf))
		}
		if err != nil {
			return 0, err
		}
	}
	return 0, ctx.Err()
}

// Read copies an object to w. The bytes are right only if it succeeds.
func (t *Tape) Read(ctx context.Context, o Object, w io.Writer) error {
	if err := t.seek(o.File); err != nil {
		return err
	}
	left := o.Size
	sum, err := t.readFile(ctx, o.File, func(b []byte) error {
		n, err := w.Write(b[:min(left, RecordSize)])
		left -= int64(n)
		return err
	})
	if err == nil && sum != o.Sum {
		return ErrDamaged
	}
	return err
}

// content is what a tape file has.
type content struct {
	records int
	sum     uint64
	toc     *TOC // nil for an object
}

// examine reads the file at whose start the tape is. With onlyTOC it stops after the first record
// of any other file.
func (t *Tape) examine(ctx context.Context, file int, onlyTOC bool) (c content, err error) {
	var kept []byte
	name := []byte(t.Label.tocName(file) + "\x00")
	c.sum, err = t.readFile(ctx, file, func(b []byte) error {
		isTOC := kept != nil || c.records == 0 && bytes.HasPrefix(b, name)
		if isTOC && len(kept) < maxTOC {
			kept = append(kept, b...)
		}
		c.records++
		if onlyTOC && !isTOC {
			return fs.SkipAll
		}
		return nil
	})
	if errors.Is(err, fs.SkipAll) {
		return c, nil
	}
	if err == nil && kept != nil {
		c.toc, err = decode(kept)
	}
	return c, err
}

// Batch is a TOC with what a scan has found in the files before it.
type Batch struct {
	*TOC
	sums map[int]uint64
}

// IsIntact reports whether an object of the TOC was read, and had its checksum.
func (b Batch) IsIntact(o Object) bool {
	sum, ok := b.sums[o.File]
	return o.IsDeleted || ok && sum == o.Sum
}

// AreIntact is [Batch.IsIntact] for all objects of a list.
func (b Batch) AreIntact(list []Object) bool {
	return !slices.ContainsFunc(list, func(o Object) bool { return !b.IsIntact(o) })
}

// NextBatch reads all files after a TOC, or after the label if that is 0, up to the next
// readable TOC. It returns io.EOF if all other files are readable, and none is a TOC. Without
// passesFaults it stops at the first unreadable file.
func (t *Tape) NextBatch(ctx context.Context, after int, passesFaults bool) (Batch, error) {
	sums, atEnd := make(map[int]uint64), io.EOF
	for file := after + 1; ; file++ {
		if err := t.seek(file); errors.Is(err, scsi.ErrEndOfData) && atEnd != io.EOF {
			return Batch{}, atEnd // the drive could not even read where the data ends
		} else if err != nil {
			return Batch{}, err
		}
		switch c, err := t.examine(ctx, file, false); {
		case errors.Is(err, scsi.ErrEndOfData):
			return Batch{}, atEnd
		case IsFault(err) && passesFaults:
			atEnd = err
		case err != nil:
			return Batch{}, err
		case c.toc != nil:
			return Batch{c.toc, sums}, nil
		default:
			sums[file] = c.sum
		}
	}
}
