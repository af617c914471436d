// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// This file stands for the packages around the rules. It calls them as volume, kernelcache and
// fusefs do, and has no rule of its own. The lock is a model of that of package lock.

const daemonThread = 99

// modelStats is maxStats for worlds with few other calls.
const modelStats = 3

// mount is a kernel and its daemon.
type mount struct {
	kernel
	rules Rules
	cache Cache
	lock  groupLock

	w     *world
	nr    int
	name  string
	quiet bool // it runs one call at a time, so only the start of a call is an event
	wakes int  // calls of WakePages
}

var (
	theLock = &lock.Lock{Start: lock.InodeGroup(theFile).Start()}
	noLog   = slog.New(slog.DiscardHandler)
	errWait = errors.New("the read waits for pages")
)

func (m *mount) init(w *world, nr int) {
	*m = mount{w: w, nr: nr, name: "AB"[nr : nr+1]}
	m.cache.Init(connection{m}, w)
	m.cache.maxStats = modelStats
	o := Options{Kernel: caches{&m.cache, m}, Locks: m, Volume: m, Tasks: w, Log: noLog, Announce: m.announce}
	if w.plant.options != nil {
		w.plant.options(&o)
	}
	if w.noAnnouncements {
		o.Announce = nil
	}
	m.rules.Init(o)
	m.rules.lateRequests = max(2, w.plant.lateRequests)
}

func (m *mount) peer() *mount { return &m.w.mounts[1-m.nr] }

// caches implements [Kernel].
type caches struct {
	*Cache
	m *mount
}

func (caches) InvalidateGroupNames(format.Ino) {}

func (caches) BeginRevocation() func() { return func() {} }
func (caches) Prunes() bool            { return true }
func (c caches) Prune([]format.Ino)    { c.m.prune() }

// SyncPages has nothing to wait for: this kernel writes a dirty page before it drops it. But a
// thread can write to a shut inode meanwhile.
func (c caches) SyncPages([]format.Ino) {
	if r := c.m.rules.revocations.groups[0]; r != nil && r.shut.Has(theFile) {
		c.m.w.step("waits for writeback")
	}
}

func (m *mount) announce(ino format.Ino, size uint64, _ bool, limit time.Duration) (bits GroupBits, _ error) {
	answered := make(chan struct{})
	m.w.Go(func() {
		defer close(answered)
		m.w.current.m = m.peer()
		m.w.logf("hears of size %d", int(size/cellSize))
		bits = m.peer().rules.Grown(ino, size)
	})
	m.w.Wait(limit, answered, nil)
	if !syncs.IsClosed(answered) {
		return GroupBits{}, context.DeadlineExceeded
	}
	return bits, nil
}

// The next methods implement [Volume] and [Operation].

func (m *mount) Mode(*lock.Lock) format.LockMode {
	if m.lock.open {
		return m.lock.old
	}
	return m.lock.mode
}

func (m *mount) ReturnBlocks([]format.Ino)           {}
func (m *mount) WakePages(format.Ino)                { m.wakes++ }
func (m *mount) CountRevoked(int)                    {}
func (m *mount) IsAlone() bool                       { return false }
func (m *mount) WaitForPages(format.Ino, bool) error { return errWait }

func (m *mount) Inode(*lock.Lock, format.Ino) (Inode, error) {
	m.w.note(m.w.file.size, m.w.file.mode, m.w.file.version)
	return m.w.inode(), nil
}

func (m *mount) CachedInode(*lock.Lock, format.Ino) (Inode, bool) {
	return m.w.inode(), true
}

func (m *mount) call(r Request) *Call {
	return &Call{Request: r, Rules: &m.rules, Context: context.Background(), Operation: m}
}

