// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"

	"scoutfs/format"
)

// This file gives access to the stored read checksums of a file. Three rules keep them true:
//
//   - A checksum is stored in the transaction of the bytes that it describes, or computed from
//     bytes that no write can change meanwhile.
//   - A chunk is overwritten in place only if no crash can bring its checksum back (changes.go).
//   - Doubt removes a checksum, and never gives EIO.
//
// See doc/reference/semantics.md#read-checksums.

// fileSums are the checksums of a file whose stripe is locked. They are loaded as they are needed,
// and changed in memory until [fileSums.store]. Only a step may change a table, since it is stored
// when the next one is loaded. After an error chunks seem to lack checksums, so callers must look
// at err.
type fileSums struct {
	sumsState

	// These are the memory of the xattrs, which is not cleared between uses.
	headRoom, openRoom [format.MaxChangesSize]byte
	tableRoom          [format.MaxValue]byte
	historyRoom        [format.MaxHistorySize]byte
}

type sumsState struct {
	o       *op
	s       *inodeEdit
	mayWait bool // otherwise an item that is not cached is an error
	err     error

	stamp format.Stamp // 0 if the file has no checksums, and gets none
	size  uint64       // the size of the file that the checksums describe

	head, open         format.Changes // nil until they are loaded
	table              format.Sums
	history            format.History
	tableAt, historyAt uint64 // their first offsets

	isHeadChanged, isOpenChanged, isTableChanged, isHistoryChanged bool

	isAdopted   bool // release 0.7 or an earlier one has stored them, without a stamp
	lacksTables bool // there is nothing to adopt
	hasLoss     bool // a chunk has lost its checksum
}

// bornBase is set in the base of new tables, so that it is not a data version as in adopted ones.
const bornBase = 1 << 63

func chunkStart(off uint64) uint64 { return off &^ (format.ChunkSize - 1) }

// load reports whether the file has a stamp, or tables that can get one.
func (f *fileSums) load(o *op, s *inodeEdit, mayWait bool) bool {
	f.sumsState = sumsState{o: o, s: s, mayWait: mayWait, size: s.in.Size}
	if !isReg(&s.in) {
		return false
	}
	f.stamp = format.StampOf(&s.in)
	if f.stamp == 0 && s.in.NextXattrID != 0 && !o.v.versions.withoutSums.has(s.ino) {
		f.adopt()
	}
	if f.stamp != 0 && f.isAttached() {
		f.stamp = 0
	}
	if f.stamp != 0 && o.v.doubt.covers(&s.in) && f.firstCopied() == 0 {
		f.reset()
	}
	return f.stamp != 0
}

// doubt is the time up to which the kernel module may have overwritten data in place and crashed,
// which leaves no new data version. A file that no copy could heal then loses its checksums.
type doubt struct {
	lastCrash func() (time.Time, error) // may be nil
	until     atomic.Int64              // in seconds; 0 if there is no doubt
	isUnknown atomic.Bool               // the last search for a crash has failed
}

func (d *doubt) refresh(log *slog.Logger) {
	if d.lastCrash == nil {
		return
	}
	last, err := d.lastCrash()
	if !last.IsZero() {
		d.until.Store(last.Unix())
	}
	wasUnknown := d.isUnknown.Swap(err != nil)
	if err != nil && !wasUnknown {
		log.Warn("cannot tell whether the kernel module has crashed, so files without a copy do not trust their "+
			"checksums for now: check the metadata device", "err", err)
	}
}

func (d *doubt) covers(in *format.Inode) bool {
	until := d.until.Load()
	return d.isUnknown.Load() || until != 0 && int64(in.Mtime.Sec) <= until
}

// begin lets a file without a stamp get checksums, and reports whether it can.
func (f *fileSums) begin() bool {
	if f.stamp == 0 && isReg(&f.s.in) && !f.isAttached() && f.err == nil {
		f.stamp = format.StampIsValid
	}
	return f.stamp != 0
}

// takeError returns err, and forgets it.
func (f *fileSums) takeError() (err error) {
	err, f.err = f.err, nil
	return err
}

// isAttached reports whether the file is a block device, which overwrites it without a new version.
func (f *fileSums) isAttached() bool {
	return f.s.in.NextXattrID >= markedIDs && f.find(markName, nil) != nil
}

// find appends the value of an xattr to room, or returns nil if there is none.
func (f *fileSums) find(name string, room []byte) []byte {
	x, start, err := f.o.seekXattr(f.s.lk, f.s.ino, name, f.mayWait)
	if err == nil {
		room = append(room[:0], make([]byte, x.valLen)...)
		err = f.o.readXattr(f.s.lk, f.s.ino, name, x, start, room)
	}
	if err == nil {
		return room
	}
	if err != errNoAttr {
		f.err = cmp.Or(f.err, err)
	}
	return nil
}

