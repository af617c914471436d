// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package jobs

import (
	"cmp"
	"encoding/binary"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Job is a process group of a session. The zero value stands for threads that belong to no job.
type Job struct{ Session, Group int32 }

// Of returns the job of a thread. It is zero for threads of the kernel, and for those outside of
// this PID namespace.
func Of(thread int32) Job {
	if thread == 0 {
		return Job{}
	}
	session, noSession := unix.Getsid(int(thread))
	group, noGroup := unix.Getpgid(int(thread))
	if noSession != nil || noGroup != nil {
		return Job{}
	}
	// A program that the first process has started may have no session.
	return Job{Session: int32(cmp.Or(session, group)), Group: int32(group)}
}

// Hold is an open file through which a job has something that a crash takes away.
type Hold struct {
	Handle uint64
	IsLock bool // it has a file lock, and not the right to map the file for stores
}

// Table has the jobs that would lose something, and those that have. A nil table has none.
type Table struct {
	log   *slog.Logger
	jobOf func(thread int32) Job

	// noted spares the further changes of a thread in one transaction all system calls. Each
	// element has a thread in its upper half, and a transaction in the lower one.
	noted   [64]atomic.Uint64
	stores  atomic.Uint64 // the last transaction with stores to a mapping
	hasLost atomic.Bool   // lost is not empty

	mu        sync.Mutex
	file      *os.File // nil after Close, or if it could not be made
	buffer    [recordSize]byte
	hasFailed bool
	committed uint64
	entries   map[Job]*entry
	changed   []*entry // those with a change that is not committed
	holds     map[Hold]*entry
	lost      map[Job]*entry // see lostKey
	free      []int          // the slots of the file that can be used again
	slots     int
}

// entry is a record of the file.
type entry struct {
	job    Job
	slot   int
	seq    uint64 // the transaction of its last change; 0 once that is committed
	holds  int
	stored uint64 // the number in the file
}

// Options are the arguments of [Open].
type Options struct {
	Path string
	Fsid uint64
	Log  *slog.Logger

	// Mounter is the job of the mount command. It knows of the crash, and so goes on.
	Mounter Job
	// Holds are those of the previous program in an upgrade, in which no job loses anything.
	Holds     map[Hold]Job
	IsUpgrade bool
}

// Open takes over the file that the last daemon of a mount point has left.
func Open(o Options) (*Table, error) {
	t := &Table{
		log: o.Log, jobOf: Of, entries: map[Job]*entry{}, holds: map[Hold]*entry{}, lost: map[Job]*entry{},
	}
	h := headerOf(o.Fsid)
	lost, err := readLost(o.Path, h)
	if err != nil {
		return nil, err
	}
	for _, job := range lost {
		t.addLost(job, o)
	}
	for hold, job := range o.Holds {
		t.holdLocked(hold, job)
	}
	records := make([]record, t.slots)
	for _, e := range slices.Concat(slices.Collect(maps.Values(t.lost)), slices.Collect(maps.Values(t.entries))) {
		records[e.slot] = record{e.job, held}
	}
	t.file, err = create(o.Path, h, records)
	if err != nil && !o.IsUpgrade {
		return nil, err
	}
	t.report(err) // an upgrade cannot fail any more, and the lost jobs are refused all the same
	return t, nil
}

func (t *Table) newEntryLocked(job Job) *entry {
	e := &entry{job: job, slot: t.slots}
	if n := len(t.free); n > 0 {
		e.slot, t.free = t.free[n-1], t.free[:n-1]
	} else {
		t.slots++
	}
	return e
}

func (t *Table) entryLocked(job Job) *entry {
	if t.entries[job] == nil {
		t.entries[job] = t.newEntryLocked(job)
	}
	return t.entries[job]
}

// dropIdleLocked forgets an entry whose job has nothing to lose. Its record is harmless by then.
func (t *Table) dropIdleLocked(e *entry) {
	if e.seq == 0 && e.holds == 0 {
		delete(t.entries, e.job)
		t.free = append(t.free, e.slot)
	}
}

// NoteChange is called before a thread learns that a transaction has its change.
func (t *Table) NoteChange(thread int32, seq uint64) {
	if t == nil || thread == 0 {
		return
	}
	noted, key := &t.noted[uint32(thread)%uint32(len(t.noted))], uint64(thread)<<32|uint64(uint32(seq))
	if noted.Load() == key {
		return
	}
	if job := t.jobOf(thread); job != (Job{}) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.noteLocked(t.entryLocked(job), seq)
	}
	noted.Store(key)
}

func (t *Table) noteLocked(e *entry, seq uint64) {
	if seq > t.committed {
		if e.seq == 0 {
			t.changed = append(t.changed, e)
		}
		e.seq = max(e.seq, seq)
	}
	t.storeLocked(e)
	t.dropIdleLocked(e)
}

// NoteStores is NoteChange for the writeback of a mapping, which comes from no job.
func (t *Table) NoteStores(seq uint64) {
	if t != nil {
		t.stores.Store(seq)
	}
}

// NoteCommit is called when a transaction is durable.
func (t *Table) NoteCommit(seq uint64) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.committed = seq
	if len(t.changed) == 0 {
		return
	}
	t.writeLocked(binary.LittleEndian.AppendUint64(t.buffer[:0], seq), committedAt)
	t.changed = slices.DeleteFunc(t.changed, func(e *entry) bool {
		if e.seq > seq {
			return false
		}
		e.seq = 0
		t.dropIdleLocked(e)
		return true
	})
}

// Hold is called before a thread learns that it has a hold. It may have that hold already.
func (t *Table) Hold(thread int32, h Hold) {
	if t == nil {
		return
	}
	job := t.jobOf(thread)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.holds[h] == nil && job != (Job{}) {
		t.holdLocked(h, job)
	}
}

func (t *Table) holdLocked(h Hold, job Job) {
	e := t.entryLocked(job)
	t.holds[h] = e
	e.holds++
	t.storeLocked(e)
}

// Release ends a hold, if there is one.
func (t *Table) Release(h Hold) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.holds[h]
	if e == nil {
		return
	}
	delete(t.holds, h)
	e.holds--
	var stores uint64
	if !h.IsLock { // the kernel has written the pages back before
		stores = t.stores.Load()
	}
	t.noteLocked(e, stores)
}

// Holds returns what [Options.Holds] takes.
func (t *Table) Holds() map[Hold]Job {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	holds := map[Hold]Job{}
	for h, e := range t.holds {
		holds[h] = e.job
	}
	return holds
}

// Unmounted ends all holds, since the kernel does not report each close before an unmount.
func (t *Table) Unmounted() {
	for h := range t.Holds() {
		t.Release(h)
	}
}

// Close leaves the file to the next daemon.
func (t *Table) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.file.Close()
	t.file = nil
}