func (m *mount) serve(q *request) {
	m.w.step("arrives")
	switch q.op {
	case opGetattr, opGetattrOpen:
		m.serveGetattr(q)
	case opRead:
		m.serveRead(q)
	case opWrite, opAppend, opWriteNew:
		m.serveWrite(q)
	case opWriteback:
		m.serveWriteback(q)
	case opSetattr:
		m.serveSetattr(q)
	case opLookup, opReaddirplus:
		m.serveLookup(q)
	case opUnlink:
		m.serveUnlink(q)
	case opOwnGetattr:
		f, ok := q.answer(inodeOf(m.size, m.mode))
		q.size = int(f.Size / cellSize)
		q.mode = int(f.Access.Mode)
		q.failed = !ok
		m.reply(q)
	case opGetxattr:
		read := func() {
			m.enterLock(format.LockRead, false)
			m.rules.Release(theLock, theFile, format.LockRead, 0)
		}
		_ = m.cache.BeforeWrite(theFile, q.thread, read, func() error {
			m.rules.Release(theLock, theFile, m.confirm(q, true), 0)
			return nil
		})
		m.reply(q)
	case opSetlk:
		m.rules.Release(theLock, theFile, m.confirm(q, false), 0)
		m.cache.AwaitStats(theFile)
		m.reply(q)
	case opFallocate:
		m.serveFallocate(q)
	case opPunch:
		m.servePunch(q)
	case opChmod:
		m.enterLock(format.LockWrite, false)
		m.w.change(func(f *file) { f.mode = q.mode })
		m.rules.Release(theLock, theFile, format.LockWrite, 0)
		m.reply(q)
	}
}

// replyAndFollow keeps a lock, or a READ, or both until the kernel has the reply.
func (m *mount) replyAndFollow(q *request, kept format.LockMode, read *Transfer) {
	m.w.note(flags(read != nil))
	m.reply(q)
	if kept == format.LockNull && read == nil {
		return
	}
	m.w.preempt("has replied")
	if read != nil {
		read.Replied()
	}
	if kept != format.LockNull {
		m.rules.Release(theLock, theFile, kept, 0)
	}
}

// confirm is the volume's Getattr. It returns the mode of the lock, which stays in use.
func (m *mount) confirm(q *request, open bool) format.LockMode {
	c := m.call(Request{Thread: q.thread, SizeReply: open, Stat: !open})
	for {
		_, mode, _ := c.AcquireToRead(theFile, UseInode)
		q.size = m.w.file.size
		q.mode = m.w.file.mode
		m.w.logf("reads size %d", q.size)
		m.w.preempt("has read the size")
		if m.w.plant.lowersUnderR {
			c.mode = format.LockWrite
		}
		if c.ConfirmSize(theLock, theFile, inodeOf(q.size, q.mode).Size) {
			return mode
		}
		m.rules.Release(theLock, theFile, mode, 0)
	}
}

func (m *mount) serveGetattr(q *request) {
	open := q.op == opGetattrOpen
	mode := m.confirm(q, open)
	if !open {
		m.rules.Release(theLock, theFile, mode, 0)
	}
	if open || !m.w.plant.unguardedStat {
		m.cache.GuardAttributes(theFile, uint64(q.size)*cellSize, open)
	}
	if open {
		m.replyAndFollow(q, mode, nil)
	} else {
		m.reply(q)
	}
}

// acquireToFill lets a read of one page wait for a revocation. A longer one fails.
func (m *mount) acquireToFill(c *Call, q *request, t *Transfer) (format.LockMode, bool) {
	for {
		wakes := m.wakes
		switch _, mode, err := c.AcquireToRead(theFile, UseBackground); {
		case err == nil:
			return mode, true
		case err == syscall.EAGAIN && q.n > pageCells:
			return format.LockNull, false
		case err == syscall.EAGAIN:
			c.Readahead = false
		default:
			m.w.logf("waits for the end of the revocation")
			t.Asleep(true)
			m.w.await("a revocation", func() bool { return m.wakes != wakes })
			t.Asleep(false)
		}
	}
}

