// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/pipeline"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
	"scoutfs/archive/objects"
	"scoutfs/format"
)

// The tests in this file count how many calls of one kind wait at once, and how many waits follow
// each other. doc/design/archive.md#the-pipeline turns the counts into rates.

var bucket = simtest.Condition{Traits: traits.Traits{HasRanges: true}}

// waves is what calls of equal duration have done.
type waves struct{ calls, waits, widest int }

// gauge gives calls a duration, and counts them.
type gauge struct {
	duration time.Duration

	mu      sync.Mutex
	running int       // guarded by mu
	free    time.Time // when the last counted wait is over; guarded by mu
	seen    waves     // guarded by mu
}

func (g *gauge) wait() {
	g.mu.Lock()
	g.running++
	g.seen.calls++
	g.seen.widest = max(g.seen.widest, g.running)
	if now := time.Now(); !now.Before(g.free) {
		g.seen.waits++
		g.free = now.Add(g.duration)
	}
	g.mu.Unlock()
	time.Sleep(g.duration - time.Nanosecond)
	g.mu.Lock()
	g.running--
	g.mu.Unlock()
	time.Sleep(time.Nanosecond) // all calls of a wave have left before the next one begins
}

func (g *gauge) isBusy() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.running > 0
}

func (g *gauge) expect(t *testing.T, what string, want waves) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.seen != want {
		t.Errorf("%s: %+v, want %+v", what, g.seen, want)
	}
}

// mover is a process with latency on the data device and on the objects of the first store.
type mover struct {
	*simtest.Process
	reads, puts, gets gauge
	fetched           atomic.Int64 // the bytes that the gets have asked for
	exclusiveReads    atomic.Int64 // in the daemon, each of them waits for all others of its file
	putsBesideGets    atomic.Int64
}

type slowStore struct {
	objects.Store
	*mover
}

type slowVolume struct {
	env.Volume
	*mover
	witness format.Ino // its reads do not count
}

func (v slowVolume) ReadOnline(ino format.Ino, version uint64, off int64, b []byte) (int, error) {
	if ino == v.witness {
		return v.Volume.ReadOnline(ino, version, off, b)
	}
	if version != 0 {
		v.exclusiveReads.Add(1)
	}
	v.reads.wait()
	return v.Volume.ReadOnline(ino, version, off, b)
}

func hasData(key string) bool {
	return strings.HasPrefix(key, destination.ObjectsPrefix) || strings.HasPrefix(key, layout.SegmentPrefix)
}

func (s slowStore) Traits() traits.Traits { return traits.Of(s.Store) }

func (s slowStore) Open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if hasData(key) {
		s.fetched.Add(n)
		s.gets.wait()
	}
	return s.Store.Open(ctx, key, off, n)
}

// Put takes no time for an object that has only names.
func (s slowStore) Put(ctx context.Context, key string, body io.Reader, size int64) error {
	b, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	if hasData(key) && len(b) > 2*piece {
		halfway := time.AfterFunc(s.puts.duration/2, func() {
			if s.gets.isBusy() {
				s.putsBesideGets.Add(1)
			}
		})
		defer halfway.Stop()
		s.puts.wait()
	}
	return s.Store.Put(ctx, key, bytes.NewReader(b), size)
}

func (h *host) mover(cores int) *mover {
	m := &mover{Process: h.Process()}
	m.Env.Host = &pipeline.Host{Cores: cores}
	m.reads.duration = 5 * time.Millisecond
	m.gets.duration = 80 * time.Millisecond
	m.puts.duration = time.Second
	open := m.Env.OpenStore
	m.Env.OpenStore = func(ctx context.Context, address string) (objects.Store, error) {
		s, err := open(ctx, address)
		return slowStore{s, m}, err
	}
	m.Env.Volume = slowVolume{m.Env.Volume, m, h.Stat(witnessPath).Ino}
	return m
}

// run runs a command that must succeed, and must give all memory back.
func (m *mover) run(t *testing.T, c command) *mover {
	t.Helper()
	if err := failureOf(runIn(m.Process, c)); err != nil {
		t.Fatal(err)
	}
	if n := m.Env.Host.Used(); n != 0 {
		t.Errorf("%d bytes of the budget are not free", n)
	}
	return m
}

func (h *host) setStreams(n int) {
	h.EditPolicy("[destinations]", fmt.Sprintf("[limits]\ncopy1 = { streams = %d }\ncopy2 = { streams = %[1]d }\n"+
		"[destinations]", n))
}

