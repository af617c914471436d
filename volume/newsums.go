// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"scoutfs/format"
)

// This file computes the read checksums of bytes that enter a file, in the step that stores them.
// It never reads the device, so that what the device loses stays visible.

// hasData reports whether the bytes [off, end) of a file lie in a written or an offline block.
func (f *fileSums) hasData(off, end uint64) bool {
	o, s := f.o, f.s
	for b := off >> format.SmallShift; off < end && b < blocksOf(end); {
		e, err := o.nextExtent(o.v.engine, s.lk, s.ino, b)
		if notFound(err) || err == nil && e.Iblock >= blocksOf(end) {
			break
		}
		if err != nil {
			f.err = err
			return true
		}
		if e.written() || e.offline() > 0 {
			return true
		}
		b = e.end()
	}
	return false
}

// toContinue returns the checksum of the chunk with an offset, if that is known. isNew says that
// the chunk has had none, and has only zeros.
func (f *fileSums) toContinue(off uint64) (sum uint32, isKnown, isNew bool) {
	if stored := f.at(off); stored != 0 {
		return stored, stored != format.Stored(0), false // two checksums share that form
	}
	start, n := chunkStart(off), f.lengthOf(off)
	if f.hasData(start, start+n) {
		return 0, false, false
	}
	return format.AddZeros(0, n), true, true
}

// resize cuts the file, or extends it with zeros. The chunks that a cut touches must have lost
// their checksums.
func (f *fileSums) resize(size uint64) {
	old := f.size
	if size < old {
		f.size = size
		f.takeLast()
	}
	if size <= old {
		return
	}
	if n := min(size-old, -old%format.ChunkSize); n > 0 && f.stamp.Sum() > format.Stored(0) {
		f.put(old-1, format.Stored(format.AddZeros(f.stamp.Sum(), n)))
	} else if n > 0 {
		f.put(old-1, 0)
	}
	stored := f.stamp.Sum()
	f.size = size
	if old > 0 && !f.isLast(old-1) {
		f.putInTable(old-1, stored)
		stored = 0
	}
	f.stamp = f.stamp.WithSum(stored)
}

// add takes bytes that a step writes at off, before it stores their extents. They have a data
// version. Chunks in which they replace other data have lost their checksums, and get none.
func (f *fileSums) add(off uint64, data []byte, version uint64) {
	for len(data) > 0 {
		n := min(uint64(len(data)), format.ChunkSize-off%format.ChunkSize)
		if off < f.size {
			n = min(n, f.size-off)
			f.addToHole(off, data[:n], version)
		} else {
			f.addToEnd(off, data[:n], version)
		}
		off, data = off+n, data[n:]
	}
}

func (f *fileSums) addToHole(off uint64, b []byte, version uint64) {
	start, n := chunkStart(off), f.lengthOf(off)
	if uint64(len(b)) == n {
		if !f.hasData(start, start+n) {
			f.set(off, format.ChunkSum(0, b), version)
		}
		return
	}
	sum, isKnown, _ := f.toContinue(off)
	if isKnown {
		f.set(off, format.ReplaceZeros(sum, b, start+n-off-uint64(len(b))), version)
	} else {
		f.put(off, 0)
	}
}

func (f *fileSums) addToEnd(off uint64, b []byte, version uint64) {
	f.resize(off)
	sum, isKnown, isNew := uint32(0), true, true
	if off%format.ChunkSize == 0 {
		f.resize(off + 1) // the last checksum goes to its table
	} else {
		sum, isKnown, isNew = f.toContinue(off - 1)
	}
	f.size = off + uint64(len(b))
	switch {
	case !isKnown:
		f.put(off, 0)
	case isNew:
		f.set(off, format.ChunkSum(sum, b), version)
	default: // a copy still has the start of the chunk
		f.put(off, format.Stored(format.ChunkSum(sum, b)))
	}
}

// continuesLastSum reports whether a write of the bytes [off, end) only extends the last chunk and
// its checksum, so that it needs no [changeLog]. That is the way of most small appends.
func (o *op) continuesLastSum(s *inodeEdit, off, end uint64) bool {
	in, known := &s.in, &o.v.versions
	if off != in.Size || off == 0 || chunkStart(off-1) != chunkStart(end-1) {
		return false
	}
	stamp := format.StampOf(in)
	isUnmarked := in.NextXattrID == 0 ||
		in.NextXattrID < markedIDs && known.withoutDamage.has(s.ino) && known.withoutAppends.has(s.ino)
	return stamp.Sum() > format.Stored(0) && !stamp.Has(format.StampIsCopied) && isUnmarked && !o.v.doubt.covers(in)
}

// continueLastSum stamps the inode for the next data version, which appends b.
func (s *inodeEdit) continueLastSum(b []byte) {
	stamp := format.Stamp(s.in.NextReaddirPos)
	stamp = stamp.WithSum(format.Stored(format.ChunkSum(stamp.Sum(), b)))
	s.in.NextReaddirPos = uint64(stamp.For(s.in.DataVersion + 1))
}

// sumWritten is [fileSums.add] for a write that prepareChange has seen.
func (s *inodeEdit) sumWritten(off uint64, data []byte) {
	if l := s.log; l != nil && l.sums.stamp != 0 && !l.isOpaque {
		l.sums.add(off, data, s.in.DataVersion+1)
	}
}

// addStaged takes bytes of a copy of the present data version. A part of a chunk leaves its
// checksum alone, unless it fills a hole.
func (f *fileSums) addStaged(off uint64, data []byte) {
	f.markCopied()
	version := f.s.in.DataVersion
	for len(data) > 0 {
		n := min(uint64(len(data)), format.ChunkSize-off%format.ChunkSize)
		if n == f.lengthOf(off) {
			f.renew(off, format.ChunkSum(0, data[:n]), version)
		} else if !f.hasData(off, off+n) {
			f.addToHole(off, data[:n], version)
		}
		off, data = off+n, data[n:]
	}
}

// renew is [fileSums.set], unless the chunk has that checksum and so keeps its history.
func (f *fileSums) renew(off uint64, sum uint32, version uint64) {
	if f.at(off) != format.Stored(sum) {
		f.set(off, sum, version)
	}
}

// beginSums loads the checksums of a file that gets new data, and reports whether it has any to
// keep. Only a volume with an archive gives them to a file that has none.
func (o *op) beginSums(f *fileSums, s *inodeEdit) bool {
	return f.load(o, s, true) || o.v.archive.exists.Load() && f.begin()
}

// sumStaged follows the transfer of a stage.
func (o *op) sumStaged(s *inodeEdit, version, off uint64, data []byte) error {
	f := &o.sums
	if version == s.in.DataVersion && o.beginSums(f, s) {
		f.addStaged(off, data)
		return f.store()
	}
	return nil
}

// sumNewFile is for a file that is made with all of its data.
func (o *op) sumNewFile(s *inodeEdit, data []byte) error {
	if !o.v.archive.exists.Load() {
		return nil
	}
	f := &o.sums
	f.sumsState = sumsState{o: o, s: s, mayWait: true, stamp: format.StampIsValid}
	f.add(0, data, s.in.DataVersion)
	return f.store()
}
