// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stamp

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/format"
)

// Leader describes the leadership for which a [Writer] writes.
type Leader struct {
	Rid    format.Rid
	Term   format.Term
	Slot   int
	Permit func() error // returns an error if the leader may not write now
}

// Writer writes the stamps of one leadership, in the background of all commits. Each stamp goes to
// the data device first. A stamp with a new state is durable there before the metadata device gets
// it, and is durable on both before the next stamp. So the devices of a right pair always have the
// same state, or the data device has just begun the next one.
type Writer struct {
	pair   Pair
	leader Leader

	changed, joined atomic.Bool
	wake            chan struct{} // capacity 1
	finish          chan bool     // carries true if no mount is left; capacity 1
	done            chan struct{}

	busy    chan struct{} // a semaphore that is held while the metadata device is written
	stopped bool          // guarded by busy

	// Only Run uses these.
	last      Stamp  // complete on both devices, or what begin has found
	pending   *Stamp // may be on some of them, and is repeated until it is complete
	begun     bool
	branched  bool
	changedAt time.Time
}

// NewWriter returns a writer that takes note of changes, and writes once Run is called.
func NewWriter(p Pair, l Leader) *Writer {
	return &Writer{
		pair: p, leader: l, wake: make(chan struct{}, 1), finish: make(chan bool, 1), done: make(chan struct{}),
		busy: make(chan struct{}, 1),
	}
}

// NoteChange records that a mount commits changes. It does not block.
func (w *Writer) NoteChange() {
	if !w.changed.Swap(true) {
		w.kick()
	}
}

// NoteJoin makes the writer stamp at once, since a new mount waits for that. It does not block.
func (w *Writer) NoteJoin() {
	w.joined.Store(true)
	w.kick()
}

func (w *Writer) kick() {
	syncs.Wake(w.wake)
}

// Run writes stamps until ctx ends or Stop is called. No earlier leader may be able to write to the
// metadata device any more. A stamp that fails is repeated; the users of the devices report errors.
func (w *Writer) Run(ctx context.Context) {
	defer close(w.done)
	tick := time.NewTicker(Interval)
	defer tick.Stop()
	for due := true; ; {
		if w.joined.Swap(false) || due {
			if errors.Is(w.beat(false), errStopped) {
				return
			}
		}
		select {
		case <-ctx.Done():
			return
		case closed := <-w.finish:
			// The stamp that closes must not be the one that begins a state: see verdict.
			for range 2 {
				if (w.pending != nil || w.changed.Load()) && w.beat(false) != nil {
					return
				}
			}
			if closed {
				_ = w.beat(true) // if this fails, the volume merely looks as it does after a crash
			}
			return
		case <-tick.C:
			due = true
		case <-w.wake:
			due = w.changed.Load() && time.Since(w.changedAt) >= Interval
		}
	}
}

// finishWait limits how long the last stamps delay an unmount.
const finishWait = 5 * time.Second

// Finish writes the last stamps of a leader that unmounts. closed says that no mount is left.
func (w *Writer) Finish(closed bool) {
	w.finish <- closed
	select {
	case <-w.done:
	case <-time.After(finishWait):
	}
}

var errStopped = errors.New("stamp: the leadership has ended")

// Stop returns when the writer cannot write to the metadata device any more. It does not wait for
// the data device, whose failure must not keep the leadership from ending.
func (w *Writer) Stop() {
	w.busy <- struct{}{}
	defer func() { <-w.busy }()
	w.stopped = true
}

func (w *Writer) permit() error {
	w.busy <- struct{}{}
	defer func() { <-w.busy }()
	return w.permitLocked()
}

func (w *Writer) permitLocked() error {
	if w.stopped {
		return errStopped
	}
	return w.leader.Permit()
}

// begin continues from the state of the metadata device.
func (w *Writer) begin() error {
	m, err := w.pair.readMeta()
	if err != nil && !errors.Is(err, errDamaged) {
		return err
	}
	d, err := w.pair.readData()
	if err != nil {
		return err
	}
	// A leader that did not close may have left changes that no stamp records.
	if m.State != d.newest.State || m.Beat != 0 && (!m.Closed || m.DataSeq != d.seq) {
		w.changed.Store(true)
	}
	m.Beat, m.DataSeq, m.Paths = max(m.Beat, d.newest.Beat), d.seq, w.pair.Paths
	m.Rid, m.Term, m.Slot = w.leader.Rid, w.leader.Term, uint64(w.leader.Slot)
	w.last, w.begun = m, true
	return nil
}

func (w *Writer) next(closed bool) (*Stamp, error) {
	s := w.last
	s.Beat, s.Time, s.Closed = s.Beat+1, time.Now().Unix(), closed
	if closed || !w.changed.Swap(false) {
		return &s, nil
	}
	super, err := block.ReadSuper(w.pair.Meta)
	if err != nil {
		w.changed.Store(true)
		return nil, err
	}
	s.Parent, s.State.Changed, s.MetaSeq = s.State, s.Beat, super.Seq
	if !w.branched {
		s.ParentBranch, s.State.Branch = s.State.Branch, rand.Uint64()
	}
	w.branched, w.changedAt = true, time.Now()
	return &s, nil
}

// beat writes one stamp to both devices.
func (w *Writer) beat(closed bool) (err error) {
	if err := w.permit(); err != nil {
		return err
	}
	if !w.begun {
		if err := w.begin(); err != nil {
			return err
		}
	}
	if w.pending == nil {
		if w.pending, err = w.next(closed); err != nil {
			return err
		}
	}
	if err := w.put(w.pair.Data, dataStamps+format.Blkno(w.leader.Slot)); err != nil {
		return err
	}
	w.busy <- struct{}{}
	defer func() { <-w.busy }()
	if err := w.permitLocked(); err != nil {
		return err
	}
	if err := w.put(w.pair.Meta, metaStamp); err != nil {
		return err
	}
	w.last, w.pending = *w.pending, nil
	return nil
}

// put writes the pending stamp, and flushes it if it begins a state.
func (w *Writer) put(d block.Device, b format.Blkno) error {
	err := write(d, stampHeader(w.pair.Fsid, b), w.pending)
	if err != nil || w.pending.State == w.last.State {
		return err
	}
	return d.Flush()
}
