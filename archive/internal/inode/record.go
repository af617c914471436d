// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/source"
)

// The value of the mark of a copy. Each later part is optional.
const (
	copyValue  = "offset=%d size=%d xxh64=%016x verified=%d metadata=%016x data_seq=%d"
	copyMore   = " mtime=%d.%d stored=%d" // release 0.2 ignores these
	copyTar    = " overhead=%d anchor=%s"
	copyTable  = " pieces=%d,%d,%016x"
	copyDigest = " sha256=%s"
)

func copyName(c *container.Copy) string {
	if source.Is(c.Destination) {
		return c.Destination
	}
	return strconv.FormatUint(c.Version, 10) + "." + layout.Alias(c.Destination, c.Object) + "." + c.Object
}

func encodeCopy(c *container.Copy) string {
	text := fmt.Sprintf(copyValue+copyMore, c.Offset, c.Size, uint64(c.Sum), c.Verified, uint64(c.Metadata), c.DataSeq,
		c.Mtime[0], c.Mtime[1], c.Stored)
	if source.Is(c.Destination) {
		text = "version=" + strconv.FormatUint(c.Version, 10) + " at=" + c.Object + " " + text
	}
	if c.Anchor != "" {
		text += fmt.Sprintf(copyTar, c.Overhead, c.Anchor)
	}
	if p := c.Pieces; p != (container.Span{}) {
		text += fmt.Sprintf(copyTable, p.Offset, p.Size, uint64(p.Sum))
	}
	if isDigest(c.SHA256) {
		text += fmt.Sprintf(copyDigest, c.SHA256)
	}
	return text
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
	c.Destination = layout.Unalias(alias)
	v := fields{rest: value}
	c.Offset, c.Size, c.Sum = v.int("offset=", " "), v.int("size=", " "), container.Sum(v.uint("xxh64=", " ", 16))
	c.Verified, c.Metadata = v.int("verified=", " "), container.Sum(v.uint("metadata=", " ", 16))
	c.DataSeq = v.uint("data_seq=", " ", 10)
	// The name must be that of copyName, or the mark could not be removed.
	ok = !n.failed && !v.failed && (name[0] != '0' || name[1] == '.') && strings.Count(name, ".") == 2 &&
		!strings.Contains(name, " ") && c.Destination != "" && layout.Alias(c.Destination, c.Object) == alias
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
