// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// A merge cannot finish while a range is left, and no other merge can start before it finishes. So
// the server looks for damage wherever work has failed, and moves what a damaged block holds up
// into log trees that are no inputs of this merge. See
// doc/reference/protocol.md#merges-beside-damage.

// asideRetry is how long the log trees that were set aside are no reason for another merge.
const asideRetry = time.Hour

// errSuspect says that the server has to look for damage before a request can be made.
var errSuspect = errors.New("server: the log merge may have met a damaged block")

// keyRange is an inclusive range.
type keyRange struct{ start, end format.Key }

// clip returns the part of r that is in o. ok is false if there is none.
func (r keyRange) clip(o keyRange) (both keyRange, ok bool) {
	if r.start.Less(&o.start) {
		r.start = o.start
	}
	if o.end.Less(&r.end) {
		r.end = o.end
	}
	return r, !r.end.Less(&r.start)
}

// suspect is a range in which work has failed.
type suspect struct {
	keyRange
	blocked bool // it cannot be merged, even if all of its own blocks can be read
}

// knownBlock is a damaged block that the server has found.
type knownBlock struct {
	btree.Lost
	inLog bool
	seq   uint64 // identifies the last merge that has met the block
}

// mergeDamage is what the server knows of damage. None of it is stored: the next server finds it
// again.
type mergeDamage struct {
	busy atomic.Bool // a request runs merger.bypass

	mu       sync.Mutex
	seq      uint64       // identifies the merge that the suspects belong to; guarded by mu
	suspects []suspect    // no request is handed out while there are any; guarded by mu
	known    []knownBlock // guarded by mu
	retry    time.Time    // when the trees that were set aside are due for a merge; guarded by mu
}

// enterLocked begins a merge with the blocks that earlier merges have met, which saves a failed
// request for each of them.
// The caller holds d.mu.
func (d *mergeDamage) enterLocked(seq uint64) {
	if seq <= d.seq {
		return
	}
	d.seq, d.suspects = seq, nil
	for _, k := range d.known {
		d.suspects = append(d.suspects, suspect{keyRange: keyRange{k.Start, k.End}})
	}
}

// add notes that work of the merge seq has failed.
func (d *mergeDamage) add(seq uint64, s suspect) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.enterLocked(seq)
	if seq == d.seq && !slices.Contains(d.suspects, s) {
		d.suspects = append(d.suspects, s)
	}
}

// next returns a range of the merge seq that has to be examined.
func (d *mergeDamage) next(seq uint64) (s suspect, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.enterLocked(seq)
	if seq != d.seq || len(d.suspects) == 0 {
		return s, false
	}
	return d.suspects[0], true
}

// settle removes a range that was examined. After the last one it forgets the blocks that this
// merge could read.
func (d *mergeDamage) settle(seq uint64, s suspect) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if seq != d.seq {
		return
	}
	if d.suspects = slices.DeleteFunc(d.suspects, func(o suspect) bool { return o == s }); len(d.suspects) == 0 {
		d.known = slices.DeleteFunc(d.known, func(k knownBlock) bool { return k.seq != seq })
	}
}

// note records a damaged block, and reports whether it is new.
func (d *mergeDamage) note(k knownBlock) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := slices.IndexFunc(d.known, func(o knownBlock) bool { return o.Ref == k.Ref }); i >= 0 {
		d.known[i] = k
		return false
	}
	d.known = append(d.known, k)
	return true
}

// postpone records that items were set aside just now.
func (d *mergeDamage) postpone() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.retry = time.Now().Add(asideRetry)
}

// waits reports whether a final log tree is no reason for a merge, because that merge would only
// set it aside again.
func (d *mergeDamage) waits(lt *format.LogTrees) bool {
	if !view.IsSetAside(lt.Rid) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Now().Before(d.retry)
}

func (d *mergeDamage) blocks() (list []view.DamagedBlock) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, k := range d.known {
		list = append(list, view.DescribeDamage(&k.Lost, k.inLog))
	}
	return list
}

// unreadable reports whether err may come from a damaged block.
func unreadable(err error) bool { return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ESTALE) }

// bypass is the work of one GET_LOG_MERGE on the suspects. It reads the trees while commits go on.
type bypass struct {
	m      *merger
	ctx    context.Context
	seq    uint64            // identifies the merge
	inputs []format.LogTrees // the inputs that have items
	moved  bool              // it has set something aside
}

// bypass examines all suspects, and sets aside what cannot be merged. It reports whether there
// was anything. It fails with ENOENT if it has to wait for other requests.
func (m *merger) bypass(ctx context.Context) (moved bool, err error) {
	if !m.damage.busy.CompareAndSwap(false, true) {
		return false, syscall.ENOENT
	}
	defer m.damage.busy.Store(false)
	defer m.inputs.forget() // the roots of the inputs may change
	b := bypass{m: m, ctx: ctx}
	for {
		if err := b.load(); err != nil {
			return b.moved, err
		}
		s, ok := m.damage.next(b.seq)
		if !ok {
			return b.moved, nil
		}
		again, err := b.examine(s)
		if err != nil {
			return b.moved, err
		}
		if !again {
			m.damage.settle(b.seq, s)
		}
	}
}

