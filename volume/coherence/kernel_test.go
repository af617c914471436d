// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"

	"scoutfs/format"
)

// This is a model of Linux 6.18 with one file and one name, as a mount sets it up: explicit
// invalidation of data, no write-back cache, and attributes without a time limit. Calls that extend
// the file clear its last page, as they do from Linux 7.3 on. Comments name the kernel's functions.
// A thread keeps its CPU until it sleeps.

const (
	theFile   format.Ino = 2
	cellSize             = pageSize / 2 // sizes and offsets of the model count cells
	pageCells            = 2
	maxPages             = 3
	maxCells             = maxPages * pageCells
)

type page struct {
	cells                                       [pageCells]uint8
	present, uptodate, locked, dirty, writeback bool
}

type kernel struct {
	known    bool // the inode is in memory
	users    int  // open files and calls that keep it there
	lookups  int
	size     int
	mode     int
	noSec    bool // S_NOSEC: a buffered write does not ask for the capabilities
	valid    bool // the attributes
	unstable bool // FUSE_I_SIZE_UNSTABLE
	locked   bool // i_rwsem
	noWrite  bool // FUSE_NOWRITE
	writes   int  // writeback requests that were sent
	pages    [maxPages]page
	requests []*request // whose replies have not taken effect yet
}

type opcode uint8

const (
	opGetattr     opcode = iota // of stat
	opGetattrOpen               // of a read
	opRead
	opWrite
	opAppend
	opWriteNew
	opWriteback
	opSetattr
	opLookup
	opReaddirplus
	opUnlink
	opOwnGetattr
	opGetxattr
	opChmod
	opSetlk
	opFallocate
	opPunch
)

var opNames = [...]string{
	"GETATTR", "GETATTR(fh)", "READ", "WRITE", "WRITE(end)", "WRITE(new)", "WRITE(page)",
	"SETATTR", "LOOKUP", "READDIRPLUS", "UNLINK", "GETATTR(own)", "GETXATTR", "SETATTR(mode)", "SETLK", "FALLOCATE",
	"FALLOCATE(punch)",
}

type request struct {
	op     opcode
	thread int32
	off, n int
	cells  [maxCells]uint8 // by offset in the file
	value  uint8           // what the caller of a WRITE has in its buffer
	end    func()          // of a background request; runs with the reply

	inPage bool                      // the daemon has not yet copied the cells of this WRITE from the present page
	answer func(Inode) (Inode, bool) // of the daemon's own GETATTR

	overtaken bool // attr_version has changed since the kernel made the request

	replied, failed bool
	size            int // of the file; for a READ, where the data ends
	mode            int
	exists          bool // the name
}

func (q *request) hash() uint64 {
	h := mix(uint64(q.op), int(q.thread), q.off, q.n, q.size, q.mode,
		flags(q.inPage, q.overtaken, q.replied, q.failed, q.exists))
	return mix(h, q.cells[:]...)
}

func (k *kernel) hash() uint64 {
	h := mix(0, k.users, k.lookups, k.size, k.mode, k.writes, flags(k.noSec),
		flags(k.known, k.valid, k.unstable, k.locked, k.noWrite))
	for _, p := range k.pages {
		h = mix(h, int(p.cells[0]), int(p.cells[1]), flags(p.present, p.uptodate, p.locked, p.dirty, p.writeback))
	}
	for _, q := range k.requests {
		h += q.hash()
	}
	return h
}

func pagesFor(cells int) int { return (cells + pageCells - 1) / pageCells }

// newVersion makes the kernel ignore the sizes in the replies to all present requests.
func (k *kernel) newVersion() {
	for _, q := range k.requests {
		q.overtaken = true
	}
}

func (m *mount) send(q *request) {
	m.requests = append(m.requests, q)
	m.w.logf("sends %s", opNames[q.op])
	m.w.start(m, opNames[q.op], mix(q.hash(), m.nr), func() { m.serve(q) })
}