// fill reads the cells of q. It keeps the lock if the read ends early, and returns its mode.
func (m *mount) fill(c *Call, q *request, t *Transfer) format.LockMode {
	mode, ok := m.acquireToFill(c, q, t)
	if q.failed = !ok; ok {
		m.w.preempt("reads")
		f := &m.w.file
		q.size = max(q.off, min(f.size, q.off+q.n))
		copy(q.cells[q.off:q.size], f.cells[q.off:])
		m.w.logf("reads cells %d to %d of a file of size %d", q.off, q.off+q.n-1, f.size)
		if q.size > q.off && m.w.plant.coversOnlyOthers {
			c.CoverData(theFile, uint64(q.size)*cellSize)
		} else if q.size > q.off {
			c.Delivering(theFile, uint64(q.off)*cellSize, uint64(q.size)*cellSize)
		}
		m.w.preempt("has read")
	}
	if ok && q.size < q.off+q.n {
		c.ConfirmEnd(theLock, theFile)
		if c.HasOutgrown(theLock, theFile, uint64(q.size)*cellSize) {
			m.rules.Release(theLock, theFile, mode, 0)
			clear(q.cells[:])
			return m.fill(c, q, t)
		}
	} else if ok {
		m.rules.Release(theLock, theFile, mode, 0)
		mode = format.LockNull
	}
	if ok && !m.w.plant.deliversCleared && m.cache.WouldBeCleared(t, int64(q.size)*cellSize) {
		if !m.w.preemptedStats && !m.w.plant.lowersUnderR {
			m.w.failf("a READ fails, although no thread of the daemon was late")
		}
		q.failed = true
	}
	return mode
}

func (m *mount) serveRead(q *request) {
	var t Transfer
	m.cache.BeginRead(&t, Read{Ino: theFile, Thread: q.thread, Off: int64(q.off) * cellSize, N: int64(q.n) * cellSize})
	c := m.call(Request{Thread: q.thread, Pages: true, Readahead: true, SizeReply: true})
	mode := m.fill(c, q, &t)
	unlock := func() { m.rules.Release(theLock, theFile, mode, 0) }
	for mode != format.LockNull && !q.failed && !m.w.plant.readsOnce && m.cache.AwaitTrueSize(&t, unlock) {
		if t.MustFail() {
			q.failed, mode = true, format.LockNull
			break
		}
		clear(q.cells[:])
		mode = m.fill(c, q, &t)
	}
	if !t.End() {
		m.replyAndFollow(q, mode, nil)
		return
	}
	if m.w.plant.forgetsReads {
		t.Replied()
	}
	m.replyAndFollow(q, mode, &t)
}

// change changes the file under the write lock.
func (m *mount) change(c *Call, fn func(*file)) {
	old := uint64(m.w.file.size) * cellSize
	m.w.change(fn)
	c.Resizing(theFile, old, uint64(m.w.file.size)*cellSize)
	c.Resized(theFile, old, uint64(m.w.file.size)*cellSize)
}

func (m *mount) fileSize() (uint64, error) {
	_, mode, _ := m.call(Request{}).AcquireToRead(theFile, UseInode)
	defer m.rules.Release(theLock, theFile, mode, 0)
	return uint64(m.w.file.size) * cellSize, nil
}

// data returns the bytes of a WRITE.
func (q *request) data() []byte {
	var data []byte
	for i := range q.n {
		if q.op == opAppend || q.op == opWriteNew {
			i = 0
		}
		data = append(data, bytes.Repeat([]byte{q.cells[(q.off+i)%maxCells]}, cellSize)...)
	}
	return data
}

func (m *mount) serveWrite(q *request) {
	w := Write{
		Ino: theFile, Thread: q.thread, Off: int64(q.off) * cellSize, N: int64(q.n) * cellSize,
		Bypass: q.op != opWrite, Append: q.op == opAppend, Lent: m.w.plant.unseenData,
	}
	q.inPage = false
	if !m.w.plant.hiddenCallers {
		w.Caller = q
	}
	w.Mappable = !w.Bypass && m.rules.IsMappable(theFile)
	if w.Mappable && !m.w.plant.trustsLastPage {
		m.rules.ExposeTail(&w, m.fileSize)
	}
	data := q.data()
	store := func(bool) Stored {
		for i := 0; i < q.n && !w.Bypass; i++ {
			q.cells[q.off+i] = data[i*cellSize]
		}
		return m.store(q, w)
	}
	q.failed = m.cache.Write(new(Transfer), w, data, m.fileSize, store).N == 0
	m.reply(q)
}

// Call implements [Caller]. No call of the model has flags.
func (q *request) Call() (WriteCall, bool) { return WriteCall{}, true }

// Restore implements [Caller].
func (q *request) Restore(b []byte, _ int64) bool {
	copy(b, bytes.Repeat([]byte{q.value}, len(b)))
	return true
}