// adopt takes over tables whose base is a data version, with their record of later changes.
func (f *fileSums) adopt() {
	version := f.s.in.DataVersion
	f.head = f.find(format.ChangesName, f.headRoom[:])
	if !f.head.Reaches(version) {
		first := format.Sums(f.find(format.FirstSums, f.tableRoom[:]))
		if version == 0 || first.Base() != version {
			f.head, f.lacksTables = nil, true
			return
		}
		f.head = format.AppendChanges(f.headRoom[:0], version)
	}
	f.head.Reach(f.head.Base())
	f.stamp = format.StampIsValid | format.StampHasHead | format.StampIsCopied
	f.isAdopted, f.isHeadChanged = true, true
	f.takeLast()
	if f.size <= format.ChunkSize && f.stamp.Sum() != 0 {
		f.dropTables()
	}
}

// dropTables voids all tables at once. They stay until a sweep.
func (f *fileSums) dropTables() {
	f.stamp &^= format.StampHasHead | format.StampHasOpen
	f.head, f.open, f.table, f.history = nil, nil, nil, nil
	f.isHeadChanged, f.isOpenChanged, f.isTableChanged, f.isHistoryChanged = false, false, false, false
}

// reset removes all checksums.
func (f *fileSums) reset() {
	f.dropTables()
	f.stamp, f.hasLoss = format.StampIsValid, true
}

// hasHead loads the head. An earlier release may have removed it with the tables.
func (f *fileSums) hasHead() bool {
	if f.head == nil && f.stamp.Has(format.StampHasHead) {
		f.head = f.find(format.HeadName, f.headRoom[:])
		if !f.head.Reaches(0) {
			f.reset()
		}
	}
	return f.head != nil
}

func (f *fileSums) makeHead() {
	if f.hasHead() {
		return
	}
	in := &f.s.in
	f.head = format.AppendChanges(f.headRoom[:0], bornBase|in.NextXattrID)
	in.NextXattrID++ // the next head must not revive these tables
	f.head.Reach(0)
	f.stamp |= format.StampHasHead
	f.isHeadChanged = true
}

// loadTable needs the head.
func (f *fileSums) loadTable(off uint64) {
	off -= off % format.TableSpan
	if f.table != nil && f.tableAt == off {
		return
	}
	f.storeTable()
	f.tableAt = off
	f.table = f.find(f.nameOf(format.SumsPrefix, off), f.tableRoom[:])
	if f.table.Base() != f.head.Base() {
		f.table = format.AppendSums(f.tableRoom[:0], f.head.Base())
	}
}

// loadHistory needs the head.
func (f *fileSums) loadHistory(off uint64) {
	off -= off % format.TableSpan
	if f.history != nil && f.historyAt == off {
		return
	}
	f.storeHistory()
	f.historyAt = off
	f.history = f.find(f.nameOf(format.HistoryPrefix, off), f.historyRoom[:])
	if f.history.Base() != f.head.Base() {
		f.history = format.History(format.AppendSums(f.historyRoom[:0], f.head.Base()))
	}
}

// nameOf returns the name of a table or a history. The last one is kept, to spare an allocation.
func (f *fileSums) nameOf(prefix string, off uint64) string {
	o := f.o
	if name := format.AppendTableName(o.val[:0], prefix, off); string(name) != o.tableName {
		o.tableName = string(name)
	}
	return o.tableName
}

func (f *fileSums) isLast(off uint64) bool {
	return off/format.ChunkSize == (f.size-1)/format.ChunkSize
}

// lengthOf returns the bytes of the chunk with an offset.
func (f *fileSums) lengthOf(off uint64) uint64 { return min(f.size-chunkStart(off), format.ChunkSize) }

// at returns the stored checksum of the chunk with an offset.
func (f *fileSums) at(off uint64) uint32 {
	switch {
	case chunkStart(off) >= f.size:
		return 0
	case f.isLast(off):
		return f.stamp.Sum()
	}
	return f.inTable(off)
}

func (f *fileSums) inTable(off uint64) uint32 {
	if !f.hasHead() || f.head.Touches(off, off+1) {
		return 0
	}
	f.loadTable(off)
	return f.table.At(off)
}

// put changes what [fileSums.at] returns.
func (f *fileSums) put(off uint64, stored uint32) {
	isLoss := stored == 0 && f.at(off) != 0
	f.hasLoss = f.hasLoss || isLoss
	if f.isLast(off) {
		f.stamp = f.stamp.WithSum(stored)
	}
	if isLoss || !f.isLast(off) { // the last chunk may have had its checksum in a table before
		f.putInTable(off, stored)
	}
}

