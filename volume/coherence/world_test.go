// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"scoutfs/format"
)

// Values of cells. A file starts with oldData in all cells, and each change writes its own value.
const (
	oldData   = 1
	behindEnd = 15
)

type file struct {
	cells    [maxCells]uint8
	size     int
	mode     int
	version  int  // counts the changes, in worlds that keep pages
	unlinked bool // the name has gone; the file has another one
}

func (f *file) write(off, n int, value uint8) {
	for i := off; i < off+n; i++ {
		f.cells[i] = value
	}
	f.size = max(f.size, off+n)
}

func (f *file) truncate(size int) {
	clear(f.cells[size:])
	f.size = size
}

func (f *file) hash() uint64 {
	return mix(mix(0, f.size, f.mode, f.version, flags(f.unlinked)), f.cells[:]...)
}

// answers are the results that a call may have, as sets of bits.
type answers struct {
	cells       [maxCells]int
	sizes, name int
	modes       int
}

func (a *answers) add(f *file) {
	for i, v := range f.cells {
		if i >= f.size {
			v = behindEnd
		}
		a.cells[i] |= 1 << v
	}
	a.modes |= 1 << f.mode
	a.sizes |= 1 << f.size
	a.name |= 1 << flags(!f.unlinked)
}

func (a *answers) hash() uint64 { return mix(mix(0, a.sizes, a.modes, a.name), a.cells[:]...) }

// scenario is a small world: two mounts, one file, and a few threads.
type scenario struct {
	name    string
	size    int       // of the file at the start
	before  []program // these run first, one after the other
	threads []program // these run at once
	long    bool      // only a campaign searches it

	unopened        bool // the kernel of mount A does not know the file at first
	keepsPages      bool // the file has a stamp; its handles on mount A come from openHandle
	hasNames        bool // calls use the name
	noAnnouncements bool // the mounts are of a release that announces no sizes
	preemptedReads  bool // a thread can lose its CPU inside of a cached read
	preemptedStats  bool // or between taking a size and clearing the last page
	preemptedWrites bool // or between unlocking the page of a write and raising the size
	yields          bool // a write lock waits for appends before it goes, and each of them has to be whole
	lateWriters     bool // a thread can take longer to return from a change than the lock takes to move
	racingWrites    bool // a write that runs during a truncation elsewhere may fail
	preemptedDaemon bool // the daemon can lose its CPU in more places
	plant           plant

	dropsAfterWrites bool // the kernel drops the pages of a write that bypasses them after the reply too
}

// plant is a fault.
type plant struct {
	options        func(*Options)
	lateRequests   uint8
	unguardedStat  bool // stat gets its reply without GuardAttributes
	unguardedEntry bool // a name gets its reply without GuardEntry
	forgetsReads   bool // a READ counts as replied when it ends
	readsOnce      bool // a READ does not wait for the size of an overlong file
	neverRead      bool // a write past the pages ignores the READs before it
	unseenData     bool // the rules do not look at the data of a write
	earlyUnlock    bool // a truncation releases its lock before its reply
	sameStamp      bool // a change leaves the stamp as it is
	uncountedOpen  bool // an open file counts as closed
	earlyStampDrop bool // an OPEN removes the stamp before it has dropped the pages

	coversOnlyReads bool // fallocate and truncations leave the kernel's size too small
	keepsOldSize    bool // an append that lands early does not lower the kernel's size
	ignoresStats    bool // a write does not wait for the daemon's calls of stat

	lowersUnderR     bool // the daemon lowers the size of a writable file without the write lock
	deliversCleared  bool // a READ brings bytes that an earlier stat is about to clear
	hiddenCallers    bool // the daemon cannot read the buffers of threads
	trustsLastPage   bool // a buffered write ignores that writeback clears the last page
	coversOnlyOthers bool // a READ raises the size only after another mount's append
	unprotectedPunch bool // writeback is not corrected beside a punch
}

// program is the calls of a thread.
type program struct {
	mount int
	calls []call
	loops bool // it repeats them until the other threads have finished
}

type call func(*thread)

func onA(calls ...call) program { return program{mount: 0, calls: calls} }
func onB(calls ...call) program { return program{mount: 1, calls: calls} }

func (p program) again() program {
	p.loops = true
	return p
}