// ask sends a request and waits for the reply.
func (m *mount) ask(q *request) *request {
	m.send(q)
	m.w.pass("a reply")
	m.w.current.asleep = true
	m.w.park("a reply", func() bool { return q.replied }, true)
	m.forget(q)
	m.w.note(q.size, q.mode, flags(q.exists, q.failed))
	return q
}

func (k *kernel) forget(q *request) {
	k.requests = slices.DeleteFunc(k.requests, func(x *request) bool { return x == q })
}

// reply is the daemon's write to the connection.
func (m *mount) reply(q *request) {
	m.w.step("replies")
	if q.failed {
		m.w.logf("fails")
	} else {
		m.w.logf("replies with size %d", q.size)
	}
	if q.replied = true; q.end != nil {
		m.forget(q)
		q.end()
	}
}

func (m *mount) awaitPage(i int) *page {
	p := &m.pages[i]
	m.w.sleep("a locked page", func() bool { return !p.locked })
	return p
}

// lockPage locks a page and waits for its writeback. It returns nil if there is no such page.
func (m *mount) lockPage(i int) *page {
	m.w.note(i)
	p := m.awaitPage(i)
	if !p.present {
		return nil
	}
	p.locked = true
	m.w.sleep("writeback", func() bool { return !p.writeback })
	return p
}

// writePage begins writeback. fuse_flush_writepages sends it when no truncation is under way.
func (m *mount) writePage(i int) {
	p := &m.pages[i]
	p.dirty, p.writeback = false, true
	m.clearCells(i, m.size, maxCells) // iomap_writeback_handle_eof
	if q := m.writeIn(i); q != nil {
		clear(q.cells[m.size:])
	}
	m.w.Go(func() {
		m.w.await("a truncation", func() bool { return !m.noWrite })
		q := &request{op: opWriteback, off: i * pageCells, n: min(pageCells, m.size-i*pageCells)}
		if q.n <= 0 {
			p.writeback = false
			return
		}
		copy(q.cells[q.off:], p.cells[:])
		m.writes++
		q.end = func() { p.writeback, m.writes = false, m.writes-1 }
		m.send(q)
	})
}

// clearCells clears those of the cells [from, to) that lie in a page.
func (m *mount) clearCells(page, from, to int) {
	for cell := max(from, page*pageCells); cell < min(to, (page+1)*pageCells); cell++ {
		m.w.logf("clears cell %d", cell)
		m.pages[page].cells[cell%pageCells] = 0
	}
}

// clearGap is what a call does that takes the cells between the old size and to for a hole.
func (m *mount) clearGap(old, to int) {
	if old >= to || old%pageCells == 0 {
		return
	}
	if p := m.lockPage(old / pageCells); p != nil {
		m.clearCells(old/pageCells, old, to)
		p.locked = false
	}
}

// writeIn returns the WRITE whose data is still in a page, or nil.
func (k *kernel) writeIn(i int) *request {
	for _, q := range k.requests {
		if q.inPage && q.off/pageCells == i {
			return q
		}
	}
	return nil
}

func (k *kernel) removePage(i int) {
	if q := k.writeIn(i); q != nil {
		q.inPage = false
	}
	k.pages[i] = page{}
}

// invalidate is invalidate_inode_pages2_range. It first writes dirty pages back.
func (m *mount) invalidate(from, to int) {
	for i := from; i < min(to, maxPages); i++ {
		p := m.lockPage(i)
		if p == nil {
			continue
		}
		if p.dirty {
			m.writePage(i)
			m.w.sleep("writeback", func() bool { return !p.writeback })
		}
		m.w.logf("drops page %d", i)
		m.removePage(i)
	}
}

// truncatePages is truncate_pagecache.
func (m *mount) truncatePages(size int) {
	for i := size / pageCells; i < maxPages; i++ {
		if p := m.lockPage(i); p != nil && i*pageCells >= size {
			m.removePage(i)
		} else if p != nil {
			m.w.logf("clears the end of page %d", i)
			clear(p.cells[size%pageCells:])
			if q := m.writeIn(i); q != nil {
				clear(q.cells[size:])
			}
			p.locked = false
		}
	}
}

