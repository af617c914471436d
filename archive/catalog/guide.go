// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// A guide says which pieces of a dump, and of the indexes of some objects, have a name or an inode.
// It only saves time: all that it leads to can be found without it. It is a table of package spill,
// a list of objects, a [guideHeader] in JSON, and the size and the checksum of that header. See
// doc/design/archive.md#guides.

// The kinds of records, with what follows in their keys, and their values.
const (
	subdirRecord  = "d" // directory, hash of a name, the directory that had the name
	filesRecord   = "f" // directory, bucket, piece: the hashes of the names that are not directories
	inodesRecord  = "i" // inode / 64, piece: a bit for each inode
	missingRecord = "m" // a directory in which the dump has names, and which it lacks
	orphanRecord  = "o" // a directory that an object names before any of these has its entry
	pathRecord    = "p" // path with a slash, a zero byte, the directory that had the path
	pieceRecord   = "s" // piece: its offset, size and checksum, and the ID of its object
)

const (
	guideFormat  = 1
	maxGuidePage = 1 << 20
	maxGuidePath = unix.PathMax
	guideTail    = 2 * 8
	guideGuess   = 4 << 10 // bytes that usually include the header

	// A directory with more than fewNames in a piece has a record for each value of the first four
	// bits of their hashes, so that a search for one name reads little of a huge directory.
	fewNames  = 32
	allBucket = 0xff
)

type guideHeader struct {
	Format   int        `json:"format"`
	Summary  *Summary   `json:"summary"`   // the dump's summary, without the policy and the lists of objects
	DumpSize int64      `json:"dump_size"` // the size of the object with the dump's entries
	Frames   uint64     `json:"frames"`    // the first pieces are those of the dump
	Root     spill.Root `json:"root"`
	// First is the least ID of those objects that have entries. Guides of releases up to 0.4 have
	// neither that nor the records of orphans.
	First string `json:"first,omitempty"`
	// List is the place of the IDs of the objects whose entries the guide knows, one on each line.
	// Guides of releases up to 0.4 have these in Objects instead.
	List    container.Span `json:"list,omitzero"`
	Objects []string       `json:"objects,omitempty"`
}

// piece is some whole lines: a frame of the dump, or a part of the index of an object.
type piece struct {
	offset, size int64
	sum          uint64
	object       string // empty for the dump
}

func (p piece) encode() string { return spill.Key(uint64(p.offset), uint64(p.size), p.sum) + p.object }

func decodePiece(v string) (p piece, ok bool) {
	if len(v) < 3*8 {
		return p, false
	}
	p = piece{int64(spill.Number(v, 0)), int64(spill.Number(v, 1)), spill.Number(v, 2), v[3*8:]}
	return p, p.offset >= 0 && p.size > 0 && p.size <= 2*maxLine
}

func hashOf(base []byte) uint16 { return uint16(xxhash.Sum64(base)) }

func hashKey(hash uint16) string { return string(binary.BigEndian.AppendUint16(nil, hash)) }

func bucketKey(dir format.Ino, bucket byte) string {
	return filesRecord + InoKey(dir) + string([]byte{bucket})
}

func bucketOf(hash uint16) byte { return byte(hash >> 12) }

func subdirKey(dir format.Ino, base []byte, child format.Ino) string {
	return subdirRecord + InoKey(dir) + hashKey(hashOf(base)) + InoKey(child)
}

func pathKey(path []byte, dir format.Ino) string {
	return pathRecord + string(path[:min(len(path), maxGuidePath)]) + "\x00" + InoKey(dir)
}

// lastNumber returns the piece or the directory at the end of a key.
func lastNumber(key string) uint64 {
	if len(key) < 8 {
		return 0
	}
	return spill.Number(key[len(key)-8:], 0)
}

// guide is an open guide.
type guide struct {
	guideHeader
	destination string
	store       destination.Store
	isOld       bool // it knows objects, but has no First
	table       interface {
		Scan(prefix string, fn func(key, value string) error) error
	}
	lines *spill.Map // the pieces of a local guide by their offsets, and otherwise nil
}