func (f *fileSums) putInTable(off uint64, stored uint32) {
	if stored != 0 {
		f.makeHead()
	} else if !f.hasHead() {
		return
	}
	if stored != 0 && f.head.Touches(off, off+1) { // a later overwrite would not remove it
		stored, f.hasLoss = 0, true
	}
	f.loadTable(off)
	if f.table.At(off) != stored {
		f.table, f.isTableChanged = f.table.With(off, stored), true
	}
}

// takeLast copies the checksum of the last chunk from its table to the stamp.
func (f *fileSums) takeLast() {
	stored := uint32(0)
	if f.size > 0 {
		stored = f.inTable(f.size - 1)
	}
	f.stamp = f.stamp.WithSum(stored)
}

// set gives a chunk the checksum of contents that it has since a data version.
func (f *fileSums) set(off uint64, sum uint32, version uint64) {
	f.put(off, format.Stored(sum))
	if f.hasHead() && f.head.Reached() != 0 && version > f.head.Reached() {
		f.loadHistory(off)
		f.history, f.isHistoryChanged = f.history.With(off, version), true
	}
}

// firstCopied returns the data version in which the archiver has first read the file with its
// present checksums, or 0 if it has not.
func (f *fileSums) firstCopied() uint64 {
	switch {
	case f.hasHead():
		return f.head.Reached()
	case f.stamp.Has(format.StampIsCopied):
		return f.s.in.DataVersion
	}
	return 0
}

// markCopied begins the history of the chunks, since a copy may have them from now on.
func (f *fileSums) markCopied() {
	if f.size > format.ChunkSize {
		f.makeHead()
	}
	if f.hasHead() && f.head.Reached() == 0 {
		f.head.Reach(f.s.in.DataVersion)
		f.isHeadChanged = true
	}
	f.stamp |= format.StampIsCopied
}

// isInCopy reports whether a chunk has a checksum, and has at most grown since a data version.
// Equal checksums would not prove that: a block that ends in its own CRC can change unseen.
func (f *fileSums) isInCopy(off, version uint64) bool {
	f.settleOpen()
	since := f.firstCopied()
	if since == 0 || since > version || f.at(off) == 0 {
		return false
	}
	if f.hasHead() {
		f.loadHistory(off)
	}
	return f.history.At(off) <= version
}

// void takes the checksums from the bytes [off, end) without a look at their tables. It reports
// false if further chunks may have lost theirs.
func (f *fileSums) void(off, end uint64) (isExact bool) {
	if off < f.size && end > chunkStart(f.size-1) {
		f.stamp, f.hasLoss = f.stamp.WithSum(0), true
	}
	if !f.hasHead() || f.head.Covers(off, end) {
		return true
	}
	f.head, isExact = f.head.Add(off, end)
	f.isHeadChanged, f.hasLoss = true, true
	return isExact
}

// isChanged reports whether store changes more than the version of the stamp.
func (f *fileSums) isChanged() bool {
	isSameStamp := f.stamp.For(0) == format.StampOf(&f.s.in).For(0)
	return !isSameStamp || f.isHeadChanged || f.isOpenChanged || f.isTableChanged || f.isHistoryChanged
}

// store stores the xattrs, and stamps the inode for the data version that it has now. The caller
// must store the inode.
func (f *fileSums) store() error {
	if f.stamp == 0 {
		return f.err
	}
	s := f.s
	isRaised := s.in.DataVersion != s.old.DataVersion
	if isRaised && (!f.stamp.Has(format.StampHasHead) || s.in.Size != s.old.Size) {
		f.stamp &^= format.StampIsCopied
	}
	f.storeTable()
	f.storeHistory()
	if f.isHeadChanged {
		f.storeXattr(format.HeadName, f.head)
	}
	if f.isOpenChanged {
		f.storeXattr(format.OpenName, f.open)
	}
	if f.isAdopted {
		f.storeXattr(format.ChangesName, nil)
	}
	f.isHeadChanged, f.isOpenChanged, f.isAdopted = false, false, false
	s.in.NextReaddirPos = uint64(f.stamp.For(s.in.DataVersion))
	s.hasLostSums = s.hasLostSums || f.hasLoss
	return f.err
}

func (f *fileSums) storeTable() {
	if !f.isTableChanged {
		return
	}
	table := f.table
	if table.IsEmpty() {
		table = nil
	}
	f.storeXattr(f.nameOf(format.SumsPrefix, f.tableAt), table)
	f.isTableChanged = false
}

func (f *fileSums) storeHistory() {
	if f.isHistoryChanged {
		f.storeXattr(f.nameOf(format.HistoryPrefix, f.historyAt), f.history)
		f.isHistoryChanged = false
	}
}

func (f *fileSums) storeXattr(name string, val []byte) {
	if f.err == nil {
		f.err = f.o.storeHidden(f.s, name, val)
	}
}