// changeAttributes is fuse_change_attributes.
func (m *mount) changeAttributes(q *request) {
	if q.failed || q.overtaken || m.unstable {
		m.w.logf("ignores size %d, and keeps %d", q.size, m.size)
		return
	}
	m.w.logf("takes size %d", q.size)
	m.newVersion()
	old := m.size
	m.size = q.size
	m.mode = q.mode
	m.valid = q.op != opOwnGetattr
	m.noSec = false
	if old != q.size {
		if m.w.preemptedStats {
			m.w.step("goes on to the last page")
		}
		m.truncatePages(q.size)
	}
}

// stat returns the size in the reply, even if the kernel ignores that.
func (m *mount) stat(thread int32, op opcode) int {
	if m.valid {
		m.w.note(m.size)
		return m.size
	}
	return m.getattr(thread, op)
}

func (m *mount) getattr(thread int32, op opcode) int {
	q := m.ask(&request{op: op, thread: thread})
	m.changeAttributes(q)
	return q.size
}

// filled ends a READ. The pages have zeros behind its data. See fuse_read_update_size.
func (m *mount) filled(q *request) {
	if !q.failed && q.size < q.off+q.n && q.size < m.size && !q.overtaken && !m.unstable {
		m.newVersion()
		m.size = q.size
	}
	for i := q.off / pageCells; i < (q.off+q.n)/pageCells; i++ {
		p := &m.pages[i]
		copy(p.cells[:], q.cells[i*pageCells:])
		p.uptodate, p.locked = !q.failed, false
	}
}

// findPage returns a valid page, or nil if it is behind the end. A missing page is read ahead, with
// those that follow it. An invalid one is read by the thread itself.
func (m *mount) findPage(thread int32, i int) *page {
	for p := &m.pages[i]; i < pagesFor(m.size); {
		switch q := (&request{op: opRead, thread: thread, off: i * pageCells}); {
		case p.uptodate:
			return p
		case p.locked:
			m.awaitPage(i)
		case p.present:
			p.locked, q.n = true, pageCells
			m.filled(m.ask(q))
		default:
			for j := i; j < pagesFor(m.size) && !m.pages[j].present; j++ {
				m.pages[j] = page{present: true, locked: true}
				q.n += pageCells
			}
			q.end = func() { m.filled(q) }
			m.send(q)
		}
	}
	return nil
}

// read is fuse_cache_read_iter for one cell.
func (m *mount) read(thread int32, cell int) uint8 {
	if cell >= m.size {
		m.stat(thread, opGetattrOpen)
	}
	if cell >= m.size {
		return behindEnd
	}
	p := m.findPage(thread, cell/pageCells)
	if p == nil {
		return behindEnd
	}
	value := p.cells[cell%pageCells]
	if m.w.preemptedReads { // filemap_read looks at the size after it has found its pages
		m.w.note(int(value))
		m.w.step("has found its page")
	}
	if cell >= m.size {
		return behindEnd
	}
	return value
}

// fault is filemap_fault. It returns nil for SIGBUS. A store also waits as page_mkwrite does.
func (m *mount) fault(thread int32, i int, store bool) *page {
	for {
		p := m.findPage(thread, i)
		if p == nil || !p.locked && !(store && p.writeback) {
			return p
		}
		m.w.sleep("a locked page", func() bool { return !p.locked && !(store && p.writeback) })
	}
}

func (m *mount) lockInode() (unlock func()) {
	m.w.sleep("the inode", func() bool { return !m.locked })
	m.locked = true
	return func() { m.locked, m.unstable = false, false }
}

// written is fuse_write_update_attr.
func (m *mount) written(end int) {
	m.newVersion()
	m.size, m.valid = max(m.size, end), false
}