// load finds the merge and its inputs. It commits first, since the last super block lacks the
// changes of a commit that has failed.
func (b *bypass) load() error {
	return b.m.store.Update(b.ctx, func(h *store.Hold) error {
		status, err := runningMerge(h)
		if err != nil {
			return err
		}
		b.seq, b.inputs = status.Seq, nil
		return store.WalkLogTrees(h.Cache, &h.Super().LogsRoot, func(lt *format.LogTrees) error {
			if lt.MergeInput(b.seq) && !lt.ItemRoot.Ref.IsNull() {
				b.inputs = append(b.inputs, *lt)
			}
			return nil
		})
	})
}

// update is a change that needs room blocks, and that is only made while the merge still runs.
func (b *bypass) update(room int, fn func(h *store.Hold, st *format.MergeStatus) error) error {
	waits := 0
	return b.m.store.UpdateUntil(b.ctx, func(h *store.Hold) (bool, error) {
		st, err := runningMerge(h)
		if err != nil {
			return false, err
		}
		if st.Seq != b.seq {
			return false, syscall.ENOENT
		}
		if lacks := room - h.Least(); lacks > 0 && !h.Claim(lacks) {
			if waits++; waits > maxEndWaits {
				return false, fmt.Errorf("server: %d blocks to merge beside damage: %w", room, syscall.ENOSPC)
			}
			return false, nil
		}
		return true, fn(h, &st)
	})
}

// examine handles the damage in one range. again is true if it has to be called again after load.
func (b *bypass) examine(s suspect) (again bool, err error) {
	lost, err := b.lostInputs(s.keyRange)
	if err != nil {
		return false, err
	}
	if len(lost) > 0 {
		return b.isolate(lost)
	}
	blocked, err := b.lostOfMain(s.keyRange)
	if err != nil {
		return false, err
	}
	if s.blocked {
		blocked = append(blocked, s.keyRange)
	}
	for _, r := range blocked {
		if lost, err = b.setAside(r); err != nil {
			return false, err
		}
		if len(lost) > 0 {
			return b.isolate(lost)
		}
	}
	return false, nil
}

// walk is btree.WalkAround. It stops with the request, and without an error after errEnough.
func (b *bypass) walk(root *format.BtreeRoot, r keyRange, fn func(*btree.Item) error) (lost []btree.Lost, err error) {
	err = btree.WalkAround(b.m.store.Cache(), root, &r.start, &r.end, func(it *btree.Item) error {
		if err := b.ctx.Err(); err != nil {
			return err
		}
		return fn(it)
	}, func(l btree.Lost) error {
		lost = append(lost, l)
		_, err := block.ReadSuper(b.m.store.Cache().Device()) // a device that fails as a whole has no damage
		return err
	})
	if err != nil && err != errEnough {
		return nil, fmt.Errorf("server: look for damage from %v on: %w", r.start, err)
	}
	return lost, nil
}

// lostInputs finds the damaged blocks of the inputs in a range, and up to the first item after it,
// as far as the search for the next request reads.
func (b *bypass) lostInputs(r keyRange) (list []lostInput, err error) {
	for i := range b.inputs {
		lost, err := b.walk(&b.inputs[i].ItemRoot, keyRange{r.start, format.KeyMax}, func(it *btree.Item) error {
			if r.end.Less(&it.Key) {
				return errEnough
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		list = addLost(list, &b.inputs[i], lost)
	}
	return list, nil
}

// lostOfMain returns the keys of the damaged blocks of fs_root in a range.
func (b *bypass) lostOfMain(r keyRange) (blocked []keyRange, err error) {
	for {
		root := b.m.store.Written().FSRoot
		lost, err := b.walk(&root, r, func(*btree.Item) error { return nil })
		if err != nil {
			return nil, err
		}
		if len(lost) > 0 && root != b.m.store.Written().FSRoot {
			continue // a splice has freed blocks
		}
		for _, l := range lost {
			b.report(l, false)
			blocked = append(blocked, keyRange{l.Start, l.End})
		}
		return blocked, nil
	}
}

// report tells the log and health of a damaged block.
func (b *bypass) report(l btree.Lost, inLog bool) {
	if b.m.damage.note(knownBlock{l, inLog, b.seq}) {
		b.m.log.Error("a metadata block is damaged, and log merges leave out its keys: "+
			"unmount everywhere and run scoutfs check --salvage", "block", view.DescribeDamage(&l, inLog).String(),
			"err", l.Err)
	}
}