// withBucket runs a test in which only the first store gets copies, and has ranges.
func withBucket(t *testing.T, test func(t *testing.T, w *world)) {
	simulate(t, func(t *testing.T, w *world) {
		oneCopy(w)
		w.store1.Set(bucket)
		w.site.PieceSize = piece
		test(t, w)
	})
}

func TestDeviceReadsOverlap(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		oneCopy(w)
		w.Write("f", bytes.Repeat(contents("f", 1<<20), 32))
		m := w.mover(2).run(t, runNow)
		m.reads.expect(t, "a copy", waves{32, 2, 16})
		if n := m.exclusiveReads.Load(); n != 0 {
			t.Errorf("%d reads name a version", n)
		}
		w.EditPolicy(`# scrub_rate = "20M"`, `scrub_rate = "0"`)
		w.mover(32).run(t, task("scrub")).reads.expect(t, "a scrub with 32 cores", waves{32, 1, 32})
		w.setStreams(1)
		w.mover(32).run(t, task("scrub")).reads.expect(t, "a scrub with one stream", waves{32, 32, 1})
	})
}

func TestDeviceReadsOverlapAcrossFiles(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		oneCopy(w)
		files := make(map[string][]byte)
		for i := range 16 {
			name := fmt.Sprint("f", i)
			files[name] = contents(name, 300_000)
			w.Write(name, files[name])
		}
		w.mover(2).run(t, runNow).reads.expect(t, "a copy", waves{16, 1, 16})
		w.expectRestored(nil, files, store1)
	})
}

// A change that only a read in flight meets must not get into a copy.
func TestWriterOvertakesReadAhead(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		oneCopy(w)
		files := map[string][]byte{"a": contents("a", 2<<20), "b": contents("b", 3<<20)}
		w.Write("a", files["a"])
		w.Write("b", files["b"])
		p, ino := w.Process(), w.Stat("b").Ino
		var reads atomic.Int32
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "ReadOnline" && c.Ino == ino && reads.Add(1) == 2 {
				time.Sleep(time.Second) // the other reads finish
				files["b"] = contents("new", 3<<20)
				w.WriteAt("b", files["b"], 0)
			}
			return do()
		})
		if err := failureOf(runIn(p, runNow)); err != nil {
			t.Fatal(err)
		}
		w.expectRestored(nil, files, store1)
	})
}

func TestLargeFilesAreCopiedSideBySide(t *testing.T) {
	for _, c := range []struct {
		name           string
		cores, streams int
		traits         traits.Traits
		puts           waves
	}{
		{"small host", 2, 0, traits.Traits{}, waves{32, 8, 4}},
		{"32 cores", 32, 0, traits.Traits{}, waves{32, 2, 16}},
		{"one stream", 32, 1, traits.Traits{}, waves{32, 32, 1}},
	} {
		withBucket(t, func(t *testing.T, w *world) {
			w.EditPolicy(`size = "256M"`, `size = "8K"`)
			if c.streams > 0 {
				w.setStreams(c.streams)
			}
			w.run(runNow)
			for i := range 32 {
				w.Write(fmt.Sprint("f", i), contents("f", 4*piece))
			}
			m := w.mover(c.cores)
			m.gets.duration = time.Millisecond
			m.run(t, runNow).puts.expect(t, c.name, c.puts)
		})
	}
}

func TestReadBackOverlapsWithUploads(t *testing.T) {
	withBucket(t, func(t *testing.T, w *world) {
		w.site.PieceSize = 0
		w.EditPolicy(`size = "256M"`, `size = "8K"`)
		for i := range 8 {
			w.Write(fmt.Sprint("f", i), nil)
		}
		w.run(runNow) // the next run writes no object for the directory
		for i := range 8 {
			w.Append(fmt.Sprint("f", i), contents("f", 2*piece))
		}
		m := w.mover(2)
		m.gets.duration = 2 * m.puts.duration
		m.run(t, runNow)
		if n := m.putsBesideGets.Load(); n != 4 {
			t.Errorf("%d objects are written while others are read back", n)
		}
	})
}

