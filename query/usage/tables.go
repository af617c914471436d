// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"
	"syscall"

	"scoutfs/query"
)

// bySuffix is a way that only a page has.
const bySuffix = Dir + 1

// node is a directory of a page. Its sums and lists are of all that is below it.
type node struct {
	parent       *node // nil for the node above all roots
	children     map[string]*node
	name         string
	index, depth int
	Usage
	own     Usage // the same as directory.own
	tables  [bySuffix + 1]largest[entry]
	files   largest[*bigFile]
	regular uint64        // how many regular files it has
	floor   atomic.Uint64 // the blocks that a further file needs; the workers of a scan read it
	pending Usage         // the sum for the label that fillTables is working on
}

// label says which row of a table a file counts in. It is a number, or text that NULs follow.
type label [16]byte

func (l label) number() uint64 { return binary.BigEndian.Uint64(l[:]) }
func (l label) text() string   { return string(bytes.TrimRight(l[:], "\x00")) }

// entry is a row of a table.
type entry struct {
	label
	Usage
}

// bigFile may be among the largest files of its node.
type bigFile struct {
	dirKey
	node            *node
	blocks, offline uint64
}

// cell is the key of a sum: a label, and the index of the nearest node.
type cell struct {
	label label
	node  uint32
}

// pagePart has the sums of some thousand inodes for the tables.
type pagePart struct {
	part                           // supplies the method dirOf
	cells [bySuffix + 1]sums[cell] // indexed by By; the cells of Dir add up to node.own
	files []bigFile
	at    dirKey // the directory of the last file
	node  *node  // the nearest one at or above that directory
	isOwn bool   // node is that directory
}

// Reset makes it a part of a scan.
func (t *pagePart) Reset() {
	for by := range t.cells {
		t.cells[by].reset()
	}
	t.files = t.files[:0]
}

// turnTo finds the node of a directory.
func (p *page) turnTo(t *pagePart, key dirKey) {
	t.at = key
	t.node = p.nodes[0]
	names := appendDirKey(make([]byte, 0, 256), key)[rootKeyLength-1:]
	next := p.roots[key.root]
	for name := range bytes.SplitSeq(names, []byte{0}) { // the last one is empty
		t.isOwn = next != nil
		if t.isOwn {
			t.node = next
			next = next.children[string(name)]
		}
	}
}

// suffixOf returns the end of a name from its last dot on, with A to Z in lower case. It is "/"
// unless the file is regular.
func suffixOf(f *query.File) (l label) {
	if f.Type() != syscall.S_IFREG {
		return label{'/'}
	}
	if dot := bytes.LastIndexByte(f.Name, '.'); dot > 0 && dot < len(f.Name)-1 && len(f.Name)-dot <= len(l) {
		for i, c := range f.Name[dot:] {
			if 'A' <= c && c <= 'Z' {
				c += 'a' - 'A'
			}
			l[i] = c
		}
	}
	return l
}

func (p *page) visit(t *pagePart, f *query.File) error {
	labels := [...]label{bySuffix: suffixOf(f)}
	copy(labels[State][:], p.stateOf(f)) // the state needs the names, whose items precede the extents
	for by := range State {
		binary.BigEndian.PutUint64(labels[by][:], p.numberOf(by, f))
	}
	var u Usage
	blocks := u.set(f)
	if key := t.dirOf(f, p.o.Depth); t.node == nil || key != t.at {
		p.turnTo(t, key)
	}
	for by := range labels {
		if By(by) != Dir || t.isOwn {
			t.cells[by].add(cell{labels[by], uint32(t.node.index)}, &u)
		}
	}
	if f.Type() == syscall.S_IFREG && blocks >= t.node.floor.Load() {
		place := dirKey{f.Root.Index, f.Top, f.Dir, string(f.Name)}
		t.files = append(t.files, bigFile{place, t.node, blocks, f.OfflineBlocks})
	}
	return nil
}

// collect moves the files of a part to their nodes, and its sums to the tally.
func (p *page) collect(t *pagePart) error {
	for _, f := range t.files {
		// A file that is too small for a directory is too small for those above it.
		for n := f.node; n != nil && f.blocks >= n.floor.Load(); n = n.parent {
			n.files.add(&f, pageRows, func(a, b *bigFile) bool { return a.blocks > b.blocks })
			if len(n.files.list) == pageRows {
				n.floor.Store(n.files.list[pageRows-1].blocks + 1)
			}
		}
	}
	key := func(b []byte, c cell) []byte { return binary.BigEndian.AppendUint32(append(b, c.label[:]...), c.node) }
	for by := range t.cells {
		if err := collect(p.counter, By(by), &t.cells[by], key); err != nil {
			return err
		}
	}
	return nil
}

// fillTables adds the sums of the tally to the nodes. The keys are sorted by label, so the sum of a
// label is complete in each node before a table keeps or drops it. A label that is small in each
// subdirectory can thus be the largest of their parent.
func (p *page) fillTables() error {
	var by By
	var current label
	var touched []*node
	finish := func() {
		for _, n := range touched {
			n.addEntry(by, entry{current, n.pending})
			n.pending = Usage{}
		}
		touched = touched[:0]
	}
	defer finish()
	return p.each(func(key []byte, u *Usage) error {
		if By(key[0]) != by || label(key[1:]) != current {
			finish()
			by = By(key[0])
			current = label(key[1:])
		}
		n := p.nodes[binary.BigEndian.Uint32(key[1+len(current):])]
		if by == Dir {
			n.own = *u
			return nil
		}
		for ; n != nil; n = n.parent {
			if n.pending.Inodes == 0 {
				touched = append(touched, n)
			}
			n.pending.add(u)
		}
		return nil
	})
}

func (n *node) addEntry(by By, e entry) {
	// Ages and sizes all fit, and stay in their order.
	n.tables[by].add(e, pageRows, func(a, b entry) bool { return by != Age && by != Size && a.rank() > b.rank() })
	if by == Size {
		n.add(&e.Usage)
		if sizes[e.number()].name != other {
			n.regular += e.Inodes
		}
	}
}
