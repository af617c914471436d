// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "scoutfs/format"

// A move carries the read checksums of the chunks that stay whole. It first compares the other
// chunks with theirs, since they lose them. It compares all chunks if a copy may still heal them.

// lockChecked locks both files of a move, once their ranges have been compared with their
// checksums. Other mounts may have the locks in between.
func (o *op) lockChecked(m *moving) error {
	for {
		from, to := o.addInode(m.From), o.addInode(m.To)
		m.from = &o.inodes[from]
		m.to = &o.inodes[to]
		m.from.data = true
		m.to.data = !m.Stage
		if err := o.lockInodes(); err != nil {
			return err
		}
		for range stepsPerLock {
			if m.Stage || m.checked[0] == toTheEnd && m.checked[1] == toTheEnd {
				return nil
			}
			if err := o.checkMoved(m.from, m.FromOff, m.Len, &m.checked[0], m.isAligned()); err != nil {
				return err
			}
			// The data of To that faces a hole of From stays, but loses its checksums too.
			if err := o.checkMoved(m.to, m.ToOff, m.Len, &m.checked[1], false); err != nil {
				return err
			}
		}
		if err := o.wait.Err(); err != nil {
			return o.lockError(err)
		}
		o.unlock()
	}
}

// checkMoved compares the next blocks of n bytes at off. *next is the first block that is not
// compared yet, or toTheEnd. With isCarried, a file that has no copy needs no comparison.
func (o *op) checkMoved(s *inodeEdit, off, n uint64, next *uint64, isCarried bool) error {
	st := &o.v.stripes[stripeOf(s.ino)]
	st.RLock()
	defer st.RUnlock()
	if err := o.readInode(s.lk, s.ino, &s.in); err != nil {
		return err
	}
	isNeeded := o.sums.load(o, s, true) && (!isCarried || o.sums.firstCopied() != 0)
	if err := o.sums.takeError(); err != nil {
		return err
	}
	first, end, _ := blockRange(off, n)
	first = max(first, *next)
	end = min(end, blocksOf(s.in.Size))
	if !isNeeded || s.in.OfflineBlocks > 0 || first >= end {
		*next = toTheEnd
		return nil
	}
	e, err := o.nextExtent(o.v.engine, s.lk, s.ino, first)
	if notFound(err) || err == nil && e.Iblock >= end {
		*next = toTheEnd
		return nil
	}
	if err != nil {
		return err
	}
	first = max(first, e.Iblock)
	end = min(end, e.end())
	if e.written() {
		end = min(end, first+maxStep)
		if err := o.checkBlocks(s, first, end); err != nil {
			return o.awaitHealing(err, waitWrite)
		}
	}
	*next = end
	return nil
}

// isAligned reports whether the chunks of From become chunks of To.
func (m *moving) isAligned() bool { return (m.FromOff-m.ToOff)%format.ChunkSize == 0 }

// carriedSum is the checksum of a chunk at an offset of To.
type carriedSum struct {
	off    uint64
	length uint64
	stored uint32
}

// prepareMove is prepareChange for both files of a step that moves some extents.
func (o *op) prepareMove(m *moving, parts []Extent) error {
	off := parts[0].Iblock << format.SmallShift
	end := min(parts[len(parts)-1].end()<<format.SmallShift, m.from.in.Size)
	if err := o.takeCarried(m, parts, off, end); err != nil {
		return err
	}
	if err := o.prepareChange(m.from, dataChange{off: off, end: end, waits: waitWrite, isMove: true}); err != nil {
		return err
	}
	if m.Stage {
		return o.loadChangeLog(m.to, true)
	}
	m.spreadsDamage = m.from.log != nil && m.from.log.damage.NeedsDecision
	shift := m.ToOff - m.FromOff
	return o.prepareChange(m.to, dataChange{
		off: off + shift, end: end + shift, waits: waitWrite, isMove: true, isOpaque: true,
	})
}

// takeCarried sets m.carried for the extents with the bytes [off, end) of From. Of an aligned move
// it checks the chunks that are not carried.
func (o *op) takeCarried(m *moving, parts []Extent, off, end uint64) error {
	m.carried = m.carried[:0]
	if err := o.loadChangeLog(m.from, true); err != nil || m.from.log == nil || !m.isAligned() {
		return err
	}
	f, isDamaged := &m.from.log.sums, o.isDamaged(m.from)
	f.settleOpen()
	var written spans
	for _, p := range parts {
		if p.written() {
			written.add(span{p.Iblock, p.end()})
		}
	}
	for at := chunkStart(off); at < end; at += format.ChunkSize {
		stored, blocks := f.at(at), blocksAt(at, int(f.lengthOf(at)))
		i, j := written.around(blocks)
		isWhole := j == i+1 && written[i].from <= blocks.from && blocks.to <= written[i].to
		switch {
		case stored == 0:
		case isWhole && !isDamaged:
			m.carried = append(m.carried, carriedSum{at - m.FromOff + m.ToOff, f.lengthOf(at), stored})
		case !m.Stage:
			if err := o.checkBlocks(m.from, blocks.from, blocks.to); err != nil {
				return o.awaitHealing(err, waitWrite)
			}
		}
	}
	return f.err
}

// giveCarried precedes the last change of To in a step, when that has its new size and version.
func (o *op) giveCarried(m *moving) error {
	if m.to.log == nil || m.to.log.sums.stamp == 0 {
		return nil
	}
	f := &m.to.log.sums
	f.resize(m.to.in.Size)
	if m.Stage {
		f.markCopied()
	}
	if m.Stage && f.size != m.to.old.Size { // it has got bytes behind its end
		f.put(f.size-1, 0)
	}
	for _, c := range m.carried {
		if f.lengthOf(c.off) == c.length {
			f.renew(c.off, c.stored, m.to.in.DataVersion)
		}
	}
	return f.store()
}

// recordMove is recordChange for one file of a move. The destination becomes damaged if the source
// has damage that the checksums may not have shown.
func (o *op) recordMove(m *moving, s *inodeEdit) error {
	if s == m.to {
		if err := o.giveCarried(m); err != nil || m.Stage {
			return err
		}
	}
	if err := o.recordChange(s, 0); err != nil {
		return err
	}
	if s != m.to || !m.spreadsDamage {
		return nil
	}
	damage := format.Damage{Version: m.to.in.DataVersion, NeedsDecision: true}
	return o.storeHidden(m.to, format.DamageName, []byte(damage.String()))
}
