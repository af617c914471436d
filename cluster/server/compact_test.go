// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"flag"
	"hash/maphash"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/invariants"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/srch"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

var campaign = flag.Bool("campaign", false, "run the long forms: larger search files, every cut")

// entries are those that the search files have an odd number of times.
type entries map[format.SrchEntry]bool

func (s entries) toggle(e *format.SrchEntry) {
	if s[*e] = !s[*e]; !s[*e] {
		delete(s, *e)
	}
}

// logWriter is a mount that writes search logs, which are rotated at each commit.
type logWriter struct {
	*mount
	r     *rand.Rand
	least int    // entries in a file
	most  int    // further ones
	of    uint64 // names
	want  entries
}

func rotating(o *server.Options) { o.ForceRotate = func() bool { return true } }

// logWriter makes a mount that writes what follows from the test's seed.
func (v *volume) logWriter(s *server.Server, stream uint64) *logWriter {
	v.t.Helper()
	r := rand.New(rand.NewPCG(testenv.Seed(v.t), stream))
	return &logWriter{mount: v.mount(s, 50, 0, nil), r: r, least: 500, most: 12000, of: 3000, want: entries{}}
}

// write makes n log files.
func (w *logWriter) write(n int) {
	w.t.Helper()
	ctx := w.t.Context()
	for range n {
		must(w.t, w.open(ctx))
		add := w.draw()
		for i := range add {
			w.want.toggle(&add[i])
		}
		must(w.t, srch.AppendLog(w.tx, &w.lt.SrchFile, add))
		must(w.t, w.commit(ctx, 1))
	}
}

// draw returns the entries of a log file. Builds with invariants spend their time on each entry, so
// they fill about as many blocks with a third of the entries, which are as long as can be.
func (w *logWriter) draw() []format.SrchEntry {
	n := w.least + w.r.IntN(w.most)
	if !invariants.Enabled {
		add := make([]format.SrchEntry, n)
		for i := range add {
			add[i] = format.SrchEntry{Hash: w.r.Uint64N(w.of) << 40, Ino: format.Ino(w.r.IntN(20)), ID: 1}
		}
		return add
	}
	add := make([]format.SrchEntry, n/3)
	for i := range add {
		x := rand.NewPCG(w.r.Uint64N(20*w.of/3), 0)
		add[i] = format.SrchEntry{Hash: x.Uint64(), Ino: format.Ino(x.Uint64()), ID: x.Uint64()}
	}
	return add
}

// checkSrch checks the volume and that its search files say what they should.
func (v *volume) checkSrch(want entries) {
	v.t.Helper()
	v.check(23)
	// A second entry cancels the first in this sum, as it does in the files.
	var sum uint64
	seed := maphash.MakeSeed()
	v.eachSrchEntry(func(e *format.SrchEntry) { sum ^= maphash.Comparable(seed, *e) })
	for e := range want {
		sum ^= maphash.Comparable(seed, e)
	}
	if sum != 0 {
		got := entries{}
		v.eachSrchEntry(got.toggle)
		v.t.Fatalf("the search files have other entries: %d, want %d", len(got), len(want))
	}
}

// eachSrchEntry calls fn for the entries of all search files.
func (v *volume) eachSrchEntry(fn func(*format.SrchEntry)) {
	v.t.Helper()
	c, sup := v.newCache(), v.readSuper()
	add := func(f *format.SrchFile) {
		must(v.t, srch.Walk(c, f, func(e *format.SrchEntry) error {
			fn(e)
			return nil
		}))
	}
	var from format.Key
	must(v.t, btree.Walk(c, &sup.SrchRoot, &from, &format.KeyMax, func(it *btree.Item) error {
		if it.Key.Type == format.TypeSrchLog || it.Key.Type == format.TypeSrchFile {
			f, _ := format.Load[format.SrchFile](it.Val)
			add(&f)
		}
		return nil
	}))
	must(v.t, btree.Walk(c, &sup.LogsRoot, &from, &format.KeyMax, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		add(&lt.SrchFile)
		return nil
	}))
}

// thrifty is an allocator that lets only so many blocks be freed.
type thrifty struct {
	*alloc.Pair
	left int
}

func (a *thrifty) FreeBlock(b format.Blkno) error {
	if a.left--; a.left < 0 {
		return alloc.ErrNoSpace
	}
	return a.Pair.FreeBlock(b)
}

