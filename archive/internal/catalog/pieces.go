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
	"scoutfs/archive/internal/destination"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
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

// readGuided calls fn for the entries that keep accepts, in the pieces that find names.
func (tl *Timeline) readGuided(
	ctx context.Context, wantsCopies bool, find func(*guide, map[uint64]bool) error, keep func(*head) bool,
	fn func(*container.Entry),
) {
	tl.ask(ctx, func(g *guide) error {
		hasFrames := tl.guideOf(g.Summary.ID) == g
		hasObjects := !tl.skipsCovered() || OldestFirst(g.Summary, tl.dumps[0].Summary) > 0
		if !hasFrames && !hasObjects {
			return nil
		}
		numbers := make(map[uint64]bool)
		if err := find(g, numbers); err != nil {
			return err
		}
		for _, nr := range slices.Sorted(maps.Keys(numbers)) {
			if nr < g.Frames && !hasFrames || nr >= g.Frames && !hasObjects || tl.Err() != nil {
				continue
			}
			p, err := g.piece(nr)
			if err != nil {
				return err
			}
			at := destination.Place{Destination: g.destination, Object: p.object}
			if p.object != "" && !tl.isSearched(at, wantsCopies) {
				continue
			}
			list, err := tl.readPiece(ctx, g, p, keep)
			if err != nil && (p.object == "" || isStalled(err) || ctx.Err() != nil) {
				return err
			}
			if err != nil {
				tl.failObject(at, err)
			}
			for _, e := range list { // fn may ask the guides too
				fn(e)
			}
		}
		return nil
	})
}

func (tl *Timeline) readPiece(
	ctx context.Context, g *guide, p piece, keep func(*head) bool,
) (list []*container.Entry, _ error) {
	b, err := tl.fetch(ctx, g, p)
	if err != nil {
		return nil, err
	}
	var h head
	visit := func(line []byte, isWhole bool) error {
		if err := h.parse(line, isWhole); err != nil || !keep(&h) {
			return err
		}
		e, err := decodeEntry(line, isWhole)
		if err == nil {
			list = append(list, withMtimes(e))
		}
		return err
	}
	if p.object == "" {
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

const maxCachedPieces = 16 << 20 // bytes

func (tl *Timeline) fetch(ctx context.Context, g *guide, p piece) ([]byte, error) {
	if b := tl.pieces.of[p.sum]; b != nil {
		return b, nil
	}
	b, err := tl.get(ctx, g, p)
	if err != nil {
		return nil, err
	}
	if xxhash.Sum64(b) != p.sum {
		return nil, container.ErrDamaged
	}
	if tl.pieces.of == nil || tl.pieces.bytes > maxCachedPieces {
		tl.pieces = pieceCache{of: make(map[uint64][]byte)}
	}
	tl.pieces.of[p.sum], tl.pieces.bytes = b, tl.pieces.bytes+len(b)
	return b, nil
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
