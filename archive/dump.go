// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/format"
)

// A dump is two objects: ID.jsonl.zst with an entry for each inode, then ID.json, the summary. It counts once both are there.
const (
	entriesSuffix = ".jsonl.zst"
	summarySuffix = ".json"
)

// summary describes a dump.
type summary struct {
	ID      string                      `json:"id"`
	Fsid    container.Sum               `json:"fsid"`
	Seq     uint64                      `json:"seq"` // stable at its start
	Start   time.Time                   `json:"start"`
	Entries int64                       `json:"entries"`
	Missing int64                       `json:"missing"` // inodes that could not be read
	Policy  string                      `json:"policy"`
	Live    map[string]map[string]int64 `json:"live"` // bytes that entries refer to, by destination and object
}

// eachFile calls fn for all inodes, a group at a time. It goes by number: a walk of directories or of the index misses what
// moves meanwhile.
func (a *Archive) eachFile(ctx context.Context, r *Report, fn func([]*file) error) error {
	last, err := a.lastInode()
	for first := format.Ino(0); err == nil && first <= last; first += format.LockGroup {
		var inos []format.Ino
		if inos, err = a.m.allocated(first); err == nil && len(inos) > 0 {
			files, _ := a.examineAll(inos, r)
			err = cmp.Or(fn(files), ctx.Err())
		}
	}
	return err
}

// lastInode returns a number that no inode is above. A mount takes numbers in ranges, and a new inode may
// not be in the index yet: the cursor covers those that agents have copied, the note those that were restored.
func (a *Archive) lastInode() (last format.Ino, _ error) {
	var c cursor
	if err := cmp.Or(readNote(a.path(), "cursor", &c), readNote(a.path(), "restored", &last)); err != nil {
		return 0, err
	}
	s, err := a.m.statfs()
	for next := (format.IocWalkEntry{Major: c.Seq}); err == nil; {
		var list []format.IocWalkEntry
		if list, err = a.m.changed(next, s.CommittedSeq, 1<<14); len(list) == 0 {
			break
		}
		for _, e := range list {
			last, next.Major, next.Ino = max(last, e.Ino), e.Major, e.Ino+1
		}
	}
	return max(last, c.MaxIno), err
}

// dump writes all names and attributes to each destination that works. It also queues files whose rule has changed without
// a change of their own: by their age, or by the rename of a directory.
func (a *Archive) dump(ctx context.Context, r *Report) (*summary, error) {
	stores := make(map[string]store)
	for _, name := range a.policy.Load().Names() {
		if s, err := a.ownStore(ctx, name); err != nil {
			a.fail(r, "a destination gets no dump", name, err)
		} else {
			stores[name] = s
		}
	}
	return a.dumpTo(ctx, stores, r)
}

func (a *Archive) dumpTo(ctx context.Context, stores map[string]store, r *Report) (*summary, error) {
	if len(stores) == 0 {
		return nil, fmt.Errorf("no destination can take a dump: %w", unix.EIO)
	}
	if err := a.catchUp(ctx); err != nil {
		return nil, err
	}
	s, err := a.m.statfs()
	if err != nil {
		return nil, err
	}
	sum := &summary{ID: newID(), Fsid: container.Sum(a.m.fsid), Seq: s.CommittedSeq, Start: time.Now(), Policy: a.policy.Load().Text, Live: map[string]map[string]int64{}}
	var outs []io.Writer
	ends := make(map[string]func(error) error)
	for name, s := range stores {
		w, end := s.create(ctx, dumpsPrefix+sum.ID+entriesSuffix, -1)
		ends[name] = end
		outs = append(outs, writerFunc(func(b []byte) (int, error) { _, _ = w.Write(b); return len(b), nil })) // end has the error
	}
	err = a.writeEntries(ctx, io.MultiWriter(outs...), sum, r)
	for name, s := range stores {
		failure := ends[name](err)
		if failure == nil { // a repack deletes older dumps, and objects with names, on the strength of this one
			failure = s.readDump(ctx, sum, func(*container.Entry) error { return nil })
		}
		if failure == nil {
			failure = s.putJSON(ctx, dumpsPrefix+sum.ID+summarySuffix, sum)
		}
		if failure == nil {
			r.Objects++
		} else if err == nil {
			a.fail(r, "a destination gets no dump", name, failure)
		}
	}
	return sum, err
}

func (a *Archive) writeEntries(ctx context.Context, w io.Writer, sum *summary, r *Report) error {
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return err
	}
	lines, before := json.NewEncoder(z), r.Failed
	err = a.eachFile(ctx, r, func(files []*file) error {
		var stale []format.Ino
		for _, f := range files {
			if f.totals != nil && !maps.Equal(f.totals, a.wantedTotals(f)) {
				stale = append(stale, f.Ino)
			}
			if len(f.Copies) == 0 && len(a.wantedCopies(f)) == 0 {
				continue
			}
			for _, c := range f.Copies {
				if sum.Live[c.Destination] == nil {
					sum.Live[c.Destination] = make(map[string]int64)
				}
				sum.Live[c.Destination][c.Object] += c.Size + overhead(&f.Entry)
			}
			sum.Entries++
			r.add(f.Size)
			a.o.Progress(f.Size)
			if err := lines.Encode(&f.Entry); err != nil {
				return err
			}
		}
		return a.enqueue(copyJob, changedGroup, time.Now(), stale)
	})
	sum.Missing = r.Failed - before
	return cmp.Or(err, z.Close())
}

// dumps returns the IDs of a store's dumps, the oldest first.
func (s store) dumps(ctx context.Context) (ids []string, _ error) {
	list, err := s.list(ctx, dumpsPrefix)
	for _, o := range list {
		if id, ok := strings.CutSuffix(o.Key[len(dumpsPrefix):], summarySuffix); ok {
			ids = append(ids, id)
		}
	}
	return ids, err
}

func (s store) summary(ctx context.Context, id string) (*summary, error) {
	sum := new(summary)
	return sum, s.getJSON(ctx, dumpsPrefix+id+summarySuffix, sum)
}

// readDump calls fn for each entry. The checksum is at the end, so the entries are right only if the result is nil.
func (s store) readDump(ctx context.Context, sum *summary, fn func(*container.Entry) error) error {
	r, done, err := s.open(ctx, dumpsPrefix+sum.ID+entriesSuffix, 0, -1)
	if err != nil {
		return err
	}
	defer done()
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer z.Close()
	for lines, n := json.NewDecoder(z), int64(0); ; n++ {
		e := new(container.Entry)
		if err := lines.Decode(e); err == io.EOF && n == sum.Entries {
			return nil
		} else if err != nil {
			return fmt.Errorf("%v: dump %s, entry %d: %w", s, sum.ID, n+1, err)
		}
		if err := cmp.Or(fn(e), ctx.Err()); err != nil {
			return err
		}
	}
}
