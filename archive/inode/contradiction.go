// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/source"
)

// An import in place takes a list at its word. The part of a file that the earlier archive software
// has left online is the only evidence against a wrong list. It counts until the first full read
// gives the origin a checksum, by which a scrub would heal that part away.

// ErrContradicts says that an origin does not have the bytes that are online in its file.
var ErrContradicts error = &destination.FetchError{Lost: true, Err: fmt.Errorf(
	"its online part differs from the source: correct its line in the list, and import again: %w", unix.EIO)}

// OnlineMatcher compares the contents that an origin gives with the online part of its file. It
// gets them as package container describes, and fails with [ErrContradicts].
type OnlineMatcher struct {
	table *Table
	file  *File
	rest  container.Map // the online ranges that are not compared yet
	buf   []byte
}

// NewOnlineMatcher returns a matcher, which accepts anything unless c is an origin that was never
// read in full.
func (t *Table) NewOnlineMatcher(f *File, c *container.Copy) (_ *OnlineMatcher, err error) {
	m := &OnlineMatcher{table: t, file: f}
	if f.Online > 0 && source.LacksSum(c) && !f.Differs() {
		m.rest, err = t.OnlineRanges(f)
		m.buf = make([]byte, min(m.rest.Bytes(), readSize))
	}
	return m, err
}

// IsDone reports whether all online data was compared.
func (m *OnlineMatcher) IsDone() bool { return len(m.rest) == 0 }

// WriteAt implements [io.WriterAt].
func (m *OnlineMatcher) WriteAt(b []byte, off int64) (int, error) {
	if err := m.matchHole(off); err != nil {
		return 0, err
	}
	return len(b), m.matchUpTo(off+int64(len(b)), func(online []byte, at int64) bool {
		return bytes.HasPrefix(b[at-off:], online)
	})
}

// Finish compares the hole at the end of the origin.
func (m *OnlineMatcher) Finish() error { return m.matchHole(m.file.Size) }

func (m *OnlineMatcher) matchHole(end int64) error {
	return m.matchUpTo(end, func(online []byte, _ int64) bool { return len(bytes.TrimLeft(online, "\x00")) == 0 })
}

func (m *OnlineMatcher) matchUpTo(end int64, isEqual func(online []byte, at int64) bool) error {
	if m.IsDone() || end <= m.rest[0].Off {
		return nil
	}
	var now container.Map
	now, m.rest = m.rest.Split(container.Whole(end))
	for r := range now.Cut(readSize) {
		err := m.table.ReadAround(m.file, r.Off, m.buf[:r.End-r.Off], func(online []byte, at int64) error {
			if !isEqual(online, at) {
				return ErrContradicts
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Fetch is [destination.Fetcher.Read] for a copy or an origin of a file that may be partly online.
func (t *Table) Fetch(ctx context.Context, from *destination.Fetcher, w io.WriterAt, f *File,
	c *container.Copy) (container.Map, error) {
	m, err := t.NewOnlineMatcher(f, c)
	if err != nil {
		return nil, err
	}
	if m.IsDone() {
		return from.Read(ctx, w, c)
	}
	has, err := from.Read(ctx, container.Tee(m, w), c)
	if err == nil {
		err = m.Finish()
	}
	if err != nil {
		c.Sum = 0 // wrong bytes must not give the origin its checksum
	}
	return has, err
}