// compact does a piece of the work on c: it merges at most so many blocks, or frees some
// more; 0: as many as it can.
func (m *mount) compact(c format.SrchCompact, blocks int) (format.SrchCompact, error) {
	w := m.c.NewWriter()
	pair := alloc.NewPair(m.c, w, c.MetaAvail, c.MetaFreed)
	defer pair.Close()
	tx := btree.Tx{Cache: m.c, Writer: w, Alloc: pair}
	if blocks > 0 && c.Flags&format.SrchCompactDelete != 0 {
		tx.Alloc = &thrifty{pair, 3 * blocks}
	}
	done, err := srch.Compact(&tx, &c, srch.CompactOptions{Blocks: blocks})
	if err == nil {
		err = w.WriteFlush()
	}
	if done {
		c.Flags |= format.SrchCompactDone
	}
	c.MetaAvail, c.MetaFreed = pair.Avail(), pair.Freed()
	return c, err
}

// compactAll works until there is nothing to do. step is called after each answer.
func (m *mount) compactAll(r *rand.Rand, step func()) {
	ctx := m.t.Context()
	for {
		c, err := m.l.GetSrchCompact(ctx)
		if err != nil || c.Nr == 0 {
			if err != nil {
				m.t.Error(err)
			}
			return
		}
		step()
		c, err = m.compact(c, 1+r.IntN(4))
		if err == nil && r.IntN(8) == 0 {
			c.Flags |= format.SrchCompactError
		}
		if err == nil {
			err = m.l.CommitSrchCompact(ctx, &c)
		}
		if err != nil {
			m.t.Error(err)
			return
		}
		step()
	}
}

// srchItems counts the items of srch_root by type.
func (v *volume) srchItems() map[uint8]int {
	v.t.Helper()
	n, sup := map[uint8]int{}, v.readSuper()
	var from format.Key
	must(v.t, btree.Walk(v.newCache(), &sup.SrchRoot, &from, &format.KeyMax, func(it *btree.Item) error {
		n[it.Key.Type]++
		return nil
	}))
	return n
}

// compacted makes sure that nothing is left to do.
func (v *volume) compacted(want entries) {
	v.t.Helper()
	v.checkSrch(want)
	if n := v.srchItems(); n[format.TypeSrchLog] > 3 || n[format.TypeSrchPend]+n[format.TypeSrchBusy] > 0 ||
		n[format.TypeSrchFile] == 0 {
		v.t.Errorf("items by type: %v", n)
	}
}

// TestCompaction compacts search files on one mount, with a check after each step; then
// on three at once.
func TestCompaction(t *testing.T) {
	testenv.Slow(t)
	// of half of that four mounts can leave too little for a compaction
	v := newVolumeOf(t, 1, 2*metaBlocks, dataBlocks)
	s := v.start(rotating)
	w := v.logWriter(s, 1)
	w.write(18)
	workers := v.workers(s, 3)
	workers[0].compactAll(w.r, func() { v.checkSrch(w.want) })
	v.compacted(w.want)
	w.write(18)
	var wg sync.WaitGroup
	for i, m := range workers {
		wg.Go(func() { m.compactAll(rand.New(rand.NewPCG(uint64(i), 0)), func() {}) })
	}
	wg.Wait()
	workers[0].compactAll(w.r, func() {}) // what the others had is pending now
	v.compacted(w.want)
	for _, m := range workers {
		must(t, m.l.Farewell(t.Context()))
	}
	s.Stop()
	v.compacted(w.want)
}

// chosen tells which of the cases of a campaign to run: the long form runs all, the short one
// one of so many, and less in builds that check so much that it takes long.
func chosen(i, of int) bool {
	if invariants.Enabled {
		of *= 4
	}
	return *campaign || i%of == 0
}

// atWrites copies the metadata device after each write that fn causes.
func (v *volume) atWrites(clone func() *simdisk.Disk, fn func()) (disks []*simdisk.Disk) {
	var mu sync.Mutex
	v.meta.OnWrite(func(simdisk.FaultOp) {
		mu.Lock()
		defer mu.Unlock()
		disks = append(disks, clone())
	})
	defer v.meta.OnWrite(nil)
	fn()
	return disks
}