// store is the volume's Write.
func (m *mount) store(q *request, w Write) Stored {
	if !w.Bypass && q.cells[q.off+q.n-1] == 0 {
		m.w.failf("the data of a write is lost")
	}
	c := m.call(Request{Thread: q.thread, Buffered: !w.Bypass})
	_, _ = c.AcquireToWrite(theFile)
	m.w.note(flags(c.shut != nil))
	m.w.step("writes")
	off, value := q.off, q.cells[q.off%maxCells]
	if w.Append {
		off = m.w.file.size
	}
	m.change(c, func(f *file) { f.write(off, q.n, value) })
	m.w.logf("writes %d cells at %d", q.n, off)
	if q.size = m.w.file.size; off < q.off {
		lk := theLock
		if m.w.plant.keepsOldSize {
			lk = nil
		}
		c.AppendedEarly(lk, theFile)
	}
	c.Wrote(theFile, w.Off, int(w.N))
	c.Unlocking()
	m.rules.Release(theLock, theFile, format.LockWrite, 0)
	m.w.step("has written")
	if m.w.plant.ignoresStats {
		m.cache.transfers.shard(theFile).stats = nil
	}
	if m.w.plant.neverRead {
		m.cache.CloseWriter(theFile)
		m.cache.OpenWriter(theFile, true)
	}
	return Stored{N: int(w.N), Size: uint64(q.size) * cellSize}
}

func (m *mount) serveWriteback(q *request) {
	data := q.data()
	end := m.cache.BeginWriteback(theFile, int64(q.off)*cellSize, data)
	for i := range q.n {
		q.cells[q.off+i] = data[i*cellSize]
	}
	_, _ = m.call(Request{Pages: true}).AcquireToWrite(theFile)
	f := &m.w.file
	for i := q.off; i < min(q.off+q.n, f.size); i++ {
		f.cells[i] = q.cells[i]
	}
	m.w.raiseVersion()
	q.size = f.size
	m.rules.Release(theLock, theFile, format.LockWrite, 0)
	end()
	m.reply(q)
}

func (m *mount) coverBeforeResize(c *Call, end int) {
	if !m.w.plant.coversOnlyReads {
		c.CoverData(theFile, uint64(min(m.w.file.size, end))*cellSize)
	}
}

func (m *mount) serveSetattr(q *request) {
	c := m.call(Request{Thread: q.thread})
	_, _ = c.Acquire(theFile, format.LockWrite, UseInode)
	m.coverBeforeResize(c, q.off)
	m.w.preempt("truncates")
	q.size = q.off
	q.mode = m.w.file.mode
	m.change(c, func(f *file) { f.truncate(q.size) })
	m.w.logf("sets size %d", q.size)
	c.Truncated(theFile)
	c.Unlocking()
	kept := format.LockWrite
	if m.w.plant.earlyUnlock {
		m.rules.Release(theLock, theFile, kept, 0)
		kept = format.LockNull
	}
	m.cache.Truncated(theFile, uint64(q.size)*cellSize)
	m.replyAndFollow(q, kept, nil)
}

func (m *mount) serveFallocate(q *request) {
	c := m.call(Request{Thread: q.thread})
	m.enterLock(format.LockWrite, false)
	m.coverBeforeResize(c, q.off)
	m.change(c, func(f *file) { f.size = max(f.size, q.off) })
	c.Unlocking()
	m.rules.Release(theLock, theFile, format.LockWrite, 0)
	m.reply(q)
}

func (m *mount) servePunch(q *request) {
	punch := func() error {
		m.enterLock(format.LockWrite, false)
		m.w.change(func(f *file) { f.cells[q.off] = 0 })
		m.w.logf("clears cell %d of the file", q.off)
		m.Release(theLock, format.LockWrite, 0)
		m.w.step("has punched")
		return nil
	}
	if m.w.plant.unprotectedPunch {
		_ = punch()
	} else {
		_ = m.cache.Zero(theFile, int64(q.off)*cellSize, int64(q.off+1)*cellSize, punch)
	}
	m.reply(q)
}