// write is fuse_perform_write inside of one page. The page stays locked unless it is valid.
func (m *mount) write(thread int32, off, n int, value uint8) (ok bool) {
	defer m.lockInode()()
	if !m.noSec { // file_remove_privs
		m.ask(&request{op: opGetxattr, thread: thread})
		m.noSec = true
	}
	m.clearGap(m.size, off)
	m.unstable = off+n > m.size
	q := &request{op: opWrite, thread: thread, off: off, n: n, value: value, inPage: true}
	p := m.awaitPage(off / pageCells)
	p.present, p.locked = true, true
	m.w.sleep("writeback", func() bool { return !p.writeback })
	for i := off; i < off+n; i++ {
		p.cells[i%pageCells], q.cells[i] = value, value
	}
	p.uptodate = p.uptodate || n == pageCells
	partial := !p.uptodate
	p.locked = partial
	m.w.note(flags(partial))
	m.ask(q)
	if partial {
		p.locked = false
	}
	if m.w.preemptedWrites {
		m.w.step("goes on to the size")
	}
	if q.failed {
		p.uptodate = false
		m.written(0)
		return false
	}
	m.written(off + n)
	return true
}

// writePast is fuse_direct_write_iter, which handles with O_APPEND and those of new files use.
func (m *mount) writePast(q *request, value uint8) {
	defer m.lockInode()()
	if q.op == opAppend {
		q.off = m.size
	}
	m.w.note(q.off)
	q.cells[q.off%maxCells] = value
	m.invalidate(q.off/pageCells, pagesFor(q.off+q.n))
	m.ask(q)
	if m.w.dropsAfterWrites {
		m.invalidate(q.off/pageCells, pagesFor(q.off+q.n))
	}
	m.written(q.off + q.n)
}

// appendInParts is writePast for a call that the kernel splits into a WRITE for each cell.
func (m *mount) appendInParts(thread int32, n int, value uint8) {
	defer m.lockInode()()
	off := m.size
	m.w.note(off)
	for i := range n {
		q := &request{op: opAppend, thread: thread, off: off + i, n: 1}
		q.cells[q.off%maxCells] = value
		m.ask(q)
	}
	m.written(off + n)
}

// punch is fuse_file_fallocate with FALLOC_FL_PUNCH_HOLE for one cell.
func (m *mount) punch(thread int32, cell int) {
	defer m.lockInode()()
	m.syncPage(cell / pageCells)
	m.ask(&request{op: opPunch, thread: thread, off: cell})
	if p := m.lockPage(cell / pageCells); p != nil {
		m.clearCells(cell/pageCells, cell, cell+1)
		p.locked = false
	}
}

// syncPage writes a page back if it is dirty, and waits for that.
func (m *mount) syncPage(i int) {
	p := m.lockPage(i)
	if p == nil {
		return
	}
	if p.dirty {
		m.writePage(i)
	}
	p.locked = false
	m.w.sleep("writeback", func() bool { return !p.writeback })
}

// truncate is fuse_do_setattr.
func (m *mount) truncate(thread int32, size int) {
	defer m.lockInode()()
	m.noWrite = true
	m.w.sleep("writeback", func() bool { return m.writes == 0 })
	m.unstable = true
	q := m.ask(&request{op: opSetattr, thread: thread, off: size})
	m.newVersion()
	old := m.size
	m.mode = q.mode
	m.noSec = false
	if m.size, m.valid, m.noWrite = size, !q.overtaken, false; old != size {
		m.clearGap(old, size)
		m.truncatePages(size)
		m.invalidate(0, maxPages)
	}
}

// allocate is fuse_file_fallocate for the cells up to end.
func (m *mount) allocate(thread int32, end int) {
	defer m.lockInode()()
	m.unstable = true
	m.ask(&request{op: opFallocate, thread: thread, off: end})
	m.clearGap(m.size, end)
	m.written(end)
}

// lookup walks a path.
func (m *mount) lookup(thread int32) (exists bool) {
	q := m.ask(&request{op: opLookup, thread: thread})
	m.enter(q)
	return q.exists
}

// list is fuse_direntplus_link.
func (m *mount) list(thread int32) {
	if q := m.ask(&request{op: opReaddirplus, thread: thread}); q.exists {
		m.enter(q)
	}
}