// TestCompactionCrash cuts the power at writes of a compaction. Whatever is left says
// the same, and the next server and another mount end the work.
func TestCompactionCrash(t *testing.T) {
	testenv.Slow(t)
	v := newVolume(t, 1)
	s := v.start(rotating)
	w := v.logWriter(s, 2)
	if w.most = 1000; *campaign {
		w.most = 20000
	}
	w.write(16)
	m := v.workers(s, 1)[0]
	disks := v.atWrites(func() *simdisk.Disk { return v.meta.Crash(w.r, w.r.IntN(101)) }, func() {
		m.compactAll(rand.New(rand.NewPCG(2, 2)), func() {})
	})
	v.compacted(w.want)
	s.Stop()
	t.Logf("campaign: power cut while search files are compacted: %d writes", len(disks))
	for i, disk := range disks {
		if !chosen(i, 4) {
			continue
		}
		cv := v.on(disk)
		cv.checkSrch(w.want)
		if *campaign || i%16 == 0 {
			s := cv.start(allDead)
			m := cv.mount(s, 99, 0, nil)
			must(t, m.open(t.Context()))
			waitFor(t, func() bool { return s.Metrics().Mounts == 1 && len(s.Fences().List()) == 0 })
			m.compactAll(w.r, func() {})
			cv.compacted(w.want)
			s.Stop()
		}
	}
}

// TestCompactionOutlivesItsServer ends the server at each write for a mount that hands in a
// result. The mount repeats it to the next server, which has it or takes it, and goes on.
func TestCompactionOutlivesItsServer(t *testing.T) {
	testenv.Slow(t)
	v := newVolume(t, 1)
	s := v.start(rotating)
	w := v.logWriter(s, 5)
	if w.most = 1000; *campaign {
		w.most = 20000
	}
	w.write(16)
	m := v.workers(s, 1)[0]
	servers, known := 0, 0
	again := func(disk *simdisk.Disk, done *format.SrchCompact) (had bool) {
		cv := v.on(disk)
		s := cv.start()
		defer s.Stop()
		cv.mount(s, w.rid, 0, nil)
		m := cv.mount(s, m.rid, 0, nil)
		err := m.l.CommitSrchCompact(t.Context(), done)
		if had = errors.Is(err, syscall.ENOENT); !had {
			must(t, err)
		}
		cv.checkSrch(w.want)
		m.compactAll(w.r, func() {})
		cv.compacted(w.want)
		return had
	}
	for {
		c, err := m.l.GetSrchCompact(t.Context())
		must(t, err)
		if c.Nr == 0 {
			break
		}
		c, err = m.compact(c, 1+w.r.IntN(4))
		must(t, err)
		disks := append([]*simdisk.Disk{v.meta.Clone()}, v.atWrites(v.meta.Clone, func() {
			must(t, m.l.CommitSrchCompact(t.Context(), &c))
		})...)
		for i, disk := range disks {
			if !chosen(servers+i, 5) {
				continue
			}
			had := again(disk, &c)
			if had {
				known++
			}
			if i == 0 && had || i == len(disks)-1 && !had {
				t.Fatalf("after %d of %d writes the next server has the result: %v", i, len(disks)-1, had)
			}
		}
		servers += len(disks)
	}
	t.Logf("campaign: servers that end while a compaction is handed in: %d, %d had the result", servers, known)
}

// interrupted is a volume with a mount that compacts search files, and what comes between.
type interrupted struct {
	*volume
	s    *server.Server
	w    *logWriter
	m    *mount
	dead sync.Map // rids
}

func newInterrupted(t *testing.T, seed uint64) *interrupted {
	x := &interrupted{volume: newVolume(t, 1)}
	x.s = x.start(rotating, x.fencing)
	x.w = x.logWriter(x.s, seed)
	x.m = x.workers(x.s, 1)[0]
	return x
}

func (x *interrupted) fencing(o *server.Options) {
	o.Fences = server.NewFenceTable(server.FenceOptions{
		Proof: func(rid format.Rid) bool { _, ok := x.dead.Load(rid); return ok },
	})
}

// another takes the place of the mount that is gone.
func (x *interrupted) another() {
	x.t.Helper()
	x.m = x.mount(x.s, x.m.rid+100, 0, nil) // never the writer's
	must(x.t, x.m.open(x.t.Context()))
}