func (m *mount) serveLookup(q *request) {
	m.enterLock(format.LockRead, false)
	m.rules.Refs.MarkCached(format.RootIno)
	if q.exists = !m.w.file.unlinked; q.exists {
		q.size = m.w.file.size
		q.mode = m.w.file.mode
		m.rules.Refs.Add(theFile, 1, false)
		m.w.logf("finds the name")
		if !m.w.plant.unguardedEntry {
			m.call(Request{Thread: q.thread}).GuardEntry(theLock, theFile, inodeOf(q.size, q.mode).Size, true)
		}
	}
	m.Release(theLock, format.LockRead, 0)
	m.w.step("has looked")
	if q.exists {
		m.cache.GuardSize(theFile)
	}
	m.reply(q)
}

func (m *mount) serveUnlink(q *request) {
	m.enterLock(format.LockWrite, false)
	m.rules.Refs.MarkCached(theFile)
	m.w.change(func(f *file) { f.unlinked = true })
	m.w.logf("removes the name")
	m.Release(theLock, format.LockWrite, 0)
	m.reply(q)
}

// groupLock is a mount's side of the only cluster lock.
type groupLock struct {
	mode, old, to    format.LockMode
	readers, writers int
	asked            bool // the server has a request
	gated            bool // a revocation to mode to waits for users
	open             bool // a revocation from mode old admits requests for pages
	late             bool // and has admitted one
	rounds           int  // of its drops
}

func serves(have, want format.LockMode) bool { return have == want || have == format.LockWrite }

func (l *groupLock) fits(mode format.LockMode) bool {
	return (l.writers == 0 || mode == format.LockWrite) && (l.readers == 0 || mode != format.LockNull)
}

func (m *mount) enterLock(mode format.LockMode, page bool) {
	l := &m.lock
	m.w.note(int(mode))
	granted := func() bool { return serves(l.mode, mode) && (page || !l.gated || serves(l.to, mode)) }
	late := func() bool { return page && l.open && serves(l.old, mode) }
	for past := m.w.current.past; !granted() && !late(); m.w.current.past = past {
		if !l.asked && !serves(l.mode, mode) {
			l.asked = true
			m.w.start(m.peer(), "revocation", mix(1, m.nr, int(mode)), func() { m.grant(mode) })
		}
		m.w.await("the lock", func() bool { return granted() || late() || !l.asked && !serves(l.mode, mode) })
	}
	l.late = l.late || !granted()
	m.Again(theLock, mode)
}

// grant is the server's work for a request of m.
func (m *mount) grant(mode format.LockMode) {
	w, other := m.w, m.peer()
	w.await("an earlier request", func() bool { return !w.granting })
	w.granting = true
	w.current.m = &w.mounts[0] // an event even for a quiet mount
	w.step("the server")
	w.current.m = other
	if l := &other.lock; l.mode == format.LockWrite || l.mode == format.LockRead && mode == format.LockWrite {
		if w.yields && l.mode == format.LockWrite {
			over := make(chan struct{})
			defer close(over)
			if wait := other.rules.Yield(theLock, over); wait != nil {
				wait()
			}
		}
		if l.gated = true; mode == format.LockRead {
			l.to = format.LockRead
		}
		w.await("users of the lock", func() bool { return l.fits(l.to) })
		l.old, l.mode, l.gated, l.open = l.mode, l.to, false, true
		w.logf("reduces the lock from %v to %v", l.old, l.mode)
		other.rules.Revoke(theLock, l.old, l.mode)
		w.await("a writing thread", func() bool { return w.lateWriters || !other.hasLateWriter() })
		w.logf("finishes")
		l.old, l.to, l.rounds = format.LockNull, format.LockNull, 0
	}
	m.lock.mode, m.lock.asked = mode, false
	w.Go(func() { w.granting = false }) // after the waiters have entered
}

// The next methods implement [Locks].

func (m *mount) Acquire(_ context.Context, _ lock.Range, mode format.LockMode) (*lock.Lock, error) {
	m.enterLock(mode, false)
	return theLock, nil
}

func (m *mount) AcquirePage(_ context.Context, _ format.Ino, mode format.LockMode) (*lock.Lock, error) {
	m.enterLock(mode, true)
	return theLock, nil
}

func (m *mount) Again(_ *lock.Lock, mode format.LockMode)             { m.lock.use(mode, 1) }
func (m *mount) Release(_ *lock.Lock, mode format.LockMode, _ uint64) { m.lock.use(mode, -1) }