func TestObjectIsReadInRanges(t *testing.T) {
	const pieces = 128
	withBucket(t, func(t *testing.T, w *world) {
		data := w.releaseInPieces(pieces)
		once := layout.PiecesSize(piece, int64(len(data))) + int64(len(data))
		check := func(what string, m *mover, want waves) {
			t.Helper()
			m.gets.expect(t, what, want)
			if n := m.fetched.Load(); n != once {
				t.Errorf("%s fetches %d bytes, want %d", what, n, once)
			}
		}
		// The first wait is for the table of pieces.
		w.EditPolicy(`verify_rate = "20M"`, `verify_rate = "0"`)
		check("verify", w.mover(2).run(t, task("verify")), waves{1 + pieces, 1 + 8, 16})
		check("stage", w.mover(2).run(t, stage("f")), waves{1 + pieces, 1 + 8, 16})
		w.expectData("f", data)
		w.run(release("f"))
		check("stage with 32 cores", w.mover(32).run(t, stage("f")), waves{1 + pieces, 1 + 1, 128})
		w.run(release("f"))
		small := w.mover(32)
		small.Env.Host.Memory = 8 * 8 * piece // a quarter of the budget is for waiting applications
		check("stage with little memory", small.run(t, stage("f")), waves{1 + pieces, 1 + 22, 6})
		w.run(release("f"))
		w.setStreams(1)
		check("stage with one stream", w.mover(32).run(t, stage("f")), waves{1 + pieces, 1 + pieces, 1})
		w.expectData("f", data)
	})
}

func TestTapeIsReadSerially(t *testing.T) {
	withBucket(t, func(t *testing.T, w *world) {
		w.store1.Set(simtest.Condition{Traits: traits.Traits{IsSlow: true, IsSerial: true, Drives: 1}})
		for _, name := range []string{"a", "b", "c"} {
			w.archiveAlone(name, 20*piece)
		}
		w.mover(32).run(t, task("verify")).gets.expect(t, "verify", waves{6, 6, 1})
		w.run(release("."))
		w.mover(32).run(t, stage(".")).gets.expect(t, "stage", waves{6, 6, 1})
	})
}

func TestVerifyReadsObjectsSideBySide(t *testing.T) {
	withBucket(t, func(t *testing.T, w *world) {
		for i := range 8 {
			w.archiveAlone(fmt.Sprint("f", i), 1000)
		}
		w.mover(2).run(t, task("verify")).gets.expect(t, "verify", waves{8, 2, 4})
	})
}

// recallCases have a released file "f" of 128 pieces, and an agent. All must fetch it exactly once.
var recallCases = map[string]func(w *world, data []byte){
	"reader": func(w *world, data []byte) { w.expectData("f", data) },
	"slow reader": func(w *world, data []byte) {
		for off := int64(0); off < int64(len(data))-piece; off += 8 * piece {
			w.expectRange(data, off, 7*piece)
			time.Sleep(5100 * time.Millisecond) // the job for the rest has just begun
		}
	},
	"two readers": func(w *world, data []byte) {
		other := w.Go(func(u simtest.User) { u.ReadAt("f", 64*piece, 60*piece) })
		w.expectData("f", data)
		<-other
	},
	"stage of a partly online file": func(w *world, data []byte) {
		for _, i := range []int64{5, 9, 70} {
			w.expectRange(data, i*piece, 1)
		}
		w.run(stage("f"))
	},
}

func TestNoByteIsFetchedTwice(t *testing.T) {
	for name, use := range recallCases {
		withBucket(t, func(t *testing.T, w *world) {
			data := w.releaseInPieces(128)
			m := w.mover(2)
			tables := m.countTables(int64(len(data)))
			w.startAgentIn(m.Process)
			use(w, data)
			w.expectData("f", data)
			if n := m.fetched.Load() - tables.Load(); n != int64(len(data)) {
				t.Errorf("%s: %d bytes are fetched for %d", name, n, len(data))
			}
		})
	}
}

// countTables counts the bytes that are fetched for the table of pieces of a file with a size.
func (m *mover) countTables(size int64) *atomic.Int64 {
	n, open := new(atomic.Int64), m.Env.OpenStore
	m.Env.OpenStore = func(ctx context.Context, address string) (objects.Store, error) {
		s, err := open(ctx, address)
		return tableCounter{s.(slowStore), layout.PiecesSize(piece, size), n}, err
	}
	return n
}

type tableCounter struct {
	slowStore
	size  int64
	bytes *atomic.Int64
}

func (s tableCounter) Open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if n == s.size {
		s.bytes.Add(n)
	}
	return s.slowStore.Open(ctx, key, off, n)
}

