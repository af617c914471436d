// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package srch

import (
	"cmp"
	"errors"
	"math/bits"
	"slices"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/format"
)

// CompactBlocks is how many data blocks of sorted files are merged before the
// result is committed. See doc/reference/protocol.md#search-file-compaction.
const CompactBlocks = 32 << 20 >> format.LargeShift

const (
	compactRoom = 64 // blocks that parents and lists may take besides
	deleteRoom  = 8  // blocks that lists may take where files are only freed
)

// CompactCounts are the counters of compactions. Programs see them with the prefix srch_.
// See doc/reference/interfaces.md#counters.
type CompactCounts struct {
	CompactLogPage      int64 // blocks of log files that were read
	CompactEntry        int64 // entries that were read
	CompactRemovedEntry int64 // entries that were dropped because they formed pairs
	CompactDirtyBlock   int64 // data blocks that were made
	CompactFlush        int64 // pieces that were written
	CompactError        int64 // pieces that failed
}

// CompactOptions configure a compaction.
type CompactOptions struct {
	Blocks int // merging sorted files ends early after so many data blocks; default CompactBlocks
	// called before each new data block and each parent that is emptied, to yield; an error ends
	// the work
	Pause  func() error
	Counts *CompactCounts // the compaction adds to these counts

	// For tests; each says whether to do it now, once. Default: never. make entries of a data block
	// longer, so that one starts at the last offset at which it may; of log files
	PadLogs func() bool
	// end the piece before such an entry, or before the last one of a file of one block; of sorted
	// files
	StopMerge func() bool
}

// Order is the size class of a sorted file of so many blocks. Files of one class
// are merged. See doc/reference/format.md#sorted-files.
func Order(blocks uint64) int { return bits.Len64(blocks) / 2 }

// CompactRoom is how many blocks to allocate the next piece of work on c may need.
func CompactRoom(c *format.SrchCompact) uint32 {
	var n uint64
	switch {
	case c.Flags&format.SrchCompactLog != 0:
		for i := range inputs(c) {
			// An entry has at least two bytes, whatever the file claims.
			n += min(c.In[i].File.Entries, c.In[i].File.Blocks*maxEntryBytes/2)
		}
		n = n * MaxEntrySize / format.SrchMaxStart
	case c.Flags&format.SrchCompactSorted != 0:
		n = CompactBlocks
	default:
		return deleteRoom
	}
	return uint32(min(n+compactRoom, format.AllocListNr))
}

// Deleted reports whether all files that c had to free are gone.
func Deleted(c *format.SrchCompact) bool {
	for i := range inputs(c) {
		if in := &c.In[i]; in.File.Height > 0 && in.Pos <= uint64(in.File.Height) {
			return false
		}
	}
	return c.Flags&format.SrchCompactDelete != 0
}

func inputs(c *format.SrchCompact) []format.SrchInput { return c.In[:min(int(c.Nr), len(c.In))] }

// Compact does a piece of the work on c in the transaction t and records its position in
// c. done reports whether the phase of c is over. After an error c and t must be discarded.
// A compaction of log files is one piece, and fails with alloc.ErrAgain if the transaction
// has no room for it.
//
// The output never has both of two equal entries. See doc/reference/format.md#compactions.
func Compact(t *btree.Tx, c *format.SrchCompact, o CompactOptions) (done bool, err error) {
	o.Blocks = cmp.Or(o.Blocks, CompactBlocks)
	if o.Pause == nil {
		o.Pause = func() error { return nil }
	}
	if o.Counts == nil {
		o.Counts = new(CompactCounts)
	}
	never := func() bool { return false }
	if o.PadLogs == nil {
		o.PadLogs = never
	}
	if o.StopMerge == nil {
		o.StopMerge = never
	}
	for i := range inputs(c) {
		if err := checkFile(t.Cache, &c.In[i].File); err != nil {
			return false, err
		}
	}
	if err := checkFile(t.Cache, &c.Out); err != nil {
		return false, err
	}
	switch c.Flags & (format.SrchCompactLog | format.SrchCompactSorted | format.SrchCompactDelete) {
	case format.SrchCompactLog:
		return true, compactLogs(t, c, &o)
	case format.SrchCompactSorted:
		return mergeSorted(t, c, &o)
	case format.SrchCompactDelete:
		d := deleter{t: t, o: &o}
		return d.files(c)
	}
	return false, corrupt(t.Cache, c.Out.Ref.Blkno, "compaction %d has flags %#x", c.ID, c.Flags)
}

