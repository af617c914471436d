// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/format"
)

// maxChanges is how many bytes of changes may wait for a record. A transaction that has more is
// made durable by its commit, so a program that never syncs pays only for its first changes.
const maxChanges = 512 << 10

// intentLog has the changes of the operations that have ended since the last record. A record has
// all of them, so it describes a state that a commit could have made. See
// doc/reference/protocol.md#intent-log.
type intentLog struct {
	isOn  atomic.Bool   // the open transaction may write a record; it rises only while nothing holds that
	epoch atomic.Uint64 // see [Tx.Done]

	mu         sync.Mutex
	changes    []byte // guarded by mu
	hasRecords bool   // the open transaction has begun to write one; guarded by mu
}

// noteItem adds a change of an item that the cache has taken.
func (t *Tx) noteItem(o op, key *format.Key, it *item) {
	if !t.e.intents.isOn.Load() || len(t.redo) > maxChanges {
		return
	}
	kind := format.ChangeItem
	switch o {
	case opDelete, opDeleteForce:
		kind = format.ChangeDeletion
	case opDelta:
		kind = format.ChangeDelta
	}
	var seq [8]byte
	binary.LittleEndian.PutUint64(seq[:], it.seq)
	t.redo = format.AppendChange(t.redo, kind, format.Bytes(key), seq[:], it.val)
}

// keep adds an operation that ends, and returns its epoch. Its caller still has the mutexes that
// order the changes of an item.
func (l *intentLog) keep(t *Tx) (epoch uint64) {
	if !l.isOn.Load() {
		return l.epoch.Load()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.changes)+len(t.redo) > maxChanges {
		l.isOn.Store(false)
		return l.epoch.Load()
	}
	b := append(l.changes, t.redo...)
	b = appendExtents(b, format.ChangeAlloc, t.allocs)
	b = appendExtents(b, format.ChangeFree, t.frees)
	for i := range t.srch {
		b = format.AppendChange(b, format.ChangeSrch, format.Bytes(&t.srch[i]))
	}
	if t.inodes != 0 {
		var n [8]byte
		binary.LittleEndian.PutUint64(n[:], uint64(t.inodes))
		b = format.AppendChange(b, format.ChangeInodes, n[:])
	}
	l.changes = b
	return l.epoch.Load()
}

func appendExtents(b []byte, kind format.ChangeKind, list []extent) []byte {
	for _, x := range list {
		var body [16]byte
		binary.LittleEndian.PutUint64(body[:], uint64(x.start))
		binary.LittleEndian.PutUint64(body[8:], x.n)
		b = format.AppendChange(b, kind, body[:])
	}
	return b
}

// isWhole reports whether the records have all operations that have ended.
func (l *intentLog) isWhole() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isOn.Load() && len(l.changes) == 0
}

// take ends an epoch and returns its changes for a record. Those of the next one go into spare.
func (l *intentLog) take(spare []byte) (changes []byte, epoch uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isOn.Load() {
		return spare, 0, false
	}
	changes, l.changes = l.changes, spare[:0]
	l.hasRecords = true
	return changes, l.epoch.Add(1) - 1, true
}

// HasRecords reports whether the open transaction has begun to write a record.
func (e *Engine) HasRecords() bool {
	l := &e.intents
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hasRecords
}

// ForgoRecords keeps the open transaction from writing further records, and reports whether it has
// written none. A crash then takes back all of it or nothing.
func (e *Engine) ForgoRecords() (hasNone bool) {
	l := &e.intents
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isOn.Store(false)
	return !l.hasRecords
}

const (
	// leastForLog is how many free metadata blocks a transaction needs to have a log.
	leastForLog = 8 * format.IntentBlocks
	// askPause is how long a mount does not ask again after the server has permitted no records.
	askPause = time.Second
)

// openLog begins the log of a transaction that nothing holds yet.
func (e *Engine) openLog(lt *format.LogTrees) {
	w := &e.recorder
	w.place, w.blocks, w.blooms = format.FirstIntent(lt), nil, 0
	if w.data != nil {
		w.data.ForgetRecent()
		w.data.ForgetLogged()
	}
	isOn := w.data != nil && lt.MetaAvail.FirstNr >= leastForLog && time.Since(w.refused) >= askPause
	if isOn {
		e.space.keepLog()
	}
	l := &e.intents
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changes, l.hasRecords = l.changes[:0], false
	if isOn { // to grow step by step would cost more than the changes themselves
		l.changes = slices.Grow(l.changes, maxChanges)
	}
	l.isOn.Store(isOn)
}

// keepLog keeps the commit from allocating the blocks of the log.
func (s *space) keepLog() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pair.Keep(format.IntentBlocks)
	s.publishLocked()
}

// logBlocks returns those blocks.
func (s *space) logBlocks() ([]format.Blkno, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.publishLocked()
	return s.pair.Kept()
}