type thread struct {
	*mount
	id      int32
	task    *task
	allowed answers // for its present call; empty between calls
}

// world is the state of one run of a scenario.
type world struct {
	scheduler
	*scenario
	mounts   [2]mount
	threads  []*thread
	running  int  // threads that do not loop
	granting bool // the server works on a request

	file     file    // on the devices
	truth    file    // with the stores to mapped pages
	changing int     // calls that change the file
	possible answers // for a call that starts now
}

func (w *world) begin(sc *scenario, trace *strings.Builder) {
	w.scheduler = scheduler{spare: w.spare, began: time.Now(), fine: sc.preemptedDaemon, trace: trace}
	w.observable = func() uint64 {
		a, b := &w.mounts[0], &w.mounts[1]
		return mix(0, a.size, b.size, a.mode, b.mode, w.file.size, len(w.tasks), flags(a.known, b.known))
	}
	w.scenario, w.threads, w.running, w.granting, w.changing = sc, w.threads[:0], 0, false, 0
	w.file, w.possible = file{}, answers{}
	w.file.write(0, sc.size, oldData)
	w.truth = w.file
	w.possible.add(&w.truth)
	for i := range w.mounts {
		m := &w.mounts[i]
		m.init(w, i)
		if i > 0 || !sc.unopened {
			m.lock.mode = format.LockRead
			m.kernel = kernel{known: true, users: 1, lookups: 1, size: sc.size, valid: true}
			m.rules.Refs.Add(theFile, 1, false)
		}
	}
	for _, p := range sc.before {
		w.run(p)
		w.settle()
	}
	if trace != nil {
		trace.Reset()
	}
	onB := 0
	for _, p := range sc.threads {
		w.run(p)
		onB += p.mount
	}
	w.mounts[1].quiet = onB <= 1
}

// After implements [Tasks]. The delay lasts until all other work is done.
func (w *world) After(_ time.Duration, fn func()) {
	const name = "timer"
	works := func(t *task) bool { return t.name != name }
	w.fork(func() {
		w.await("its time", func() bool { return !slices.ContainsFunc(w.tasks, works) })
		fn()
	}).name = name
}

func (w *world) logLine(line string) {
	if w.trace != nil && w.wrong == "" {
		fmt.Fprintln(w.trace, line)
	}
}

var threadNames = strings.Split("thread 1,thread 2,thread 3,thread 4,thread 5,thread 6,thread 7,thread 8", ",")

func (w *world) run(p program) {
	th := &thread{mount: &w.mounts[p.mount], id: int32(len(w.threads) + 1)}
	w.threads = append(w.threads, th)
	if !p.loops {
		w.running++
	}
	th.task = w.start(th.mount, threadNames[th.id-1], 0, func() {
		for again := true; again; again = p.loops && w.running > 0 {
			for i, call := range p.calls {
				th.task.past, th.task.m = mix(3, int(th.id), i), &w.mounts[0] // an event even for a quiet mount
				w.step("makes a call")
				th.task.m, th.allowed = th.mount, w.possible
				call(th)
				th.allowed = answers{}
			}
		}
		if !p.loops {
			w.running--
		}
	})
}

// finish has each mount look at all of the file, when the threads have finished.
func (w *world) finish() {
	if w.wrong != "" {
		return
	}
	w.logLine("--- afterwards")
	for nr := range w.mounts {
		p := program{mount: nr}
		if w.hasNames {
			p.calls = append(p.calls, lookUp)
		}
		if nr == 0 && w.keepsPages {
			p.calls = append(p.calls, openHandle)
		}
		if nr > 0 || !w.unopened {
			for cell := range min(w.truth.size+1, maxCells) {
				p.calls = append(p.calls, read(cell))
			}
			p.calls = append(p.calls, stat)
		}
		w.run(p)
		w.settle()
	}
}

func (w *world) hash() uint64 {
	h := mix(w.scheduler.hash(), w.mounts[0].hash(), w.mounts[1].hash(),
		w.file.hash(), w.truth.hash(), w.possible.hash())
	for _, th := range w.threads {
		if !th.task.done {
			h = mix(h, th.allowed.hash())
		}
	}
	return mix(h, flags(w.granting))
}