// interruptions is how many kinds of them piece knows.
const interruptions = 6

// work yields what the server hands out, until there is nothing to do.
func (x *interrupted) work(yield func(format.SrchCompact) bool) {
	x.t.Helper()
	for {
		c, err := x.m.l.GetSrchCompact(x.t.Context())
		must(x.t, err)
		if c.Nr == 0 || !yield(c) {
			return
		}
	}
}

// piece does a piece of c with at most so many blocks, unless something comes between.
func (x *interrupted) piece(c format.SrchCompact, kind, blocks int) {
	x.t.Helper()
	ctx := x.t.Context()
	if kind == 5 { // reads, writes and flushes fail from some time on
		var n atomic.Int64
		good := x.w.r.Int64N(12)
		x.m.c = x.newCache()
		x.meta.SetFault(func(simdisk.FaultOp) error {
			if n.Add(1) > good {
				return simdisk.ErrInjected
			}
			return nil
		})
	}
	done, err := x.m.compact(c, blocks)
	x.meta.SetFault(nil)
	if kind == 5 && err != nil {
		x.m.c = x.newCache()
		done, err = c, nil
		done.Flags |= format.SrchCompactError
	}
	must(x.t, err)
	switch kind {
	case 0: // the answer was lost: the same work comes again
		again, err := x.m.l.GetSrchCompact(ctx)
		must(x.t, err)
		if again != c {
			x.t.Fatalf("got %+v, then %+v", c, again)
		}
	case 1: // the answer to the result was lost
		must(x.t, x.m.l.CommitSrchCompact(ctx, &done))
		if err := x.m.l.CommitSrchCompact(ctx, &done); !errors.Is(err, syscall.ENOENT) {
			x.t.Errorf("resent result: %v", err)
		}
	case 2:
		must(x.t, x.m.l.Farewell(ctx))
		x.another()
	case 3:
		x.dead.Store(x.m.rid, true)
		x.m.l.Close()
		waitFor(x.t, func() bool { return x.s.Metrics().Mounts == 1 })
		x.another()
	case 4: // the result goes to the next server
		x.s.Stop()
		x.s = x.start(rotating, x.fencing)
		for _, m := range []*mount{x.m, x.w.mount} {
			m.reconnect(x.s)
		}
		must(x.t, x.m.l.CommitSrchCompact(ctx, &done))
	default:
		must(x.t, x.m.l.CommitSrchCompact(ctx, &done))
	}
}

// TestProperty60_RepeatedResultsOfACompactionDoNothing interrupts a compaction in each phase: the
// mount leaves, is fenced, or meets another server; its answers are lost.
func TestProperty60_RepeatedResultsOfACompactionDoNothing(t *testing.T) {
	x := newInterrupted(t, 3)
	// Each phase has to meet each kind of interruption. Two of the kinds before the last one keep
	// the block of their piece, so the merged file needs more than two blocks.
	x.w.least, x.w.most, x.w.of = 4000, 200, 6000
	x.w.write(16)
	phases := map[uint8]int{}
	for c := range x.work {
		x.piece(c, phases[c.Flags]%interruptions, 1)
		phases[c.Flags]++
		x.checkSrch(x.w.want)
	}
	for _, phase := range []uint8{format.SrchCompactLog, format.SrchCompactSorted, format.SrchCompactDelete} {
		if phases[phase] < interruptions {
			t.Errorf("work by phase: %v", phases)
		}
	}
	x.compacted(x.w.want)
}

// TestCompactionForLong gives and takes the same xattrs again and again. There are always
// few files, and they stay small.
func TestCompactionForLong(t *testing.T) {
	testenv.Slow(t)
	rounds := max(4, testenv.Bulk(16)) // each round makes a sorted file, and four are merged
	if *campaign {
		rounds = 1000
	}
	x := newInterrupted(t, 6)
	r, pieces, most := x.w.r, 0, uint64(0)
	for range rounds {
		x.w.write(4)
		for c := range x.work {
			x.piece(c, r.IntN(4*interruptions), 1+r.IntN(8))
			pieces++
		}
		x.compacted(x.w.want)
		var files, n uint64
		from, to := format.KeySrchFile(0, 0), format.KeySrchFile(^uint64(0), ^format.Blkno(0))
		must(t, btree.Walk(x.newCache(), &x.readSuper().SrchRoot, &from, &to, func(it *btree.Item) error {
			f, _ := format.Load[format.SrchFile](it.Val)
			files, n = files+1, n+f.Entries
			return nil
		}))
		if most = max(most, n); files > 9 || n > 6*uint64(len(x.w.want)) { // three of each size class
			t.Errorf("%d files with %d entries for %d xattrs", files, n, len(x.w.want))
		}
	}
	t.Logf("campaign: search files for long: %d rounds, %d pieces of compactions, at most %d entries for %d xattrs",
		rounds, pieces, most, len(x.w.want))
}

