// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// maxObjectTime is how long a guide reads objects. The first one of a large archive must not hold
// up the next dump, whose guide goes on with the older objects.
const maxObjectTime = time.Hour

// maxGuided is how many objects a guide takes, since their list is in memory.
const maxGuided = 1 << 16

// indexesAtOnce is how many indexes a guide fetches from a bucket at once. They are in memory.
const indexesAtOnce = 4

// guideWriter collects the records of a guide.
type guideWriter struct {
	guideHeader
	records *spill.Map
	objects []string // the IDs of those whose entries are in the records
	pieces  uint64
	head    head

	// The objects come from the newest on. These maps have, for each directory, the oldest object
	// that has a name in it, and the oldest one with its own entry.
	namedIn, enteredIn *spill.Map

	// These fields describe the piece that is being read.
	names  []hashedName
	inodes map[format.Ino]uint64

	lastDir  format.Ino // whose path was recorded last
	lastPath []byte
}

func (tl *Timeline) newGuideWriter(sum *Summary) *guideWriter {
	return &guideWriter{
		guideHeader: guideHeader{Format: guideFormat, Summary: sum}, records: tl.Space.NewMap(),
		inodes: make(map[format.Ino]uint64), namedIn: tl.Space.NewMap(), enteredIn: tl.Space.NewMap(),
	}
}

type hashedName struct {
	dir  format.Ino
	hash uint16
}

// WriteGuide writes the guide of a dump that a destination has. It includes the objects that the
// dump covers and that a search would otherwise have to read, unless their indexes are cold.
func WriteGuide(ctx context.Context, e *env.Env, own Branch, name string, store destination.Store, sum *Summary,
	covered destination.ObjectSet) error {
	tl := newTimeline(e, spill.New(e.Spill), own, new(env.Report))
	defer tl.Close()
	oldLeads := tl.Space.NewMap()
	tl.eachLead(name, func(id string, kind destination.Lead) { oldLeads.Put(id, string(kind)) })
	if err := tl.AddGuided(ctx, name, store); err != nil {
		return err
	}
	tl.listed[name] = &inventory{objects: covered, warm: tl.Space.NewMap()}
	if err := tl.listed[name].listWarm(ctx, store); err != nil {
		return err
	}
	tl.listAll(ctx)
	brief := *sum
	brief.Policy = ""
	w := tl.newGuideWriter(&brief)
	if err := w.addDump(ctx, tl, store); err != nil {
		return err
	}
	w.addOrphans(missingRecord)
	if err := w.addObjects(ctx, tl, name, store); err != nil {
		return err
	}
	out, end := store.Create(ctx, destination.GuidesPrefix+sum.ID, -1)
	if err := end(cmp.Or(w.writeTo(out), tl.Err(), covered.Err())); err != nil {
		return err
	}
	g := &guide{guideHeader: w.guideHeader, destination: name}
	tl.guides = append(tl.guides, g)
	tl.noteGuided(g, slices.Values(w.objects))
	return tl.renewLeads(ctx, name, oldLeads)
}

// newestUnguided returns the IDs of the objects for a new guide, in ascending order.
func (tl *Timeline) newestUnguided() (ids []string) {
	for at := range tl.allObjects {
		if tl.isUnguided(at) && !tl.hasColdIndex(at) {
			ids = append(ids[max(len(ids)+1-maxGuided, 0):], at.Object)
		}
	}
	return ids
}

func isStalled(err error) bool { return errors.Is(err, destination.ErrStalled) }

func (w *guideWriter) addDump(ctx context.Context, tl *Timeline, store destination.Store) error {
	r, done, err := store.Open(ctx, destination.DumpsPrefix+w.Summary.ID+EntriesSuffix, 0, -1)
	if err != nil {
		return err
	}
	defer done()
	in, count := bufio.NewReaderSize(r, 64<<10), int64(0)
	var frame []byte
	for {
		if frame, err = readFrame(in, frame[:0]); err != nil {
			break
		}
		err := tl.eachLineOfFrame(ctx, frame, func(line []byte, isWhole bool) error {
			count++
			return w.addLine(line, isWhole)
		})
		if err := cmp.Or(err, tl.Err()); err != nil {
			return err
		}
		w.endPiece(piece{offset: w.DumpSize, size: int64(len(frame)), sum: xxhash.Sum64(frame)})
		w.DumpSize, w.Frames = w.DumpSize+int64(len(frame)), w.pieces
	}
	if err == io.EOF && count != w.Summary.Entries {
		return container.ErrDamaged
	}
	return env.Ignore(err, io.EOF)
}