// allow lets the present and all later calls see f, until no change is under way.
func (w *world) allow(f *file) {
	w.possible.add(f)
	for _, th := range w.threads {
		if th.allowed.sizes != 0 {
			th.allowed.add(f)
		}
	}
}

// change is a change that a daemon makes.
func (w *world) change(fn func(*file)) {
	fn(&w.file)
	w.raiseVersion()
	fn(&w.truth)
	w.allow(&w.truth)
}

// changes encloses a call that changes the file. Afterwards no call may see the old state.
func (th *thread) changes() (end func()) {
	w := th.w
	w.changing++
	th.allowed = answers{}
	return func() {
		w.logf("returns")
		if w.changing--; w.changing == 0 {
			w.possible = answers{}
			w.possible.add(&w.truth)
		}
	}
}

func (th *thread) mayBe(cell int, value uint8) bool { return th.allowed.cells[cell]>>value&1 != 0 }

func (th *thread) checkCell(cell int, value uint8) {
	switch w := th.w; {
	case th.mayBe(cell, value):
	case value == 0:
		w.failf("%s sees zeros in cell %d, which the file never had", th.task.name, cell)
	case value == behindEnd:
		w.failf("%s finds the end of the file before cell %d", th.task.name, cell)
	default:
		w.failf("%s sees stale data in cell %d", th.task.name, cell)
	}
}

// The rest is the calls of applications.

func read(cell int) call {
	return func(th *thread) {
		th.w.logf("reads cell %d", cell)
		th.checkCell(cell, th.read(th.id, cell))
	}
}

func stat(th *thread) { th.checkedSize() }

// askSize is a stat that does not use cached attributes.
func askSize(th *thread) {
	th.allowed = answers{}
	th.getattr(th.id, opGetattr)
}

func (th *thread) checkedSize() int {
	th.w.logf("calls stat")
	size := th.stat(th.id, opGetattr)
	th.w.logf("gets size %d", size)
	if th.allowed.sizes>>size&1 == 0 {
		th.w.failf("%s gets the stale size %d", th.task.name, size)
	}
	return size
}

// load reads a cell through a mapping.
func load(cell int) call { return func(th *thread) { th.load(cell) } }

func (th *thread) load(cell int) {
	th.w.logf("loads cell %d from a mapping", cell)
	p := th.fault(th.id, cell/pageCells, false)
	if p == nil && !th.mayBe(cell, behindEnd) {
		th.w.failf("%s gets SIGBUS in cell %d, inside of the file", th.task.name, cell)
	}
	if p != nil && (p.cells[cell%pageCells] != 0 || !th.mayBe(cell, behindEnd)) {
		th.checkCell(cell, p.cells[cell%pageCells])
	}
}

// statAndLoad maps as much as stat reports, and reads the end. No thread may shorten the file.
func statAndLoad(th *thread) {
	last := th.checkedSize() - 1
	th.w.step("maps")
	th.allowed.cells[last] &^= 1 << behindEnd
	th.load(last)
}

// store changes the first cell through a mapping.
func store(value uint8) call {
	return func(th *thread) {
		defer th.changes()()
		th.w.logf("stores to a mapping")
		if p := th.fault(th.id, 0, true); p != nil {
			p.cells[0], p.dirty, th.w.truth.cells[0] = value, true, value
			th.w.allow(&th.w.truth)
		}
	}
}

func write(off, n int, value uint8) call {
	return func(th *thread) {
		defer th.changes()()
		th.w.logf("writes %d cells at %d", n, off)
		after := th.w.truth // the data is in the page before it is in the file
		after.write(off, n, value)
		th.w.allow(&after)
		for !th.write(th.id, off, n, value) && th.w.wrong == "" {
			if !th.w.racingWrites {
				th.w.failf("a write is refused")
			}
		}
	}
}

func appendCells(n int, value uint8) call {
	return func(th *thread) {
		defer th.changes()()
		th.w.logf("appends %d cells", n)
		th.writePast(&request{op: opAppend, thread: th.id, n: n}, value)
	}
}

// writeNew writes as the handle does that has created a file.
func writeNew(off, n int, value uint8) call {
	return func(th *thread) {
		defer th.changes()()
		th.w.logf("writes %d cells at %d, past the pages", n, off)
		th.writePast(&request{op: opWriteNew, thread: th.id, off: off, n: n}, value)
	}
}