// TestCompactionRefusals sends results that do not fit. They change nothing, and the
// right one is taken afterwards.
func TestCompactionRefusals(t *testing.T) {
	v := newVolume(t, 1)
	ctx := t.Context()
	s := v.start(rotating)
	w := v.logWriter(s, 4)
	w.write(4)
	list := v.workers(s, 2)
	m, other := list[0], list[1]
	given, err := m.l.GetSrchCompact(ctx)
	must(t, err)
	if c, err := other.l.GetSrchCompact(ctx); err != nil || c.Nr != 0 {
		t.Errorf("the files are read by two: %+v, %v", c, err)
	}
	right, err := m.compact(given, 0)
	must(t, err)
	before := v.readSuper()
	for name, c := range map[string]struct {
		change func(c *format.SrchCompact)
		want   error
	}{
		"id":          {func(c *format.SrchCompact) { c.ID++ }, syscall.ENOENT},
		"flags":       {func(c *format.SrchCompact) { c.Flags |= format.SrchCompactDelete }, syscall.EINVAL},
		"files":       {func(c *format.SrchCompact) { c.Nr-- }, syscall.EINVAL},
		"file":        {func(c *format.SrchCompact) { c.In[3].File.Blocks++ }, syscall.EINVAL},
		"more blocks": {func(c *format.SrchCompact) { c.MetaAvail.TotalNr += 1028 }, syscall.EINVAL},
		"list":        {func(c *format.SrchCompact) { c.MetaFreed.Ref.Seq++ }, syscall.EINVAL},
		"out":         {func(c *format.SrchCompact) { c.Out.Ref.Seq++ }, syscall.EINVAL},
		"out blocks":  {func(c *format.SrchCompact) { c.Out.Blocks += 9 }, syscall.EIO},
	} {
		bad := right
		c.change(&bad)
		if err := m.l.CommitSrchCompact(ctx, &bad); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := other.l.CommitSrchCompact(ctx, &right); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("result of another mount's work: %v", err)
	}
	if v.readSuper().SrchRoot != before.SrchRoot {
		t.Error("a bad result has changed something")
	}
	must(t, m.l.CommitSrchCompact(ctx, &right))
	m.compactAll(w.r, func() {})
	v.compacted(w.want)
}

// damaged is a volume with a block of a search file that can be damaged and healed, and
// two mounts that ask for work every ten seconds.
type damaged struct {
	*volume
	s       *server.Server
	w       *logWriter
	workers []*mount
	block   format.Blkno
	fails   int
}

// newDamaged brings the compaction of some files to a phase and chooses a block that is
// read in it: of a file, or of the list of blocks that its last piece freed.
func newDamaged(t *testing.T, phase uint8, list bool) *damaged {
	d := &damaged{volume: newVolume(t, 1)}
	d.s = d.start(rotating)
	d.w = d.logWriter(d.s, 7)
	d.workers = d.volume.workers(d.s, 2)
	d.w.most, d.w.of = 9000, 100000
	d.w.write(28)
	for m := d.workers[0]; ; {
		c, err := m.l.GetSrchCompact(t.Context())
		must(t, err)
		// A merge has made a part of its file.
		if c.Flags == phase && (phase != format.SrchCompactSorted || c.Out.Blocks > 0) {
			for i := range c.In[:c.Nr] {
				must(t, srch.Blocks(d.newCache(), &c.In[i].File, func(ref format.BlockRef, level int) error {
					if (level > 0) == (phase == format.SrchCompactDelete) {
						d.block = ref.Blkno
					}
					return nil
				}))
			}
			if list {
				c, err = m.compact(c, 1)
				must(t, err)
				must(t, m.l.CommitSrchCompact(t.Context(), &c))
				d.block = c.MetaFreed.Ref.Blkno
			}
			if d.block != 0 { // files of one block are freed without a read
				return d
			}
		}
		c, err = m.compact(c, 1)
		must(t, err)
		must(t, m.l.CommitSrchCompact(t.Context(), &c))
	}
}

