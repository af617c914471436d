// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/archive/source"
)

func copyName(c *container.Copy) string {
	if source.Is(c.Destination) {
		return c.Destination
	}
	return strconv.FormatUint(c.Version, 10) + "." + container.Alias(c.Destination, c.Object) + "." + c.Object
}

func encodeCopy(c *container.Copy) string {
	return string(copyValue(c, strconv.FormatUint(c.DataSeq, 10)))
}

// copyValue returns the value of the mark of a copy. Marks of release 0.2 end with data_seq.
func copyValue(c *container.Copy, dataSeq string) []byte {
	b := make(record, 0, 224)
	if source.Is(c.Destination) {
		b = b.uint("version=", c.Version).text(" at=", c.Object+" ")
	}
	verified := c.Verified
	if c.IsMixed { // an agent that does not know the last field must not let this copy replace an exact one
		verified = 0
	}
	b = b.int("offset=", c.Offset).int(" size=", c.Size).sum(" xxh64=", c.Sum).int(" verified=", verified)
	b = b.sum(" metadata=", c.Metadata).text(" data_seq=", dataSeq)
	b = b.int(" mtime=", c.Mtime[0]).int(".", c.Mtime[1]).int(" stored=", c.Stored)
	if c.Anchor != "" {
		b = b.int(" overhead=", c.Overhead).text(" anchor=", c.Anchor)
	}
	if p := c.Pieces; p != (container.Span{}) {
		b = b.int(" pieces=", p.Offset).int(",", p.Size).sum(",", p.Sum)
	}
	if isDigest(c.SHA256) {
		b = b.text(" sha256=", c.SHA256)
	}
	if c.IsMixed {
		b = b.int(" "+mixedField, c.Verified)
	}
	return b
}

// mixedField marks a mixed copy, and has the time of its verification.
const mixedField = "mixed_verified="

// record builds a text faster than package fmt.
type record []byte

func (b record) text(key, s string) record      { return append(append(b, key...), s...) }
func (b record) int(key string, n int64) record { return strconv.AppendInt(append(b, key...), n, 10) }
func (b record) uint(key string, n uint64) record {
	return strconv.AppendUint(append(b, key...), n, 10)
}

func (b record) sum(key string, s container.Sum) record {
	return hex.AppendEncode(append(b, key...), binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(s)))
}

func isDigest(s string) bool {
	return len(s) == 2*sha256.Size &&
		!strings.ContainsFunc(s, func(r rune) bool { return (r < '0' || r > '9') && (r < 'a' || r > 'f') })
}

// decodeCopy does without [fmt.Sscanf], which would cost more than all the rest of a dump.
func decodeCopy(name, value string) (c container.Copy, ok bool) {
	n := fields{rest: name}
	c.Version, c.Destination, c.Object = n.uint("", ".", 10), n.text("", "."), n.text("", ".")
	alias := c.Destination
	c.Destination = container.Unalias(alias)
	v := fields{rest: value}
	c.Offset, c.Size, c.Sum = v.int("offset=", " "), v.int("size=", " "), container.Sum(v.uint("xxh64=", " ", 16))
	c.Verified, c.Metadata = v.int("verified=", " "), container.Sum(v.uint("metadata=", " ", 16))
	c.DataSeq = v.uint("data_seq=", " ", 10)
	// The name must be that of copyName, or the mark could not be removed.
	ok = !n.failed && !v.failed && (name[0] != '0' || name[1] == '.') && strings.Count(name, ".") == 2 &&
		!strings.Contains(name, " ") && c.Destination != "" && container.Alias(c.Destination, c.Object) == alias
	mtime, stored := container.Time{v.int("mtime=", "."), v.int("", " ")}, v.int("stored=", " ")
	if !v.failed {
		c.Mtime, c.Stored = mtime, stored
	}
	if strings.HasPrefix(v.rest, "overhead=") {
		if overhead, anchor := v.int("overhead=", " "), v.text("anchor=", " "); !v.failed && overhead >= 0 {
			c.Overhead, c.Anchor = overhead, anchor
		}
	}
	if strings.HasPrefix(v.rest, "pieces=") {
		p := container.Span{
			Offset: v.int("pieces=", ","), Size: v.int("", ","), Sum: container.Sum(v.uint("", " ", 16)),
		}
		if !v.failed && p.Offset >= 0 && p.Size > 0 {
			c.Pieces = p
		}
	}
	if _, rest, isMixed := strings.Cut(v.rest, mixedField); isMixed {
		c.IsMixed = true
		c.Verified = (&fields{rest: rest}).int("", " ")
	}
	if digest := v.text("sha256=", " "); !v.failed && isDigest(digest) {
		c.SHA256 = digest
	}
	return c, ok && c.Offset >= 0 && c.Size > 0 && c.Stored >= 0
}

// fields reads a text from left to right.
type fields struct {
	rest   string
	failed bool // a field was missing or wrong
}

// text returns the next field without its prefix. It ends at end, or with the text.
func (f *fields) text(prefix, end string) string {
	field, rest, _ := strings.Cut(f.rest, end)
	f.rest = rest
	field, ok := strings.CutPrefix(field, prefix)
	f.failed = f.failed || !ok || field == ""
	return field
}

func (f *fields) int(prefix, end string) int64 {
	n, err := strconv.ParseInt(f.text(prefix, end), 10, 64)
	f.failed = f.failed || err != nil
	return n
}

func (f *fields) uint(prefix, end string, base int) uint64 {
	n, err := strconv.ParseUint(f.text(prefix, end), base, 64)
	f.failed = f.failed || err != nil
	return n
}
