// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"strconv"

	"scoutfs/archive/container"
)

// line is a line of a dump.
type line []byte

// encode makes it the same bytes as a [json.Encoder] writes for the entry, in a fifth of the time.
func (l *line) encode(e *container.Entry) {
	*l = (*l)[:0]
	l.uint(`{"ino":`, uint64(e.Ino))
	l.uint(`,"seq":`, e.Seq)
	l.int(`,"seen":`, e.Seen)
	list(l, `,"links":[`, e.Links, (*line).link)
	l.uint(`,"mode":`, uint64(e.Mode))
	l.uint(`,"uid":`, uint64(e.UID))
	l.uint(`,"gid":`, uint64(e.GID))
	l.int(`,"size":`, e.Size)
	l.time(`,"atime":`, e.Atime)
	l.time(`,"mtime":`, e.Mtime)
	l.time(`,"crtime":`, e.Crtime)
	if e.Rdev != 0 {
		l.uint(`,"rdev":`, e.Rdev)
	}
	if e.Target != "" {
		l.name(`,"target":`, e.Target)
	}
	if e.Project != 0 {
		l.uint(`,"project":`, e.Project)
	}
	if e.Retention {
		l.add(`,"retention":true`)
	}
	list(l, `,"xattrs":[`, e.Xattrs, (*line).xattr)
	if e.Version != 0 {
		l.uint(`,"version":`, e.Version)
	}
	list(l, `,"copies":[`, e.Copies, (*line).copy)
	l.add("}\n")
}

func list[T any](l *line, start string, elements []T, add func(*line, *T)) {
	for i := range elements {
		l.add(start)
		add(l, &elements[i])
		l.add("}")
		start = ","
	}
	if len(elements) > 0 {
		l.add("]")
	}
}

func (l *line) link(link *container.Link) {
	l.uint(`{"dir":`, uint64(link.Dir))
	l.name(`,"path":`, link.Path)
}

func (l *line) xattr(x *container.Xattr) {
	l.name(`{"name":`, x.Name)
	if x.Value == nil {
		l.add(`,"value":null`)
		return
	}
	l.add(`,"value":"`)
	*l = append(base64.StdEncoding.AppendEncode(*l, x.Value), '"')
}

func (l *line) copy(c *container.Copy) {
	l.text(`{"destination":`, c.Destination)
	l.text(`,"object":`, c.Object)
	l.uint(`,"version":`, c.Version)
	l.int(`,"offset":`, c.Offset)
	l.int(`,"size":`, c.Size)
	l.sum(c.Sum)
	if c.Verified != 0 {
		l.int(`,"verified":`, c.Verified)
	}
	if c.Damaged {
		l.add(`,"damaged":true`)
	}
	if c.Mtime != (container.Time{}) {
		l.time(`,"mtime":`, c.Mtime)
	}
	if c.Stored != 0 {
		l.int(`,"stored":`, c.Stored)
	}
	if c.Anchor != "" {
		l.text(`,"anchor":`, c.Anchor)
	}
	if c.Overhead != 0 {
		l.int(`,"overhead":`, c.Overhead)
	}
	if c.Pieces != (container.Span{}) {
		l.int(`,"pieces":{"offset":`, c.Pieces.Offset)
		l.int(`,"size":`, c.Pieces.Size)
		l.sum(c.Pieces.Sum)
		l.add("}")
	}
	if c.SHA256 != "" {
		l.text(`,"sha256":`, c.SHA256)
	}
}

func (l *line) sum(s container.Sum) {
	l.add(`,"xxh64":"`)
	var sum [8]byte
	binary.BigEndian.PutUint64(sum[:], uint64(s))
	*l = append(hex.AppendEncode(*l, sum[:]), '"')
}

func (l *line) add(s string)              { *l = append(*l, s...) }
func (l *line) int(key string, n int64)   { *l = strconv.AppendInt(append(*l, key...), n, 10) }
func (l *line) uint(key string, n uint64) { *l = strconv.AppendUint(append(*l, key...), n, 10) }

func (l *line) time(key string, t container.Time) {
	l.add(key)
	l.int("[", t[0])
	l.int(",", t[1])
	l.add("]")
}

func (l *line) name(key string, n container.Name) {
	if !isPlain(string(n)) {
		b, _ := n.MarshalText() // it cannot fail
		n = container.Name(b)
	}
	l.text(key, string(n))
}

func (l *line) text(key, s string) {
	l.add(key)
	if isPlain(s) {
		*l = append(append(append(*l, '"'), s...), '"')
		return
	}
	b, _ := json.Marshal(s) // it cannot fail
	*l = append(*l, b...)
}

// isPlain reports whether neither JSON nor [container.Name] escapes a byte of s.
func isPlain(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' || c == '%' || c == '&' || c == '<' || c == '>' {
			return false
		}
	}
	return true
}