// invert damages the block, or heals it.
func (d *damaged) invert() { d.meta.Corrupt(int64(d.block)<<format.LargeShift+500, 9) }

// restart starts the next server.
func (d *damaged) restart() {
	d.t.Helper()
	d.s.Stop()
	d.s = d.start(rotating)
	for _, m := range append(d.workers, d.w.mount) {
		m.reconnect(d.s)
	}
}

// polls lets the mounts ask for work for a time. Each goes on until there is none or it
// fails.
func (d *damaged) polls(long time.Duration) {
	d.t.Helper()
	ctx := d.t.Context()
	pause := 10 * time.Second
	if invariants.Enabled && long > time.Hour { // each question is slow
		pause = 2 * time.Minute
	}
	for end := time.Now().Add(long); time.Now().Before(end); time.Sleep(pause) {
		for _, m := range d.workers {
			for failed := false; !failed; {
				given, err := m.l.GetSrchCompact(ctx)
				if errors.Is(err, syscall.EINVAL) { // the server read the block; a stale one has no code on the wire
					d.fails++
					break
				}
				must(d.t, err)
				if given.Nr == 0 {
					break
				}
				m.c = d.newCache()
				c, err := m.compact(given, 0)
				if failed = err != nil; failed {
					c = given
					c.Flags |= format.SrchCompactError
					d.fails++
				}
				must(d.t, m.l.CommitSrchCompact(ctx, &c))
			}
		}
	}
}

// othersGoOn writes files and makes sure that they are compacted at once.
func (d *damaged) othersGoOn(when string) {
	d.t.Helper()
	before := d.srchItems()
	d.w.write(8)
	d.polls(20 * time.Second)
	if n := d.srchItems(); n[format.TypeSrchLog] > before[format.TypeSrchLog] ||
		n[format.TypeSrchPend] > before[format.TypeSrchPend] {
		d.t.Errorf("%s: items %v, were %v", when, n, before)
	}
}

// TestDamagedFilesHoldUpNoOthers damages a block that a compaction reads, for so long that
// all other files must be compacted without it, and heals it: then nothing is missing.
func TestDamagedFilesHoldUpNoOthers(t *testing.T) {
	testenv.Slow(t)
	for name, phase := range map[string]uint8{
		"log": format.SrchCompactLog, "sorted": format.SrchCompactSorted, "delete": format.SrchCompactDelete,
		"list": format.SrchCompactDelete,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDamaged(t, phase, name == "list")
				d.invert()
				d.restart() // the server may have the block in memory
				d.polls(10 * time.Second)
				if d.fails == 0 {
					t.Fatal("the block is not read")
				}
				d.othersGoOn("after the first failure")
				d.polls(10 * time.Minute)
				d.othersGoOn("after ten minutes")
				d.fails = 0
				d.polls(6 * time.Hour)
				if d.fails == 0 || d.fails > 12 {
					t.Errorf("%d failures in six hours", d.fails)
				}
				d.restart()
				d.polls(10 * time.Second)
				d.othersGoOn("with another server")
				if n := d.srchItems(); n[format.TypeSrchPend] != 1 || n[format.TypeSrchBusy] != 0 {
					t.Errorf("items %v: more than the damaged file waits", n)
				}
				d.invert()
				d.checkSrch(d.w.want)
				d.polls(2 * time.Hour)
				d.compacted(d.w.want)
			})
		})
	}
}

// TestShortFailuresCostOneQuestion damages a block for less than a minute: the compaction
// is done as soon as it can be, of all files together.
func TestShortFailuresCostOneQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDamaged(t, format.SrchCompactLog, false)
		d.invert()
		d.polls(50 * time.Second)
		if fails := d.fails; fails < 4 {
			t.Errorf("%d failures in 50 seconds", fails)
		}
		d.invert()
		d.polls(10 * time.Second)
		d.compacted(d.w.want)
	})
}
