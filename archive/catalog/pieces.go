// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// sortedNames returns the names in an order in which neighbours share the pages of a guide.
func (q Selection) sortedNames() []Name {
	return slices.SortedFunc(maps.Keys(q.Names), func(x, y Name) int {
		return cmp.Or(cmp.Compare(x.Dir, y.Dir), cmp.Compare(x.Base, y.Base))
	})
}

// findFiles adds the numbers of the pieces that may have a selected name.
func (g *guide) findFiles(q Selection, pieces map[uint64]bool) error {
	for _, dir := range slices.Sorted(maps.Keys(q.Dirs)) {
		err := g.table.Scan(filesRecord+InoKey(dir), func(key, _ string) error {
			pieces[lastNumber(key)] = true
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, name := range q.sortedNames() {
		hash := hashOf([]byte(name.Base))
		want := hashKey(hash)
		for _, bucket := range []byte{bucketOf(hash), allBucket} {
			err := g.table.Scan(bucketKey(name.Dir, bucket), func(key, hashes string) error {
				for ; len(hashes) >= len(want); hashes = hashes[len(want):] {
					if hashes[:len(want)] == want {
						pieces[lastNumber(key)] = true
					}
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// findInodes adds the numbers of the pieces that have one of some inodes, which are in order.
func (g *guide) findInodes(inos []format.Ino, pieces map[uint64]bool) error {
	for len(inos) > 0 {
		group, bits := inos[0]/64, uint64(0)
		for ; len(inos) > 0 && inos[0]/64 == group; inos = inos[1:] {
			bits |= 1 << (inos[0] % 64)
		}
		err := g.table.Scan(inodesRecord+InoKey(group), func(key, value string) error {
			if lastNumber(value)&bits != 0 {
				pieces[lastNumber(key)] = true
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *guide) piece(nr uint64) (p piece, _ error) {
	ok := false
	err := g.table.Scan(pieceRecord+spill.Key(nr), func(_, value string) error {
		p, ok = decodePiece(value)
		return nil
	})
	if err == nil && !ok {
		err = container.ErrDamaged
	}
	return p, err
}

// question asks a guide for the entries of files that have some names, and for those of some
// inodes.
type question struct {
	names  Selection
	inodes []format.Ino // ascending
}

func (q question) matches(h *head) bool {
	_, ok := slices.BinarySearch(q.inodes, h.ino)
	return ok || slices.ContainsFunc(h.links, func(l headLink) bool {
		_, base := l.split()
		return q.names.Dirs[l.dir] || q.names.Names[Name{l.dir, string(base)}]
	})
}

// section is the part of a guide that concerns a search or a tree.
type section struct {
	*guide
	hasFrames bool
	hasObject func(destination.Place) bool // nil if no object counts
}

// readGuided asks all guides of a search.
func (tl *Timeline) readGuided(ctx context.Context, q question, fn func(*container.Entry)) {
	for _, g := range tl.guides {
		s := section{guide: g, hasFrames: tl.guideOf(g.Summary.ID) == g}
		if !tl.skipsCovered() || OldestFirst(g.Summary, tl.dumps[0].Summary) > 0 {
			s.hasObject = tl.isSearched
		}
		tl.readSection(ctx, s, q, fn)
	}
}

// piecesFor returns the pieces that may have an answer, in their order.
func (s section) piecesFor(q question) (list []piece, _ error) {
	if !s.hasFrames && s.hasObject == nil {
		return nil, nil
	}
	numbers := make(map[uint64]bool)
	if err := s.findFiles(q.names, numbers); err != nil {
		return nil, err
	}
	if err := s.findInodes(q.inodes, numbers); err != nil {
		return nil, err
	}
	for _, nr := range slices.Sorted(maps.Keys(numbers)) {
		if nr < s.Frames && !s.hasFrames || nr >= s.Frames && s.hasObject == nil {
			continue
		}
		p, err := s.piece(nr)
		if err != nil {
			return nil, err
		}
		list = append(list, p)
	}
	return list, nil
}

func (tl *Timeline) readSection(ctx context.Context, s section, q question, fn func(*container.Entry)) {
	tl.ask(ctx, s.guide, func(g *guide) error {
		pieces, err := s.piecesFor(q)
		for i, p := range pieces {
			at := destination.Place{Destination: g.destination, Object: p.object}
			if tl.Err() != nil || p.object != "" && !s.hasObject(at) {
				continue
			}
			list, err := tl.readPiece(ctx, g, pieces[i:], q)
			if err != nil && (p.object == "" || isStalled(err) || ctx.Err() != nil) {
				return err
			}
			if err != nil {
				tl.failObject(at, err)
			}
			for _, e := range list { // fn may ask the guides too
				fn(tl.dated(e, at))
			}
		}
		return err
	})
}

// readPiece returns the answers in the first of some pieces. The others are needed next.
func (tl *Timeline) readPiece(
	ctx context.Context, g *guide, pieces []piece, q question,
) (list []*container.Entry, _ error) {
	b, err := tl.fetch(ctx, g, pieces)
	if err != nil {
		return nil, err
	}
	var h head
	visit := func(line []byte, isWhole bool) error {
		if err := h.parse(line, isWhole); err != nil || !q.matches(&h) {
			return err
		}
		e, err := decodeEntry(line, isWhole)
		if err == nil {
			list = append(list, e)
		}
		return err
	}
	if pieces[0].object == "" && g.lines == nil {
		err := tl.eachLineOfFrame(ctx, b, visit)
		return list, err
	}
	for line := range bytes.Lines(b) {
		if err := visit(line, true); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// pieceCache has the pieces that were read last, by their checksums.
type pieceCache struct {
	of    map[uint64][]byte
	bytes int
}

// Limits in bytes.
const (
	maxCachedPieces = 16 << 20
	maxFrameGap     = 512 << 10 // so much between two frames is cheaper than another request
	maxFrameRun     = 4 << 20   // one request for several frames
)

// fetch returns the first of some pieces. Frames that follow it closely come with the same request.
func (tl *Timeline) fetch(ctx context.Context, g *guide, pieces []piece) ([]byte, error) {
	run, n := pieces[0], 1
	if g.lines != nil {
		lines, _ := g.lines.Get(spill.Key(uint64(run.offset)))
		return []byte(lines), nil
	}
	if b := tl.pieces.of[run.sum]; b != nil {
		return b, nil
	}
	for _, p := range pieces[1:] {
		gap := p.offset - run.offset - run.size
		if p.object != "" || gap < 0 || gap > maxFrameGap || run.size+gap+p.size > maxFrameRun {
			break
		}
		run.size, n = run.size+gap+p.size, n+1
	}
	all, err := tl.get(ctx, g, run)
	if err != nil || int64(len(all)) != run.size {
		return nil, cmp.Or(err, container.ErrDamaged)
	}
	if tl.pieces.of == nil || tl.pieces.bytes > maxCachedPieces {
		tl.pieces = pieceCache{of: make(map[uint64][]byte)}
	}
	tl.pieces.bytes += len(all)
	for _, p := range pieces[:n] {
		b := all[p.offset-run.offset:][:p.size]
		if xxhash.Sum64(b) != p.sum {
			return nil, container.ErrDamaged
		}
		tl.pieces.of[p.sum] = b
	}
	return tl.pieces.of[run.sum], nil
}

// get reads a piece. It prefers a warm index, since an object may have become cold after the guide
// was written.
func (tl *Timeline) get(ctx context.Context, g *guide, p piece) ([]byte, error) {
	if p.object == "" {
		return g.store.Get(ctx, destination.DumpsPrefix+g.Summary.ID+EntriesSuffix, p.offset, p.size)
	}
	o := tl.info(destination.Place{Destination: g.destination, Object: p.object})
	if b, err := g.store.GetWarm(ctx, o, p.offset, p.size); isStalled(err) || err == nil && xxhash.Sum64(b) == p.sum {
		return b, err
	}
	return g.store.Get(ctx, o.Key, p.offset, p.size)
}