// compactLogs makes a sorted file of log files.
func compactLogs(t *btree.Tx, c *format.SrchCompact, o *CompactOptions) error {
	var all []format.SrchEntry
	for i := range inputs(c) {
		f := &c.In[i].File
		o.Counts.CompactLogPage += int64(f.Blocks)
		err := Walk(t.Cache, f, func(e *format.SrchEntry) error {
			all = append(all, *e)
			return nil
		})
		if err != nil {
			return err
		}
		if err := o.Pause(); err != nil {
			return err
		}
	}
	slices.SortFunc(all, func(a, b format.SrchEntry) int { return Compare(&a, &b) })
	o.Counts.CompactEntry += int64(len(all))
	w := sortedWriter{t: t, f: &c.Out, o: o, padding: o.PadLogs(), few: len(all) < fewEntries}
	defer w.close()
	for i := range all {
		if err := w.add(&all[i]); err != nil {
			return err
		}
	}
	return w.flush()
}

// mergeSorted merges sorted files into one, from where the last piece ended.
func mergeSorted(t *btree.Tx, c *format.SrchCompact, o *CompactOptions) (done bool, err error) {
	in := make([]sortedReader, len(inputs(c)))
	defer func() {
		for i := range in {
			in[i].close()
		}
	}()
	for i := range in {
		in[i] = sortedReader{c: t.Cache, in: &c.In[i]}
		if err := in[i].open(&c.Out.Last); err != nil {
			return false, err
		}
	}
	w := sortedWriter{t: t, f: &c.Out, o: o}
	defer w.close()
	most := c.Out.Blocks + uint64(o.Blocks)
	for {
		least := leastReader(in)
		if least == nil {
			return true, w.flush()
		}
		// Between blocks, and with nothing in memory, the work can be interrupted.
		if w.held && w.last != least.head {
			if err := w.flush(); err != nil {
				return false, err
			}
			if w.full() && (c.Out.Blocks >= most || alloc.NeedRoom(t.Alloc, compactRoom) != nil) {
				return false, nil
			}
		}
		if w.b != nil && !w.held && least.atStop() && o.StopMerge() {
			return false, nil
		}
		o.Counts.CompactEntry++
		if err := w.add(&least.head); err != nil {
			return false, err
		}
		if err := least.next(); err != nil {
			return false, err
		}
	}
}

// deleter frees the blocks of files that were merged, as many as the transaction has
// room for.
type deleter struct {
	t   *btree.Tx
	o   *CompactOptions
	any bool // it has freed some: it may run out of room
}

func (d *deleter) files(c *format.SrchCompact) (done bool, err error) {
	for i := range inputs(c) {
		if done, err := d.file(&c.In[i]); err != nil || !done {
			return false, err
		}
	}
	return true, nil
}

// file frees a file level by level, data blocks first, without reading those. in.Pos is the
// level of the parents of the blocks that are freed now, in.Blk the first data block at or
// below the rest. See doc/reference/format.md#compactions.
func (d *deleter) file(in *format.SrchInput) (done bool, err error) {
	f := &in.File
	for in.Pos = max(in.Pos, 1); in.Pos < uint64(f.Height); in.Pos, in.Blk = in.Pos+1, 0 {
		for in.Blk < f.Blocks {
			if err := d.o.Pause(); err != nil {
				return false, err
			}
			if done, err := d.below(in); err != nil || !done {
				return false, err
			}
		}
	}
	if in.Pos == uint64(f.Height) {
		if done, err := d.free(f.Ref); err != nil || !done {
			return false, err
		}
		in.Pos, in.Blk = in.Pos+1, 0
	}
	return true, nil
}

// below frees the children of the parent of level in.Pos above data block in.Blk, from that
// block on.
func (d *deleter) below(in *format.SrchInput) (done bool, err error) {
	f, level := &in.File, int(in.Pos)
	each := span(level - 1)
	in.Blk = (in.Blk + each - 1) / each * each
	if in.Blk >= f.Blocks {
		return true, nil
	}
	b, err := readAbove(d.t.Cache, f, in.Blk, level)
	if err != nil {
		return false, err
	}
	defer b.Release()
	refs := &overlayParent(b).Refs
	for i := in.Blk / each % format.SrchParentRefs; i < format.SrchParentRefs && in.Blk < f.Blocks; i++ {
		if refs[i].IsNull() {
			return false, corrupt(d.t.Cache, b.Blkno(), "parent misses reference %d", i)
		}
		if done, err := d.free(refs[i]); err != nil || !done {
			return false, err
		}
		in.Blk += each
	}
	return true, nil
}

func (d *deleter) free(ref format.BlockRef) (done bool, err error) {
	err = d.t.Alloc.FreeBlock(ref.Blkno)
	if d.any && errors.Is(err, alloc.ErrNoSpace) {
		return false, nil
	}
	d.any = true
	return err == nil, err
}