// enter is fuse_iget. A new inode takes its attributes from the reply in any case.
func (m *mount) enter(q *request) {
	if !q.exists {
		return
	}
	if m.lookups++; !m.known {
		m.known, q.overtaken = true, false
	}
	m.changeAttributes(q)
}

// The rest is what the daemon can do to the kernel: [Conn] and [File].

type connection struct{ *mount }

func (connection) IsAttached() bool        { return true }
func (connection) DropsBypassed() bool     { return true }
func (connection) SyncPages([]format.Ino)  {}
func (connection) MayBeWriting(int32) bool { return true }
func (connection) PassHeld()               {}

// InvalInode is fuse_reverse_inval_inode.
func (m connection) InvalInode(ino format.Ino, off, n int64) (known bool) {
	if ino != theFile {
		return true
	}
	m.w.note(int(off), int(n))
	m.w.step("invalidates")
	m.w.note(flags(m.known))
	if !m.known {
		m.w.logf("invalidates an inode that the kernel does not know")
		return false
	}
	m.w.logf("invalidates the attributes")
	m.newVersion()
	m.valid = false
	if to := maxPages; off >= 0 {
		if n > 0 {
			to = int(pagesOf(uint64(off + n)))
		}
		m.w.preempt("goes on to the pages")
		m.invalidate(int(off/pageSize), to)
	}
	return true
}

// Grow is fuse_notify_store with a byte that cannot be read. It leaves an invalid page behind.
func (m connection) Grow(_ format.Ino, bytes uint64) {
	size := int(bytes / cellSize)
	m.w.note(size)
	m.w.step("tells a size")
	if !m.known || size == 0 {
		return
	}
	if size > m.size {
		m.w.logf("raises the size to %d", size)
		m.written(size)
	}
	m.awaitPage((size - 1) / pageCells).present = true
}

// prune evicts an inode that is not in use. FORGET follows later.
func (m *mount) prune() {
	if !m.known || m.users > 0 {
		return
	}
	m.w.logf("makes the kernel forget the inode")
	n := m.lookups
	m.kernel = kernel{requests: m.requests}
	m.w.start(m, "FORGET", mix(0, n), func() {
		m.w.step("forgets")
		m.rules.Refs.Drop(theFile, uint64(n))
	})
}

func (m connection) Open(ino format.Ino, _ int32) (File, bool) {
	if ino != theFile || !m.known {
		return nil, false
	}
	m.Hold()
	return m, true
}

func (m connection) Hold()  { m.users++ }
func (m connection) Close() { m.users-- }

func (m connection) Cached() (Inode, error) {
	m.w.note(m.size, m.mode)
	return inodeOf(m.size, m.mode), nil
}

func inodeOf(size, mode int) Inode {
	return Inode{Size: uint64(size) * cellSize, Regular: true, Access: Access{Mode: uint32(mode), UID: 1}}
}

func (m connection) Stat(answer func(Inode) (Inode, bool)) {
	m.changeAttributes(m.ask(&request{op: opOwnGetattr, thread: daemonThread, answer: answer}))
}

func (m connection) StatLocked(passed func()) {
	defer m.lockInode()()
	defer passed()
	if !m.valid {
		m.getattr(daemonThread, opGetattr)
	}
}

func (m connection) Notify(limit *Limit, send func(), mayLeave func() bool) {
	t, within := m.w.fork(send), noLimit
	if limit != nil {
		within = limit.Duration
	}
	isOver := func() bool { return t.done || t.asleep && !t.canRun() && mayLeave() }
	if limit == nil { // mayLeave may wait for the time to pass
		m.w.awaitWithin(lastPageWait.Duration, "a notification", isOver)
	}
	m.w.awaitWithin(within, "a notification", isOver)
}

// hasLateWriter reports whether a thread has the reply to a change of the size, and has not
// continued yet.
func (k *kernel) hasLateWriter() bool {
	changes := []opcode{opWrite, opAppend, opWriteNew, opSetattr}
	return slices.ContainsFunc(k.requests, func(q *request) bool { return q.replied && slices.Contains(changes, q.op) })
}