func truncate(size int) call {
	return func(th *thread) {
		defer th.changes()()
		th.w.logf("truncates to %d", size)
		th.truncate(th.id, size)
	}
}

func allocate(end int) call {
	return func(th *thread) {
		defer th.changes()()
		th.w.logf("allocates up to %d", end)
		th.allocate(th.id, end)
	}
}

// syncMapping is msync.
func syncMapping(th *thread) {
	th.w.logf("syncs its mapping")
	for i := range maxPages {
		th.syncPage(i)
	}
}

func openToWrite(th *thread) {
	_ = th.call(Request{}).OpenForWriting(theFile, false)
	th.cache.OpenWriter(theFile, true)
}

// openToMap opens the file with O_RDWR.
func openToMap(th *thread) {
	th.rules.Refs.AddHandle(theFile, true)
	openToWrite(th)
	th.rules.OpenMappable(theFile, func() bool { return true })
}

func punch(cell int) call {
	return func(th *thread) {
		defer th.changes()()
		th.w.logf("punches cell %d", cell)
		th.punch(th.id, cell)
	}
}

// appendRecord appends two cells with one call, which have to be neighbours.
func appendRecord(value uint8) call {
	return func(th *thread) {
		defer th.changes()()
		th.w.logf("appends a record in two parts")
		th.appendInParts(th.id, 2, value)
		if !bytes.Contains(th.w.file.cells[:], []byte{value, value}) {
			th.w.failf("the record of %s is torn", th.task.name)
		}
	}
}

// dropFirstPage stands for the rules that drop a part of a file.
func dropFirstPage(th *thread) {
	th.allowed = answers{}
	th.cache.InvalidateRange(theFile, 0, pageSize)
}

func lookUp(th *thread) { th.checkedName() }

func (th *thread) checkedName() (exists bool) {
	th.w.logf("looks the name up")
	if exists = th.lookup(th.id); th.allowed.name>>flags(exists)&1 == 0 {
		th.w.failf("%s finds a stale name", th.task.name)
	}
	return exists
}

func open(th *thread) {
	if th.checkedName() {
		th.users++
	}
}

func closeFile(th *thread) { th.users-- }

func list(th *thread) {
	th.w.logf("lists the directory")
	th.list(th.id)
}

func unlink(th *thread) {
	defer th.changes()()
	th.w.logf("removes the name")
	th.ask(&request{op: opUnlink, thread: th.id})
}

// rest waits until the mounts have nothing to do, and longer than the rules remember anything.
func rest(th *thread) {
	th.allowed = answers{}
	th.w.Wait(2*listingWait.Duration, nil, nil)
}

// stall stops the whole host for a while.
func stall(th *thread) {
	th.w.logf("stalls the host")
	time.Sleep(clearWait.Duration / 2)
}

// trustSize goes by the kernel's size without asking, as sendfile does.
func trustSize(th *thread) {
	if th.allowed.sizes>>th.size&1 == 0 {
		th.w.failf("%s uses the stale size %d", th.task.name, th.size)
	}
}

// seekEnd is fuse_file_llseek.
func seekEnd(th *thread) {
	defer th.lockInode()()
	th.stat(th.id, opGetattrOpen)
	trustSize(th)
}

// trustMode goes by the kernel's mode and owner without asking, as fchmod does.
func trustMode(th *thread) {
	if th.allowed.modes>>th.mode&1 == 0 {
		th.w.failf("%s uses the stale mode %d", th.task.name, th.mode)
	}
}

// checkPermission is fuse_permission.
func checkPermission(th *thread) {
	th.stat(th.id, opGetattr)
	trustMode(th)
}

func chmod(mode int) call {
	return func(th *thread) {
		defer th.changes()()
		th.ask(&request{op: opChmod, thread: th.id, mode: mode})
		th.newVersion()
		th.mode = mode
	}
}

func lockFile(th *thread) { th.ask(&request{op: opSetlk, thread: th.id}) }

// touchNeighbour takes the cluster lock for another file.
func touchNeighbour(th *thread) {
	th.allowed = answers{}
	th.enterLock(format.LockWrite, false)
	th.Release(theLock, format.LockWrite, 0)
}
