// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/format"
	"scoutfs/txn"
)

// The blocks that a READ gives to the holes of a mappable file are only lent, since a program may
// never store to these pages. The mount takes back those that are still unwritten, after it has
// dropped their pages. That happens at a close, before the write lock goes, before a look at the
// holes, when space runs out, and when many newer ones were lent. After a crash they stay
// preallocated. See doc/design/locking.md#pages-that-programs-may-write-to.

// generationBlocks is how many blocks a file may borrow before the earlier ones are taken back:
// 256 MiB. The kernel has written most of the earlier pages by then, if they were dirty.
const generationBlocks = 1 << 16

// loans are the files that have a [loan].
type loans struct {
	n atomic.Int32 // length of files

	mu    sync.Mutex
	files map[format.Ino]*loan // guarded by mu
}

// loan is the unwritten blocks of a file of which the kernel may have pages.
type loan struct {
	returning sync.Mutex // lets one return run at a time; taken under the cluster lock

	// The mutex of the loans guards the rest. Additions also need the stripe of the file.
	young, old spans  // the blocks that may have pages, in two generations
	lent       spans  // the blocks that were holes
	borrowed   uint64 // the blocks that were lent since young began
}

// with calls fn under the mutex, for a file that has a loan or gets one.
func (a *loans) with(ino format.Ino, fn func(*loan)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.files == nil {
		a.files = make(map[format.Ino]*loan)
	}
	if a.files[ino] == nil {
		a.files[ino] = new(loan)
		a.n.Add(1)
	}
	fn(a.files[ino])
}

// find returns nil if a file has no loan.
func (a *loans) find(ino format.Ino) *loan {
	if a.n.Load() == 0 {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.files[ino]
}

// keep leaves the blocks x to a file for good, because a program has asked for them.
func (a *loans) keep(ino format.Ino, x span) {
	if l := a.find(ino); l != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		l.lent.remove(x)
	}
}

// notePaged precedes the reply that gives the kernel pages of unwritten blocks.
func (v *Volume) notePaged(ino format.Ino, x span) {
	v.loans.with(ino, func(l *loan) { l.young.add(x) })
}

// noteLent is called by the step that preallocates the blocks x.
func (v *Volume) noteLent(ino format.Ino, x span) {
	v.loans.with(ino, func(l *loan) {
		l.young.add(x)
		l.lent.add(x)
		before := l.borrowed
		l.borrowed += x.to - x.from
		if before < generationBlocks && l.borrowed >= generationBlocks {
			v.bg.Go(func() { // it may wait for the pages of this READ
				v.work.Enter(v.stopped)
				defer v.work.Leave()
				v.returnBlocks(ino, false)
			})
		}
	})
}

// ReturnBlocks has the pages of a file's unwritten blocks written back, and frees the lent blocks
// that are unwritten even then. So the extents show all that programs have stored to its holes.
func (v *Volume) ReturnBlocks(ino format.Ino) { v.returnBlocks(ino, true) }

// returnAllBlocks is ReturnBlocks for all files. It reports whether that has freed any.
func (v *Volume) returnAllBlocks() (hasFreed bool) {
	v.loans.mu.Lock()
	inos := slices.Collect(maps.Keys(v.loans.files))
	v.loans.mu.Unlock()
	for _, ino := range inos {
		hasFreed = v.returnBlocks(ino, true) || hasFreed
	}
	return hasFreed
}

// returnBlocks takes back the old generation, or both. It also runs within a revocation.
func (v *Volume) returnBlocks(ino format.Ino, both bool) (hasFreed bool) {
	l := v.loans.find(ino)
	if l == nil {
		return false
	}
	o := v.start(&Caller{Cancel: v.stopped})
	defer o.end()
	s := &o.inodes[o.addInode(ino)]
	var err error
	if s.lk, err = v.locks.AcquirePage(&o.wait, ino, format.LockWrite); err != nil {
		return false // the mount has ended
	}
	o.push(s.lk, format.LockWrite)
	l.returning.Lock()
	defer l.returning.Unlock()
	due := v.loans.age(l, both)
	defer v.loans.forget(ino, l, due)
	hasFreed, err = o.takeBack(s, l, due)
	if err != nil {
		v.rare.Warn("loan", "volume: holes of a mapped file keep their blocks: free them with fallocate --dig-holes",
			"ino", uint64(ino), "err", err)
	}
	return hasFreed
}

// age begins a new generation, and returns the blocks whose pages have to go.
func (a *loans) age(l *loan, both bool) (due spans) {
	a.mu.Lock()
	defer a.mu.Unlock()
	due = l.old
	l.old = l.young
	l.young = nil
	l.borrowed = 0
	if both {
		for _, x := range l.old {
			due.add(x)
		}
		l.old = nil
	}
	return due
}

// unused returns the lent blocks in x that have got no pages since they became due.
func (a *loans) unused(l *loan, x span) spans {
	a.mu.Lock()
	defer a.mu.Unlock()
	return l.unusedLocked(x)
}

func (l *loan) unusedLocked(x span) spans {
	unused := l.lent.within(x)
	for _, paged := range slices.Concat(l.young.within(x), l.old.within(x)) {
		unused.remove(paged)
	}
	return unused
}

// forget ends the loan of the blocks that were due, unless they have pages again.
func (a *loans) forget(ino format.Ino, l *loan, due spans) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, x := range due {
		for _, y := range l.unusedLocked(x) {
			l.lent.remove(y)
		}
	}
	if len(l.young) == 0 && len(l.old) == 0 && a.files[ino] == l {
		delete(a.files, ino)
		a.n.Add(-1)
	}
}

// takeBack drops the pages of the unwritten blocks among due, and frees those that were lent.
func (o *op) takeBack(s *inodeEdit, l *loan, due spans) (hasFreed bool, _ error) {
	unwritten, err := o.unwrittenAmong(s, due)
	if err != nil {
		unwritten = due
	}
	var ranges [][2]int64
	for _, x := range unwritten {
		end := min(x.to<<format.SmallShift, maxFileSize)
		ranges = append(ranges, [2]int64{int64(x.from) << format.SmallShift, int64(end)})
	}
	o.v.rules.FlushRanges(s.ino, ranges)
	for _, x := range unwritten {
		for more := len(o.v.loans.unused(l, x)) > 0; more; {
			err := o.changeFull(nil, txn.Freeing, func() (err error) {
				more, err = o.freeUnused(s, l, x)
				return err
			})
			if err != nil {
				return hasFreed, err
			}
			hasFreed = hasFreed || more
		}
	}
	if hasFreed {
		o.v.rules.DropAttributes(s.ino)
	}
	return hasFreed, nil
}

func (o *op) unwrittenAmong(s *inodeEdit, due spans) (all spans, _ error) {
	st := &o.v.stripes[stripeOf(s.ino)]
	st.RLock()
	defer st.RUnlock()
	for _, x := range due {
		unwritten, _, err := o.findUnwritten(s, x)
		if err != nil {
			return nil, err
		}
		all = append(all, unwritten...)
	}
	return all, nil
}

// freeUnused frees one extent of the unused blocks in x, and reports whether there was one.
func (o *op) freeUnused(s *inodeEdit, l *loan, x span) (found bool, _ error) {
	for _, unused := range o.v.loans.unused(l, x) {
		unwritten, _, err := o.findUnwritten(s, unused)
		if err != nil {
			return false, err
		}
		if len(unwritten) == 0 {
			continue
		}
		if _, err := o.removeExtents(s, unwritten[0].from, unwritten[0].to); err != nil {
			return false, err
		}
		return true, o.writeInode(s)
	}
	return false, nil
}
