// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
)

// shared is a disk that all hosts reach, with the locks of its openers.
type shared struct {
	*simdisk.Disk
	mu    sync.Mutex
	locks map[string]*opener
	ports map[*host]*simdisk.Port             // nil unless the disk has reservations
	super func(o *opener, term format.Term)   // called for each write of the super block, one at a time
	trim  func(o *opener, off, n int64) error // carries a discard out; nil: the disk cannot discard
}

// opener is a mount's way to a disk. Once it is killed nothing of it reaches the disk
// any more, and its locks are free.
type opener struct {
	*simdisk.Opener
	s    *shared
	p    *process
	term format.Term // the newest that it has recorded to be elected for

	// fault is asked before each request. It may wait, and its error is the result.
	fault atomic.Pointer[func(simdisk.FaultOp) error]

	life sync.RWMutex // held for reading by everything that reaches the disk
}

var _ mount.Device = (*opener)(nil)

func (s *shared) open(path string, p *process) *opener {
	s.mu.Lock()
	defer s.mu.Unlock()
	if port := s.ports[p.h]; port != nil {
		return &opener{Opener: port.Opener(path), s: s, p: p}
	}
	return &opener{Opener: s.Opener(path), s: s, p: p}
}

// Reservations lets the mount use the reservations of the disk, if it has any.
func (o *opener) Reservations() reserve.Disk {
	if port := o.s.ports[o.p.h]; port != nil && !o.p.h.unaware {
		return port
	}
	return reserve.Open(o.Name(), o.Name()) // a plain file
}

// cut leaves what a power cut of the disk may leave. All openers are dead.
func (s *shared) cut(rng *rand.Rand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Disk = s.Crash(rng, rng.IntN(101))
}

// holder is the opener that has the lock of a mount, or nil.
func (s *shared) holder(rid format.Rid) *opener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.locks[ridLock(rid)]
}

func ridLock(rid format.Rid) string { return fmt.Sprintf("rid %016x", uint64(rid)) }

// Do implements block.Device. The operations are done in any order, some now and some
// later, so that a kill may leave a part of them.
func (o *opener) Do(ops []block.Op) (first error) {
	o.p.h.c.ops.Add(int64(len(ops)))
	for order := o.p.h.dice.perm(len(ops)); len(order) > 0; {
		o.p.travel()
		n := 1 + o.p.h.dice.roll(len(order))
		for _, i := range order[:n] {
			if err := o.one(ops[i : i+1]); first == nil {
				first = err
			}
		}
		order = order[n:]
	}
	o.p.travel()
	return first
}

// one does one operation, or makes it fail.
func (o *opener) one(op []block.Op) error {
	if err := o.ask(simdisk.FaultOp{Write: op[0].Write, Off: op[0].Off}); err != nil {
		op[0].Err = block.OpError(o.Name(), &op[0], err)
		return op[0].Err
	}
	o.life.RLock()
	defer o.life.RUnlock()
	lost, unheard := o.p.h.fails()
	if lost {
		op[0].Err = block.OpError(o.Name(), &op[0], simdisk.ErrInjected)
		return op[0].Err
	}
	err := o.watched(op)
	if err == nil && op[0].Write && o.s.super != nil {
		o.p.h.c.noteWrite(&op[0])
	}
	if err == nil && unheard {
		op[0].Err = block.OpError(o.Name(), &op[0], simdisk.ErrInjected)
		err = op[0].Err
	}
	return err
}

func (o *opener) ask(op simdisk.FaultOp) error {
	if fault := o.fault.Load(); fault != nil {
		return (*fault)(op)
	}
	return nil
}

// watched does one operation and looks at it if it writes a quorum or super block.
func (o *opener) watched(op []block.Op) error {
	if !op[0].Write || op[0].Off >= int64(format.QuorumBlkno+format.QuorumSlots)<<format.SmallShift ||
		o.s.super == nil {
		return o.Opener.Do(op)
	}
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	err := o.Opener.Do(op)
	if err != nil {
		return err
	}
	if op[0].Off == block.SuperOff {
		o.s.super(o, o.term)
	} else if qb, ok := format.Load[format.QuorumBlock](op[0].Buf); ok && op[0].Off > block.SuperOff &&
		qb.Events[format.QuorumBegin].Rid != 0 { // a leader also empties the block of a new slot
		o.term = qb.Events[format.QuorumElect].Term
	}
	return nil
}

// Size implements block.Device.
func (o *opener) Size() int64 {
	return o.Opener.Size() - o.p.h.hidden[slices.Index(o.p.h.c.disks[:], o.s)].Load()
}

// Flush implements block.Device.
func (o *opener) Flush() error {
	o.p.travel()
	defer o.p.travel()
	if err := o.ask(simdisk.FaultOp{Flush: true}); err != nil {
		return block.FlushError(o.Name(), err)
	}
	o.life.RLock()
	defer o.life.RUnlock()
	lost, unheard := o.p.h.fails()
	if lost {
		return fmt.Errorf("block: flush %s: %w", o.Name(), simdisk.ErrInjected)
	}
	err := o.Opener.Flush()
	if err == nil && unheard {
		err = fmt.Errorf("block: flush %s: %w", o.Name(), simdisk.ErrInjected)
	}
	return err
}

func (o *opener) lock(what string) error {
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	if h := o.s.locks[what]; h != nil && h != o {
		return fmt.Errorf("lock %s of %s: %w", what, o.Name(), block.ErrBusy)
	}
	o.s.locks[what] = o
	return nil
}

// LockSlot implements mount.Device.
func (o *opener) LockSlot(slot int) error { return o.lock(fmt.Sprint("slot ", slot)) }

// LockRid implements mount.Device.
func (o *opener) LockRid(rid format.Rid) error { return o.lock(ridLock(rid)) }

// TestRid implements mount.Device.
func (o *opener) TestRid(rid format.Rid) (held bool, err error) {
	h := o.s.holder(rid)
	return h != nil && h != o, nil
}

func (o *opener) unlock() {
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	for what, h := range o.s.locks {
		if h == o {
			delete(o.s.locks, what)
		}
	}
}

// Close implements block.Device.
func (o *opener) Close() error {
	err := o.Opener.Close()
	o.unlock()
	return err
}
