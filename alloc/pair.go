// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package alloc

import (
	"fmt"
	"slices"

	"scoutfs/base/invariants"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// freshFreedBelow is the number of free slots below which the first use in a
// transaction starts a new freed block. See doc/reference/format.md#transaction-lists.
const freshFreedBelow = 2046

// Pair is one transaction's use of a list of blocks to allocate and a list of
// blocks freed. Only the first block of each list is used. It implements
// [btree.Allocator] and [Roomer]. It belongs to one transaction at a time and
// is not safe for concurrent use. See doc/reference/format.md#transaction-lists.
type Pair struct {
	c            *block.Cache
	w            *block.Writer
	avail, freed format.AllocList
	ab, fb       *block.Block // the dirty heads, pinned; nil before Prepare
	entries      []uint64     // a buffer in which Prepare sorts, kept for reuse
	kept         int          // see Keep
}

var (
	_ btree.Allocator = (*Pair)(nil)
	_ Roomer          = (*Pair)(nil)
)

// NewPair starts a transaction that writes its list blocks with w.
func NewPair(c *block.Cache, w *block.Writer, avail, freed format.AllocList) *Pair {
	return &Pair{c: c, w: w, avail: whole(avail), freed: whole(freed)}
}

// Reset starts the next transaction with the given lists. The blocks of the
// one before must have been written or discarded.
func (p *Pair) Reset(w *block.Writer, avail, freed format.AllocList) {
	p.Close()
	p.w, p.avail, p.freed = w, whole(avail), whole(freed)
	p.kept = 0
}

// Keep sets the n blocks aside that the transaction would allocate last. They stay in the list, and
// so stay free. The first block of the list must have more than n+2 entries.
func (p *Pair) Keep(n int) { p.kept = n }

// Kept returns those blocks. They depend only on the list with which the transaction has begun.
func (p *Pair) Kept() ([]format.Blkno, error) {
	if err := p.Prepare(); err != nil {
		return nil, err
	}
	entries := live(overlayList(p.ab))
	blknos := make([]format.Blkno, p.kept)
	for i, e := range entries[len(entries)-p.kept:] {
		blknos[i] = format.Blkno(e)
	}
	return blknos, nil
}

// Close releases the list blocks. The pair's lists do not change.
func (p *Pair) Close() {
	if p.ab != nil {
		p.ab.Release()
		p.fb.Release()
		p.ab, p.fb = nil, nil
	}
}

// Avail is the current head of the list of blocks to allocate.
func (p *Pair) Avail() format.AllocList { return p.avail }

// Freed is the current head of the list of freed blocks.
func (p *Pair) Freed() format.AllocList { return p.freed }

// Dirty reports whether anything was allocated or freed since the last write
// of the writer's blocks.
func (p *Pair) Dirty() bool { return p.ab != nil && p.w.IsDirty(p.ab) }

// Room is how many more blocks this transaction can allocate and free. Before the first
// use it subtracts the blocks that [Pair.Prepare] takes.
// See doc/reference/protocol.md#commit-budget.
func (p *Pair) Room() (avail, freed int) {
	avail, freed = int(p.avail.FirstNr)-p.kept, format.AllocListNr-int(p.freed.FirstNr)
	if p.Dirty() {
		return avail, freed
	}
	if freed < freshFreedBelow {
		freed = format.AllocListNr
	}
	return max(avail-2, 0), freed - 2
}

// AllocBlock takes a block that was free before this transaction. It returns
// ErrNoSpace if the first avail block is empty, ErrAgain if there are too few blocks for
// the first use.
func (p *Pair) AllocBlock() (format.Blkno, error) {
	if err := p.Prepare(); err != nil {
		return 0, err
	}
	l := overlayList(p.ab)
	if int(l.Nr) <= p.kept {
		return 0, fmt.Errorf("alloc: take block: %w", ErrNoSpace)
	}
	e := l.Blknos[l.Start]
	if err := checkEntry(p.c, e); err != nil {
		return 0, err
	}
	popFront(l, 1)
	p.avail.FirstNr--
	p.avail.TotalNr--
	return format.Blkno(e), nil
}

// FreeBlock notes that the last written tree does not need blkno once this
// transaction is durable. It returns ErrNoSpace if the freed block is full.
// The caller takes care of the block's own dirty contents.
func (p *Pair) FreeBlock(blkno format.Blkno) error {
	if err := checkEntry(p.c, uint64(blkno)); err != nil {
		return err
	}
	if err := p.Prepare(); err != nil {
		return err
	}
	l := overlayList(p.fb)
	if l.Nr == format.AllocListNr {
		return fmt.Errorf("alloc: free block %d: %w", blkno, ErrNoSpace)
	}
	if invariants.Enabled {
		invariants.Check(!slices.Contains(live(l), uint64(blkno)), "alloc: block %d freed twice", blkno)
	}
	p.pushFreed(blkno)
	return nil
}

func (p *Pair) pushFreed(blkno format.Blkno) {
	push(overlayList(p.fb), blkno)
	p.freed.FirstNr++
	p.freed.TotalNr++
}

// headPlan has the changes of the lists for the first use of a pair.
type headPlan struct {
	avail   *block.Block     // first avail block that stays in the list; nil if it has no block
	list    format.AllocList // avail from that block on
	loose   []uint64         // the entries of the blocks before avail, at most one from each
	emptied []format.Blkno   // the blocks that held the loose entries
}

// Prepare makes the first blocks of both lists dirty, which the first
// AllocBlock or FreeBlock does by itself. It is idempotent. If a commit fails after the
// blocks were written and the transaction continues, Prepare copies them again. It returns
// ErrNoSpace if the avail list has less than the two blocks that this takes;
// on error nothing has changed. See doc/reference/format.md#transaction-lists.
func (p *Pair) Prepare() error {
	if p.Dirty() {
		return nil
	}
	p.Close()
	if p.avail.TotalNr < 2 {
		return fmt.Errorf("alloc: start transaction: %w", ErrNoSpace)
	}
	plan, err := p.planAvail()
	if err != nil {
		return err
	}
	defer plan.avail.Release()
	freed, err := p.readFreed()
	if err != nil {
		return err
	}
	if freed != nil {
		defer freed.Release()
	}
	entries := live(overlayList(plan.avail))
	if len(plan.loose) > 0 || !ascending(entries) {
		p.entries = append(append(p.entries[:0], plan.loose...), entries...)
		slices.Sort(p.entries)
		entries = p.entries
	}
	// sorted, so that all between are in range too
	for _, e := range []uint64{entries[0], entries[len(entries)-1]} {
		if err := checkEntry(p.c, e); err != nil {
			return err
		}
	}
	p.install(plan, freed, entries)
	return nil
}

// ascending reports whether the entries of a list block are sorted, as each transaction leaves
// them. It is not instrumented, because the race detector does not look at the memory of blocks.
//
//go:norace
func ascending(entries []uint64) bool {
	for i := 1; i < len(entries); i++ {
		if entries[i] < entries[i-1] {
			return false
		}
	}
	return true
}

// planAvail finds the first block of the avail list that has enough entries
// together with those of the blocks before it, so that a nearly empty first block
// does not make the whole list unusable.
func (p *Pair) planAvail() (*headPlan, error) {
	plan := &headPlan{list: p.avail}
	for {
		b, err := readHead(p.c, &plan.list)
		if err != nil {
			return nil, err
		}
		nr := len(live(overlayList(b))) + len(plan.loose)
		if nr >= 2 {
			plan.avail = b
			return plan, nil
		}
		next, err := headAfter(p.c, &plan.list, b)
		if err == nil && (next.Ref.IsNull() || len(plan.emptied) == moveReserve) {
			err = fmt.Errorf("alloc: start transaction: %w", ErrNoSpace)
		}
		if err != nil {
			b.Release()
			return nil, err
		}
		plan.loose = append(plan.loose, live(overlayList(b))...)
		plan.emptied = append(plan.emptied, b.Blkno())
		plan.list = next
		b.Release()
	}
}

// readFreed returns the freed list's first block if Prepare has to copy it, nil if Prepare
// has to put a new one in front.
func (p *Pair) readFreed() (*block.Block, error) {
	if p.freed.Ref.IsNull() {
		return nil, nil
	}
	b, err := readHead(p.c, &p.freed)
	if err != nil {
		return nil, err
	}
	if format.AllocListNr-p.freed.FirstNr < freshFreedBelow {
		b.Release()
		return nil, nil
	}
	return b, nil
}

// install makes the new heads. entries are the sorted entries of the avail
// list's new first block; the first two become the places of the heads.
func (p *Pair) install(plan *headPlan, freed *block.Block, entries []uint64) {
	p.ab = p.w.Copy(plan.avail, format.Blkno(entries[0]))
	l := overlayList(p.ab)
	l.Start = 0
	l.Nr = uint32(copy(l.Blknos[:], entries[2:]))
	p.avail = format.AllocList{
		Ref: p.ab.Ref(), FirstNr: l.Nr, Flags: p.avail.Flags,
		TotalNr: plan.list.TotalNr + uint64(len(plan.loose)) - 2,
	}
	if freed != nil {
		p.fb = p.w.Copy(freed, format.Blkno(entries[1]))
	} else {
		p.fb = p.w.New(format.Blkno(entries[1]), ListKind)
		overlayList(p.fb).Next = p.freed.Ref
		p.freed.FirstNr = 0
	}
	p.freed.Ref = p.fb.Ref()
	p.pushFreed(plan.avail.Blkno())
	for _, blkno := range plan.emptied {
		p.pushFreed(blkno)
	}
	if freed != nil {
		p.pushFreed(freed.Blkno())
	}
}
