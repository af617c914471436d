// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"encoding/binary"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/base/spill"
)

// A search stores and loads each entry several times, so its temporary maps have a form that is
// cheaper than JSON. That form has the same fields, and never leaves the process.

// pack returns a record as a value for a map.
func (tl *Timeline) pack(r record) string {
	p := packer{out: make([]byte, 0, 256)}
	p.record(&r)
	return string(p.out)
}

// unpack is the reverse of [Timeline.pack]. The record shares no memory with the text.
func (tl *Timeline) unpack(text string) (_ record, ok bool) {
	r, p := record{Entry: new(container.Entry)}, packer{in: text, isReading: true}
	p.record(&r)
	if p.hasFailed || p.in != "" {
		tl.Space.Fail(spill.ErrDamaged)
		return record{}, false
	}
	return r, true
}

// packer appends each field that it is given to out, or takes it from in.
type packer struct {
	isReading, hasFailed bool
	in                   string
	out                  []byte
}

func (p *packer) record(r *record) {
	e := r.Entry
	packNumbers(p, &e.Ino)
	packNumbers(p, &r.LastSeq, &e.Seq, &e.Rdev, &e.Project, &e.Version)
	packNumbers(p, &e.Mode, &e.UID, &e.GID)
	packNumbers(p, &e.Seen, &e.Size, &e.Atime[0], &e.Atime[1], &e.Mtime[0], &e.Mtime[1], &e.Crtime[0], &e.Crtime[1])
	packTexts(p, &e.Target)
	p.flag(&e.Retention)
	for i := range packLength(p, &e.Links) {
		packNumbers(p, &e.Links[i].Dir)
		packTexts(p, &e.Links[i].Path)
	}
	for i := range packLength(p, &e.Xattrs) {
		packTexts(p, &e.Xattrs[i].Name)
		p.bytes(&e.Xattrs[i].Value)
	}
	for i := range packLength(p, &e.Copies) {
		c := &e.Copies[i]
		packTexts(p, &c.Destination, &c.Object, &c.Anchor, &c.SHA256)
		packNumbers(p, &c.Version)
		packNumbers(p, &c.Sum, &c.Pieces.Sum)
		packNumbers(p, &c.Offset, &c.Size, &c.Verified, &c.Mtime[0], &c.Mtime[1], &c.Stored, &c.Overhead,
			&c.Pieces.Offset, &c.Pieces.Size)
		p.flag(&c.Damaged)
		p.flag(&c.IsMixed)
	}
}

// number writes n and returns it, or returns the number that it reads.
func (p *packer) number(n uint64) uint64 {
	if !p.isReading {
		p.out = binary.AppendUvarint(p.out, n)
		return n
	}
	n, size := binary.Uvarint([]byte(p.in[:min(len(p.in), binary.MaxVarintLen64)]))
	p.in, p.hasFailed = p.in[max(size, 0):], p.hasFailed || size <= 0
	return n
}

// length is [packer.number] for the length of something that follows.
func (p *packer) length(n int) int {
	got := p.number(uint64(n))
	if p.isReading && got > uint64(len(p.in)) {
		p.hasFailed = true
		return 0
	}
	return int(got)
}

func (p *packer) take(n int) (s string) {
	s, p.in = p.in[:n], p.in[n:]
	return s
}

func (p *packer) flag(b *bool) {
	n := uint64(0)
	if *b {
		n = 1
	}
	*b = p.number(n) != 0
}

func (p *packer) bytes(b *[]byte) {
	if n := p.length(len(*b)); p.isReading {
		*b = []byte(p.take(n))
	} else {
		p.out = append(p.out, *b...)
	}
}

func packNumbers[T ~int64 | ~uint64 | ~uint32](p *packer, list ...*T) {
	for _, n := range list {
		*n = T(p.number(uint64(*n)))
	}
}

func packTexts[T ~string](p *packer, list ...*T) {
	for _, s := range list {
		if n := p.length(len(*s)); p.isReading {
			*s = T(strings.Clone(p.take(n)))
		} else {
			p.out = append(p.out, *s...)
		}
	}
}

// packLength returns the length of a list, whose elements the caller passes on next.
func packLength[T any](p *packer, list *[]T) int {
	n := p.length(len(*list))
	if p.isReading && n > 0 {
		*list = make([]T, n)
	}
	return n
}
