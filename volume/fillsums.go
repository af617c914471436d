// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"math"
	"slices"
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/txn"
)

// This file has what the archiver does with read checksums. Its reads give them to the chunks that
// lack them, it asks which chunks a copy has, and it can remove them all.

const (
	sumsPerStep   = 64      // how many tables one transaction changes at most
	chunksPerCall = 1 << 16 // how many chunks [Volume.Gaps] looks at
)

// changeSums runs fn in a step that changes only the checksums of a file, if that has a stamp
// afterwards. The file keeps its place in the indexes, since an agent would otherwise look at it
// again.
func (o *op) changeSums(s *inodeEdit, kind txn.Kind, fn func(*fileSums) error) error {
	return o.changeItems(kind, func() error {
		f := &o.logs[0].sums
		f.load(o, s, true)
		if err := o.checkAlive(s); err != nil {
			return err
		}
		if err := fn(f); err != nil {
			return err
		}
		return o.storeSums(f)
	})
}

// storeSums ends a step that has changed nothing else.
func (o *op) storeSums(f *fileSums) error {
	s := f.s
	if err := f.store(); err != nil || s.in == s.old {
		return err
	}
	key := format.KeyInode(s.ino)
	return o.tx.Update(s.lk, &key, format.Bytes(&s.in)[:format.InodeSize(o.v.vers)])
}

// lookAtSums calls fn with the checksums of a file, which must not be changed.
func (v *Volume) lookAtSums(c *Caller, ino format.Ino, fn func(*fileSums)) error {
	o := v.start(c)
	defer o.end()
	lk, err := o.lockRead(ino)
	if err != nil {
		return err
	}
	st := &v.stripes[stripeOf(ino)]
	st.RLock()
	defer st.RUnlock()
	s := &o.inodes[o.addInode(ino)]
	s.lk = lk
	if err := o.readInode(lk, ino, &s.in); err != nil {
		return err
	}
	o.sums.load(o, s, true)
	fn(&o.sums)
	return o.sums.err
}

// SumRead follows a checked read of the archiver, which has got data at off. It gives checksums to
// the chunks there that lack them, unless the file has another data version than the one that the
// caller has got from [Volume.GetVersion] before the read. With version 0 it reads those chunks
// again, while it keeps writes out. A file does without checksums if they cannot be stored.
func (v *Volume) SumRead(c *Caller, ino format.Ino, version uint64, off int64, data []byte) {
	first, end := chunkStart(uint64(off)), uint64(off)+uint64(len(data))
	var isLacking, needsSweep bool
	err := v.lookAtSums(c, ino, func(f *fileSums) {
		f.settleOpen()
		needsSweep = !f.stamp.Has(format.StampIsCopied) || f.hasHead() && !f.head.IsEmpty() || f.isOpenChanged
		needsSweep = needsSweep && f.s.in.NextXattrID != 0
		isLacking = needsSweep || f.firstCopied() == 0
		for at := first; at < end && !isLacking; at += format.ChunkSize {
			isLacking = f.at(at) == 0
		}
	})
	if !isLacking || len(data) == 0 || v.readOnly {
		return
	}
	o := v.start(c)
	defer o.end()
	s, lockErr := o.lockInode(ino)
	if err = cmp.Or(err, lockErr); err == nil && needsSweep {
		err = o.sweepSums(s)
	}
	if err == nil {
		err = o.changeSums(s, txn.Allocating, func(f *fileSums) error { return f.fill(version, uint64(off), data) })
	}
	if err != nil && err != syscall.ESTALE && err != syscall.EINTR {
		v.rare.Warn("sums", "a part of a file gets no read checksums until the next scrub", "ino", ino, "err", err)
	}
}

// fill is the step of [Volume.SumRead].
func (f *fileSums) fill(version, off uint64, data []byte) error {
	o, s := f.o, f.s
	if version != 0 && version != s.in.DataVersion || !f.begin() {
		return nil
	}
	f.settleOpen()
	f.markCopied()
	end := min(off+uint64(len(data)), f.size)
	for at := chunkStart(off); at < end; at += format.ChunkSize {
		n := f.lengthOf(at)
		_, isOffline, err := o.firstOffline(s, at>>format.SmallShift, blocksOf(at+n))
		if err != nil {
			return err
		}
		if isOffline || f.at(at) != 0 {
			continue
		}
		var sum uint32
		if version != 0 && off <= at && at+n <= end {
			sum = format.ChunkSum(0, data[at-off:][:n])
		} else if sum, err = o.sumOnDevice(s, at, n); err != nil {
			return err
		}
		f.set(at, sum, s.in.DataVersion)
	}
	return nil
}

func (o *op) sumOnDevice(s *inodeEdit, off, n uint64) (uint32, error) {
	buf := block.AlignedBuf(int(blocksOf(n)) << format.SmallShift)
	defer block.FreeBuf(buf)
	o.ops = o.ops[:0]
	if err := o.addReads(s.lk, s.ino, off>>format.SmallShift, blocksOf(off+n), buf); err != nil {
		return 0, err
	}
	err := o.doOps()
	return format.ChunkSum(0, buf[:n]), err
}