// openGuide reads the header of a guide.
func (tl *Timeline) openGuide(
	ctx context.Context, name string, store destination.Store, o objects.Info,
) (*guide, error) {
	n := min(o.Size, guideGuess)
	b, err := store.Get(ctx, o.Key, o.Size-n, n)
	if err != nil {
		return nil, err
	}
	if len(b) < guideTail {
		return nil, container.ErrDamaged
	}
	tail := string(b[len(b)-guideTail:])
	switch size := spill.Number(tail, 0); {
	case size <= uint64(len(b)-guideTail):
		b = b[len(b)-guideTail-int(size) : len(b)-guideTail]
	case size > uint64(min(o.Size-guideTail, 1<<30)):
		return nil, container.ErrDamaged
	default:
		if b, err = store.Get(ctx, o.Key, o.Size-guideTail-int64(size), int64(size)); err != nil {
			return nil, err
		}
	}
	g := &guide{destination: name, store: store}
	if xxhash.Sum64(b) != spill.Number(tail, 1) || json.Unmarshal(b, &g.guideHeader) != nil {
		return nil, container.ErrDamaged
	}
	if g.Format != guideFormat {
		return nil, fmt.Errorf("it has format %d, which needs a newer scoutfs: %w", g.Format, unix.EOPNOTSUPP)
	}
	if g.Summary == nil || !g.Summary.IsValid() || destination.GuidesPrefix+g.Summary.ID != o.Key {
		return nil, fmt.Errorf("it does not fit its dump: %w", container.ErrDamaged)
	}
	g.Summary.isBrief = true
	g.isOld = len(g.Objects) > 0
	g.table = tl.Space.OpenTable(g.Root, maxGuidePage, func(off, n int64) ([]byte, error) {
		return store.Get(ctx, o.Key, off, n)
	})
	return g, nil
}

// openGuides returns the guides of a store that can be used, by the IDs of their dumps.
func (tl *Timeline) openGuides(
	ctx context.Context, name string, store destination.Store, wants func(id string) bool,
) (map[string]*guide, error) {
	parts, err := store.List(ctx, destination.DumpsPrefix)
	if err != nil {
		return nil, err
	}
	sizes := make(map[string]int64)
	for _, o := range parts {
		sizes[strings.TrimPrefix(o.Key, destination.DumpsPrefix)] = o.Size
	}
	list, err := store.List(ctx, destination.GuidesPrefix)
	if err != nil {
		return nil, err
	}
	guides := make(map[string]*guide)
	for _, o := range list {
		id := strings.TrimPrefix(o.Key, destination.GuidesPrefix)
		if _, ok := sizes[id+SummarySuffix]; !ok || !wants(id) {
			continue
		}
		switch g, err := tl.openGuide(ctx, name, store, o); {
		case err == nil && g.DumpSize != sizes[id+EntriesSuffix]: // the search reports that dump
		case err == nil:
			guides[id] = g
			tl.noteGuided(g, slices.Values(g.Objects))
			g.Objects = nil
		case ctx.Err() != nil, isStalled(err):
			return nil, err
		default:
			tl.warnOfGuide(name, id, err)
		}
	}
	return guides, nil
}

func (tl *Timeline) noteGuided(g *guide, ids iter.Seq[string]) {
	for id := range ids {
		tl.guided.Put(placeKey(destination.Place{Destination: g.destination, Object: id}), g.Summary.ID)
	}
}

// readGuidedObjects notes the objects that a guide knows, and reports whether it can be used.
func (tl *Timeline) readGuidedObjects(ctx context.Context, g *guide) bool {
	if g.List.Size <= 0 {
		return true
	}
	b, err := g.store.Get(ctx, destination.GuidesPrefix+g.Summary.ID, g.List.Offset, g.List.Size)
	if err != nil || container.Sum(xxhash.Sum64(b)) != g.List.Sum {
		tl.warnOfGuide(g.destination, g.Summary.ID, cmp.Or(err, container.ErrDamaged))
		return false
	}
	tl.noteGuided(g, strings.SplitSeq(string(b), "\n"))
	g.List = container.Span{}
	return true
}

func (tl *Timeline) warnOfGuide(name, id string, err error) {
	if tl.failsFor(err) {
		return
	}
	tl.env.Log.Warn("cannot use the guide of a dump, so a search takes longer: check the destination",
		"destination", name, "dump", id, "err", err)
}

// DeleteStrayGuides deletes the guides whose dumps are gone. Repacks of release 0.2 have left such
// guides.
func DeleteStrayGuides(ctx context.Context, store destination.Store, mayDelete func() error) error {
	list, err := store.List(ctx, destination.GuidesPrefix) // first, since a guide is written last
	if err != nil {
		return err
	}
	ids, err := store.Dumps(ctx)
	if err != nil {
		return err
	}
	isUsed := make(map[string]bool)
	for _, id := range ids {
		isUsed[destination.GuidesPrefix+id] = true
	}
	for _, o := range list {
		if isUsed[o.Key] {
			continue
		}
		if err := mayDelete(); err != nil {
			return err
		}
		if err := store.Delete(ctx, o.Key); env.Ignore(err, objects.ErrLocked) != nil {
			return err
		}
	}
	return nil
}
