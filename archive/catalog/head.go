// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bytes"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/format"
)

// head is the part of an entry by which a search finds it. Decoding all of a line would take most
// of the time of a dump.
type head struct {
	ino   format.Ino
	mode  uint32
	links []headLink
}

func (h *head) isDir() bool { return h.mode&unix.S_IFMT == unix.S_IFDIR }

type headLink struct {
	dir  format.Ino
	path []byte
}

// split returns the path of the directory, with its slash, and the name.
func (l headLink) split() (dir, base []byte) {
	i := bytes.LastIndexByte(l.path, '/') + 1
	return l.path[:i], l.path[i:]
}

// parse reads a line. The paths are valid as long as the line is.
func (h *head) parse(line []byte, isWhole bool) error {
	if isWhole && h.parsePlain(line) {
		return nil
	}
	e, err := decodeEntry(line, isWhole)
	h.set(e)
	return err
}

func (h *head) set(e *container.Entry) {
	h.ino, h.mode, h.links = e.Ino, e.Mode, h.links[:0]
	for _, l := range e.Links {
		h.links = append(h.links, headLink{l.Dir, []byte(l.Path)})
	}
}

// parsePlain handles a line that starts as package json writes it, and has no escapes in its paths.
func (h *head) parsePlain(line []byte) bool {
	p := scanner{rest: line}
	h.ino, h.links = format.Ino(p.number(`{"ino":`)), h.links[:0]
	p.number(`,"seq":`)
	p.number(`,"seen":`)
	for isMore := p.skip(`,"links":[`); isMore; isMore = p.skip(",") && !p.hasFailed {
		dir := format.Ino(p.number(`{"dir":`))
		p.expect(`,"path":"`)
		path := p.rest[:max(bytes.IndexByte(p.rest, '"'), 0)]
		if bytes.IndexByte(path, '\\') >= 0 || bytes.IndexByte(path, '%') >= 0 {
			return false
		}
		p.rest, h.links = p.rest[len(path):], append(h.links, headLink{dir, path})
		p.expect(`"}`)
	}
	if len(h.links) > 0 {
		p.expect("]")
	}
	h.mode = uint32(p.number(`,"mode":`))
	return !p.hasFailed && h.ino != 0
}

type scanner struct {
	rest      []byte
	hasFailed bool
}

func (p *scanner) skip(text string) bool {
	ok := len(p.rest) >= len(text) && string(p.rest[:len(text)]) == text
	if ok {
		p.rest = p.rest[len(text):]
	}
	return ok
}

func (p *scanner) expect(text string) { p.hasFailed = !p.skip(text) || p.hasFailed }

// number reads a text and the number after it.
func (p *scanner) number(before string) (n uint64) {
	const maxDigits = 19 // so many digits always fit into 64 bits
	p.expect(before)
	i := 0
	for ; i < len(p.rest) && p.rest[i]-'0' <= 9; i++ {
		n = 10*n + uint64(p.rest[i]-'0')
	}
	p.rest, p.hasFailed = p.rest[i:], p.hasFailed || i == 0 || i > maxDigits
	return n
}