// sweepSums removes the xattrs that no longer count, and turns the runs of the head into empty
// entries of the tables, which can be filled again.
func (o *op) sweepSums(s *inodeEdit) error {
	var runs format.Changes // those of the head at the start
	key, more := format.KeyXattr(s.ino, 0, 0, 0), true
	for isFirst := true; more; isFirst = false {
		err := o.changeSums(s, txn.Freeing, func(f *fileSums) error {
			f.settleOpen()
			if isFirst && f.hasHead() {
				runs = slices.Clone(f.head)
			}
			for n := 0; n < sumsPerStep && more; n++ {
				name, err := o.nextXattr(s.lk, &key)
				if more = err == nil; !more && !notFound(err) {
					return err
				}
				if more && format.IsOfSums(name) {
					f.sweep(string(name))
				}
				key, _ = afterXattr(key)
			}
			if !more && f.hasHead() && !f.head.IsEmpty() && f.head.HasRunsOf(runs) {
				f.head, f.isHeadChanged = f.head.WithoutRuns(), true
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// sweep deals with one xattr.
func (f *fileSums) sweep(name string) {
	counts := name == format.HeadName && f.hasHead() || name == format.OpenName && f.open != nil
	if off, ok := format.ParseTableName(name, format.HistoryPrefix); ok && f.hasHead() {
		f.loadHistory(off)
		counts = off < f.size && !format.Sums(f.history).IsEmpty()
	}
	if off, ok := format.ParseTableName(name, format.SumsPrefix); ok && f.hasHead() {
		f.loadTable(off)
		for at := off; at < off+format.TableSpan && f.head.Touches(at, off+format.TableSpan); at += format.ChunkSize {
			if f.head.Touches(at, at+1) {
				f.putInTable(at, 0)
			}
		}
		counts = !f.table.IsEmpty()
	}
	if !counts {
		f.storeXattr(name, nil)
	}
}

// removeSums removes all checksums of a file.
func (o *op) removeSums(s *inodeEdit) error {
	err := o.changeFull(nil, txn.Freeing, func() error {
		f := &o.logs[0].sums
		hasAny := f.load(o, s, true)
		if err := cmp.Or(o.checkAlive(s), f.err); err != nil || !hasAny {
			return err
		}
		f.reset()
		if err := f.store(); err != nil {
			return err
		}
		s.in.Version++
		return o.writeInode(s)
	})
	if err != nil || s.in.NextXattrID == 0 {
		return err
	}
	return o.sweepSums(s)
}

// releaseSums removes the tables of a file that is all offline. A recall brings them back.
func (o *op) releaseSums(s *inodeEdit) error {
	isStamped := format.StampOf(&s.in) != 0
	if s.in.NextXattrID == 0 || isStamped && !format.StampOf(&s.in).Has(format.StampHasHead) {
		return nil
	}
	if _, _, err := o.findXattr(s.lk, s.ino, format.FirstSums); !isStamped && err == errNoAttr {
		return nil
	}
	return o.removeSums(s)
}

// Gaps returns the data of a file from an offset on that lacks checksums, or has changed since a
// data version. Version 0 stands for the present one. The next call continues at the end of the
// last gap, which may be empty. There are none at the end of the file.
func (v *Volume) Gaps(c *Caller, ino format.Ino, version, off uint64) (list []format.Gap, _ error) {
	err := v.lookAtSums(c, ino, func(f *fileSums) {
		o, s, version := f.o, f.s, cmp.Or(version, math.MaxUint64)
		for n := 0; off < f.size; n++ {
			if n == chunksPerCall || len(list) == format.MaxGaps-1 {
				list = append(list, format.Gap{Off: off, End: off})
				return
			}
			e, err := o.nextExtent(v.engine, s.lk, ino, off>>format.SmallShift)
			if err != nil {
				if !notFound(err) {
					f.err = err
				}
				return
			}
			start := max(off, e.Iblock<<format.SmallShift)
			if off = min(e.end(), blocksOf(f.size)) << format.SmallShift; !e.written() || start >= f.size {
				off = max(off, start)
				continue
			}
			off = min(off, chunkStart(start)+format.ChunkSize, f.size)
			switch last := len(list) - 1; {
			case f.isInCopy(start, version):
			case last >= 0 && list[last].End == start:
				list[last].End = off
			default:
				list = append(list, format.Gap{Off: start, End: off})
			}
		}
	})
	return list, err
}

// eachOfSummary is [format.EachOfSummary].
func (f *fileSums) eachOfSummary(fn func(name string, val []byte) bool) bool {
	return format.EachOfSummary(f.firstCopied(), f.s.in.DataVersion, fn)
}
