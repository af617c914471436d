// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "scoutfs/format"

// Moved blocks leave their read checksums behind, so a move compares them first.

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
			if err := o.checkMoved(m.from, m.FromOff, m.Len, &m.checked[0]); err != nil {
				return err
			}
			// The data of To that faces a hole of From stays, but loses its checksums too.
			if err := o.checkMoved(m.to, m.ToOff, m.Len, &m.checked[1]); err != nil {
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
// compared yet, or toTheEnd.
func (o *op) checkMoved(s *inodeEdit, off, n uint64, next *uint64) error {
	st := &o.v.stripes[stripeOf(s.ino)]
	st.RLock()
	defer st.RUnlock()
	if err := o.readInode(s.lk, s.ino, &s.in); err != nil {
		return err
	}
	if err := o.loadChangeLog(s, true); err != nil {
		return err
	}
	first, end, _ := blockRange(off, n)
	first = max(first, *next)
	end = min(end, blocksOf(s.in.Size))
	if s.log == nil || s.log.changes == nil || s.in.OfflineBlocks > 0 || first >= end {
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
		if _, err := o.checkBlocks(s, first, end); err != nil {
			return o.awaitHealing(err, waitWrite)
		}
	}
	*next = end
	return nil
}

// prepareMove is prepareChange for both files of a move.
func (o *op) prepareMove(m *moving) error {
	n := min(m.Len, m.from.in.Size-m.FromOff)
	if err := o.prepareChange(m.from, m.FromOff, m.FromOff+n, waitWrite); err != nil || m.Stage {
		return err
	}
	m.spreadsDamage = m.from.log != nil && m.from.log.damage.NeedsDecision
	return o.prepareChange(m.to, m.ToOff, m.ToOff+n, waitWrite)
}

// recordMove is recordChange for one file of a move. The destination becomes damaged if the source
// has damage that the checksums may not have shown.
func (o *op) recordMove(m *moving, s *inodeEdit) error {
	if err := o.recordChange(s, 0); err != nil {
		return err
	}
	if s != m.to || !m.spreadsDamage {
		return nil
	}
	damage := format.Damage{Version: m.to.in.DataVersion, NeedsDecision: true}
	return o.storeHidden(m.to, format.DamageName, []byte(damage.String()))
}