// An application waits for its own piece alone, wherever a job in the same file is.
func TestApplicationOvertakesJob(t *testing.T) {
	for _, wanted := range []int64{10, 100} { // the job has requested the first one
		withBucket(t, func(t *testing.T, w *world) {
			data := w.releaseInPieces(128)
			m := w.mover(2)
			m.gets.duration = 3 * time.Second
			tables := m.countTables(int64(len(data)))
			w.startAgentIn(m.Process)
			time.Sleep(time.Second) // otherwise the command would do its job by itself
			done := make(chan error)
			go func() { done <- failureOf(w.try(stage("f"))) }()
			w.await("the first ranges", time.Minute, func() bool { return m.fetched.Load() >= 16*piece })
			w.expectRange(data, wanted*piece, 1)
			if online := w.Stat("f").Online / piece; online > 1+2*16 {
				t.Errorf("the application has waited for %d pieces", online)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			w.expectData("f", data)
			if n := m.fetched.Load() - tables.Load(); n != int64(len(data)) {
				t.Errorf("piece %d: %d bytes are fetched for %d", wanted, n, len(data))
			}
		})
	}
}

// The request for the tables of the large files must not drop what was read ahead.
func TestStageOfMixedObjectFetchesOnce(t *testing.T) {
	withBucket(t, func(t *testing.T, w *world) {
		files := map[string][]byte{"a": contents("a", 100), "b": contents("b", 40*piece), "c": contents("c", 9*piece)}
		for name, data := range files {
			w.Write(name, data)
		}
		w.run(runNow, release("."))
		m := w.mover(2).run(t, stage("."))
		object := w.store1.Bytes(w.store1.Keys(destination.ObjectsPrefix)[0])
		if n := m.fetched.Load(); n > int64(len(object)) {
			t.Errorf("%d bytes are fetched from an object of %d", n, len(object))
		}
		for name, data := range files {
			w.expectData(name, data)
		}
	})
}

func TestMountedArchiveReadsAhead(t *testing.T) {
	withBucket(t, func(t *testing.T, w *world) {
		w.site.PieceSize = 0 // the mounted archive has ranges of the usual size
		data := bytes.Repeat(contents("f", layout.DefaultPieceSize), 7)
		w.Write("f", data)
		w.run(runNow, dumpLater)
		m := w.mover(2)
		m.Env.Spill.Memory = 0
		library, err := openPast(m.Ctx, m.Env, []string{store1}, false)
		if err != nil {
			t.Fatal(err)
		}
		b := browsing{Library: library, t: t}
		f := b.find(time.Time{}, "f")
		m.gets.seen = waves{}
		if got, err := b.read(f); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%d bytes: %v", len(got), err)
		}
		m.gets.expect(t, "a read", waves{1 + 7, 1 + 3, 4}) // the table, and then 1, 4 and 2 pieces
		m.gets.seen = waves{}
		if got, err := b.read(f); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%d bytes: %v", len(got), err)
		}
		m.gets.expect(t, "the read after a whole file", waves{7, 2, 6})
	})
}

// The ranges of a sealed object are decoded apart, and damage in one of them spoils no other.
func TestRangesOfAllForms(t *testing.T) {
	for _, form := range []sealed.Form{compressed, encrypted, bothForms} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := newSealedWorld(t, form, bothForms)
			w.store1.Set(bucket)
			w.store2.Set(bucket)
			w.site.PieceSize = 64 << 10
			data := contents("f", 2<<20+100)
			w.Write("f", data)
			w.run(runNow, release("f"))
			for i, s := range []*simtest.Store{w.store1, w.store2} {
				key := s.Keys(destination.ObjectsPrefix)[0]
				b := s.Bytes(key)
				b[(1+i)*len(b)/3] ^= 1
				s.SetBytes(key, b)
			}
			w.run(stage("f"))
			w.expectData("f", data)
		})
	}
}

// A kill or a power cut with ranges in flight leaves only right bytes online.
func TestCrashWithRangesInFlight(t *testing.T) {
	for _, cutsPower := range []bool{false, true} {
		withBucket(t, func(t *testing.T, w *world) {
			data := w.releaseInPieces(64)
			w.Sync()
			p := w.Process()
			var staged atomic.Int32
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "Stage" && staged.Add(1) == 20 {
					w.Sync()
					p.Kill()
				}
				return do()
			})
			if err := failureOf(runIn(p, stage("f"))); err == nil {
				t.Fatal("the process was not killed")
			}
			h := w.host
			if cutsPower {
				w.vol.PowerCut()
				h = w.another("again")
			}
			if m := h.mover(2).run(t, stage("f")); m.gets.seen.calls != 1+64-19 {
				t.Errorf("the rest takes %d requests", m.gets.seen.calls)
			}
			h.expectData("f", data)
		})
	}
}