func (l *groupLock) use(mode format.LockMode, n int) {
	if mode == format.LockWrite {
		l.writers += n
	} else {
		l.readers += n
	}
}

// maxRounds is more than the rules need with two late requests.
const maxRounds = 4

func (m *mount) CloseAdmission(*lock.Lock) []format.Ino {
	l := &m.lock
	m.w.current.past = mix(2, m.nr) // the revocation has no variables here
	m.w.step("closes admission")
	m.w.await("users of the lock", func() bool { return l.fits(l.mode) })
	if l.open = l.late; !l.late {
		return nil
	}
	m.w.logf("has served requests, and drops once more")
	if l.late, l.rounds = false, l.rounds+1; l.rounds > maxRounds {
		m.w.failf("the revocation does not finish")
	}
	return []format.Ino{theFile}
}

// hash covers the kernel, the lock, and what the rules keep of the file.
func (m *mount) hash() uint64 {
	l := &m.lock
	h := mix(m.kernel.hash(), int(l.mode), int(l.old), int(l.to), l.readers, l.writers, l.rounds,
		flags(l.asked, l.gated, l.open, l.late))
	return mix(h, m.hashRules(), m.hashCache(), m.hashHandles())
}

func (m *mount) hashRules() uint64 {
	r, last := &m.rules, m.rules.resizes.get(theFile)
	h := mix(0, last.told, last.from)
	for _, by := range []resizer{last.cutter, last.extender, last.bypasser, last.buffered} {
		h = mix(h, flags(by.exists), int(by.thread))
	}
	h = r.growth.pending.hash(h)
	used, known := r.announcer.usedElsewhere(theFile)
	h = mix(h, r.writers.shard(theFile).n[theFile], flags(used, known))
	if g := r.Refs.shard(theFile).groups[0]; g != nil {
		h = mix(h, int(g.get(uint32(theFile))))
		if g.kept != nil && r.IsMappable(theFile) {
			h = mix(h, g.kept.tails[0])
		}
		if s := g.stale; s != nil {
			x := s.doubts.copyOf(theFile)
			h = mix(h, s.uncached[0], s.sizes[0], s.untold[0], s.doubts.open[0])
			h = mix(h, x.least, x.most, uint64(x.access.Mode), uint64(x.access.UID))
		}
	}
	if x := r.revocations.groups[0]; x != nil {
		h = mix(h, int(x.requests[theFile]), x.drops, min(x.reads, 1))
		h = mix(h, x.shut[0], x.sealing[0], x.sealed[0], x.reopened[0], uint64(len(r.revocations.keptOpen)))
	}
	return h
}

func (a *pendingSizes) hash(h uint64) uint64 {
	for _, p := range a.byFile[theFile] {
		h = mix(h, p.size, uint64(flags(p.sent != nil)))
	}
	return h
}

func (m *mount) hashCache() uint64 {
	k, s := &m.cache, m.cache.transfers.shard(theFile)
	again, ok := s.rereads[theFile]
	end := k.appendEnds.get(theFile)
	h := mix(0, end.off, int64(flags(ok, end.doubted)),
		int64(again.active), again.earlier.from, again.earlier.to, again.since.from, again.since.to)
	f := s.written[theFile]
	h = mix(k.pending.hash(h), f.cleared.tails.from, f.cleared.tails.to, int64(len(f.cleared.askers)))
	h = mix(h, f.late.off, f.late.end, int64(flags(f.late.isEarly)))
	h = mix(h, flags(f.read.to > 0, f.mapped, f.isTailWritten), again.sending, f.lateDrops)
	for _, x := range s.stats {
		h += mix(1, x.clears.from, x.size, int64(flags(x.lowers, x.isOvertaken)))
	}
	for _, p := range s.patches {
		h += mix(2, p.from, p.to, int64(flags(p.endsWithRead)))
	}
	if m.w.yields {
		_, isOpen := k.appends.find(theFile)
		h = mix(h, flags(isOpen))
	}
	for _, t := range s.list {
		state := flags(t.write, t.bypass, t.waiting, t.waited, t.sawOverlong, t.isEarly)
		h += mix(0, int64(t.tid), t.off, t.n, int64(state),
			t.readDuring.from, t.readDuring.to, t.readBefore.from, t.readBefore.to, t.blocked.end)
	}
	return h
}
