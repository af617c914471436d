// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"strconv"
	"strings"

	"scoutfs/host/owners"
)

// row is the sum of an owner, a class or a state.
type row struct {
	by    By
	id    uint64 // the number of the owner or the class
	state string
	path  string // the top directory of a project, if it is known
	Usage
}

// name returns the name of the row, or its number if it has none.
func (r *row) name() string {
	number := strconv.FormatUint(r.id, 10)
	switch r.by {
	case User:
		return cmp.Or(owners.Users.Name(uint32(r.id)), number)
	case Group:
		return cmp.Or(owners.Groups.Name(uint32(r.id)), number)
	case Age:
		return ages[r.id].name
	case Size:
		return sizes[r.id].name
	case State:
		return r.state
	}
	return number
}

// directory has the sum of all that is below it. A root that is another kind of file has one too.
type directory struct {
	parent *directory // nil for a root
	name   string     // the path of a root
	root   int        // the index of a root
	depth  int
	own    Usage // the usage without the subdirectories that have a sum
	Usage

	keyLength int
}

// appendPath appends the path as du(1) prints it.
func (d *directory) appendPath(b []byte) []byte {
	if d.parent == nil {
		return append(b, d.name...)
	}
	b = d.parent.appendPath(b)
	if !strings.HasSuffix(d.parent.name, "/") {
		b = append(b, '/')
	}
	return append(b, d.name...)
}

// rootKeyLength is that of the way and the index.
const rootKeyLength = 5

// results visits the rows in the order of their numbers, and then each directory after those in it.
// A directory may be kept.
func (c *counter) results(visitRow func(*row) error, visitDir func(*directory) error) error {
	var open *directory
	var last []byte
	closeUpTo := func(key []byte) error {
		for ; open != nil && !bytes.HasPrefix(key, last[:open.keyLength]); open = open.parent {
			open.add(&open.own)
			if open.parent != nil {
				open.parent.add(&open.Usage)
			}
			if err := visitDir(open); err != nil {
				return err
			}
		}
		return nil
	}
	err := c.each(func(key []byte, u *Usage) error {
		if by := By(key[0]); by == State {
			return visitRow(&row{by: by, state: string(key[1:]), Usage: *u})
		} else if by != Dir {
			r := &row{by: by, id: binary.BigEndian.Uint64(key[1:]), Usage: *u}
			if by == Project {
				r.path = c.tops[r.id]
			}
			return visitRow(r)
		}
		if err := closeUpTo(key); err != nil {
			return err
		}
		if open == nil {
			root := c.q.Roots[binary.BigEndian.Uint32(key[1:])]
			open = &directory{name: root.Path, root: root.Index, keyLength: rootKeyLength}
		}
		for open.keyLength < len(key) { // several, if the scan has missed a directory that was moved
			name, _, _ := bytes.Cut(key[open.keyLength:], []byte{0})
			open = &directory{
				parent: open, name: string(name), depth: open.depth + 1, keyLength: open.keyLength + len(name) + 1,
			}
		}
		open.own, last = *u, append(last[:0], key...)
		return nil
	})
	if err != nil {
		return err
	}
	return closeUpTo(nil)
}