var errIsChecked = errors.New("the index is right")

// addObjects adds the objects that no guide has, from the newest on.
func (w *guideWriter) addObjects(ctx context.Context, tl *Timeline, name string, store destination.Store) error {
	start, ids, atOnce := time.Now(), tl.newestUnguided(), 1
	slices.Reverse(ids)
	if store.TakesManyRequests() {
		atOnce = indexesAtOnce
	}
	for group := range slices.Chunk(ids, atOnce) {
		if time.Since(start) > maxObjectTime {
			break
		}
		indexes := make([]rawIndex, len(group))
		for i, id := range group {
			indexes[i].object = tl.info(destination.Place{Destination: name, Object: id})
		}
		env.SideBySide(atOnce, group, func(i int, _ string) { indexes[i].read(ctx, store) })
		for i, id := range group {
			// A search reports an object that cannot be read.
			err := w.addObject(tl, &indexes[i])
			if err := cmp.Or(tl.Err(), ctx.Err()); err != nil {
				return err
			}
			if isStalled(err) {
				return err
			}
			if err == nil {
				w.objects = append(w.objects, id)
			}
		}
	}
	return nil
}

// rawIndex is the index of an object, with a right checksum unless there is an error.
type rawIndex struct {
	object     objects.Info
	lines      []byte // nil if it has no entry
	offset     int64
	generation uint64
	err        error
}

func (x *rawIndex) read(ctx context.Context, store destination.Store) {
	o, err := store.Measure(ctx, x.object)
	if err != nil {
		x.err = err
		return
	}
	// The last read of ReadIndex is the index, and it checks that before it decodes an entry.
	var last []byte
	err = container.ReadIndex(o.Size, func(off, n int64) (_ []byte, err error) {
		x.offset = off
		if last, err = store.GetWarm(ctx, o, off, n); errors.Is(err, fs.ErrNotExist) && !o.Cold {
			last, err = store.Get(ctx, o.Key, off, n)
		}
		return last, err
	}, func(fsid uint64, _ *container.Entry) error {
		x.lines = last
		x.generation = fsid
		return errIsChecked
	})
	x.err = env.Ignore(err, errIsChecked)
}

func (w *guideWriter) addObject(tl *Timeline, x *rawIndex) (err error) {
	if x.lines == nil || !tl.hasGeneration(x.generation) {
		return x.err
	}
	o, index, offset := x.object, x.lines, x.offset
	w.First = destination.ObjectID(o.Key)
	w.lastDir = 0
	for len(index) > 0 {
		size := 0
		for line := range bytes.Lines(index) {
			err = env.First(err, w.addLine(line, true))
			if size += len(line); size >= FrameBytes {
				break
			}
		}
		w.endPiece(piece{offset, int64(size), xxhash.Sum64(index[:size]), destination.ObjectID(o.Key)})
		index, offset = index[size:], offset+int64(size)
	}
	return err
}

func (w *guideWriter) addLine(line []byte, isWhole bool) error {
	h := &w.head
	if err := h.parse(line, isWhole); err != nil {
		return err
	}
	w.inodes[h.ino/64] |= 1 << (h.ino % 64)
	if h.isDir() {
		w.enteredIn.Put(InoKey(h.ino), w.First)
	}
	for _, l := range h.links {
		path, base := l.split()
		if h.isDir() {
			w.records.Put(subdirKey(l.dir, base, h.ino), "")
		} else {
			w.names = append(w.names, hashedName{l.dir, hashOf(base)})
		}
		if l.dir != w.lastDir || !bytes.Equal(path, w.lastPath) {
			w.records.Put(pathKey(path, l.dir), "")
			w.namedIn.Put(InoKey(l.dir), w.First)
			w.lastDir, w.lastPath = l.dir, append(w.lastPath[:0], path...)
		}
	}
	return nil
}

func (w *guideWriter) endPiece(p piece) {
	nr := spill.Key(w.pieces)
	w.records.Put(pieceRecord+nr, p.encode())
	for group, bits := range w.inodes {
		w.records.Put(inodesRecord+InoKey(group)+nr, spill.Key(bits))
	}
	slices.SortFunc(w.names, func(x, y hashedName) int {
		if x.dir != y.dir {
			return cmp.Compare(x.dir, y.dir)
		}
		return int(x.hash) - int(y.hash)
	})
	var hashes []byte
	for rest := slices.Compact(w.names); len(rest) > 0; {
		dir := rest[0].dir
		hasMany := len(rest) > fewNames && rest[fewNames].dir == dir
		for len(rest) > 0 && rest[0].dir == dir {
			bucket := byte(allBucket)
			if hasMany {
				bucket = bucketOf(rest[0].hash)
			}
			for hashes = hashes[:0]; len(rest) > 0 && rest[0].dir == dir &&
				(!hasMany || bucketOf(rest[0].hash) == bucket); rest = rest[1:] {
				hashes = binary.BigEndian.AppendUint16(hashes, rest[0].hash)
			}
			w.records.Put(bucketKey(dir, bucket)+nr, string(hashes))
		}
	}
	clear(w.inodes)
	w.names, w.pieces = w.names[:0], w.pieces+1
}

// addOrphans records the directories that have names in them before they have their own entry. It
// is called after the dump, and again after the last object.
func (w *guideWriter) addOrphans(record string) {
	defer w.namedIn.Clear()
	defer w.enteredIn.Clear()
	for dir, named := range w.namedIn.Scan("") {
		if entered, ok := w.enteredIn.Get(dir); dir != InoKey(format.RootIno) && (!ok || entered > named) {
			w.records.Put(record+dir, "")
		}
	}
}

func (w *guideWriter) writeTo(out io.Writer) (err error) {
	w.addOrphans(orphanRecord)
	table := spill.NewWriter(env.WriterFunc(func(b []byte) (int, error) {
		w.List.Offset += int64(len(b))
		return out.Write(b)
	}))
	for key, value := range w.records.Scan("") {
		if err := table.Add(key, value); err != nil {
			return err
		}
	}
	if w.Root, err = table.Close(); err != nil {
		return err
	}
	list := []byte(strings.Join(w.objects, "\n"))
	w.List.Size, w.List.Sum = int64(len(list)), container.Sum(xxhash.Sum64(list))
	header, err := json.Marshal(&w.guideHeader)
	if err != nil {
		return err
	}
	_, err = out.Write(slices.Concat(list, header, []byte(spill.Key(uint64(len(header)), xxhash.Sum64(header)))))
	return err
}

// localSection makes a guide in the temporary files, for entries that no stored guide knows.
func (tl *Timeline) localSection(fill func(add func(*container.Entry))) section {
	const pieceBytes = 16 << 10
	w, pieces := tl.newGuideWriter(nil), tl.Space.NewMap()
	var lines []byte
	flush := func() {
		pieces.Put(spill.Key(w.pieces), string(lines))
		w.endPiece(piece{offset: int64(w.pieces), size: int64(len(lines))})
		lines = lines[:0]
	}
	fill(func(e *container.Entry) {
		start := len(lines)
		lines = append(append(lines, tl.encode(e)...), '\n')
		if w.addLine(lines[start:], true) != nil { // it describes no inode
			lines = lines[:start]
		}
		if len(lines) >= pieceBytes {
			flush()
		}
	})
	flush()
	w.addOrphans(missingRecord)
	w.Frames = w.pieces
	g := &guide{guideHeader: w.guideHeader, table: localTable{w.records}, lines: pieces}
	return section{guide: g, hasFrames: true}
}

type localTable struct{ records *spill.Map }

func (t localTable) Scan(prefix string, fn func(key, value string) error) (err error) {
	t.records.Scan(prefix)(func(key, value string) bool { err = fn(key, value); return err == nil })
	return err
}
