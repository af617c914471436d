// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/archive/sealed"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestDeviceReadsOverlap(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.Write("f", bytes.Repeat(Contents("f", 1<<20), 32))
		m := w.Mover(2).Run(t, RunNow)
		m.Reads.Expect(t, "a copy", Waves{Calls: 32, Waits: 2, Widest: 16})
		if n := m.ExclusiveReads.Load(); n != 0 {
			t.Errorf("%d reads name a version", n)
		}
		w.EditPolicy(`# scrub_rate = "20M"`, `scrub_rate = "0"`)
		w.Mover(32).Run(t, Task("scrub")).Reads.Expect(t, "a scrub with 32 cores",
			Waves{Calls: 32, Waits: 1, Widest: 32})
		w.SetStreams(1)
		w.Mover(32).Run(t, Task("scrub")).Reads.Expect(t, "a scrub with one stream",
			Waves{Calls: 32, Waits: 32, Widest: 1})
	})
}

func TestDeviceReadsOverlapAcrossFiles(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		files := make(map[string][]byte)
		for i := range 16 {
			name := fmt.Sprint("f", i)
			files[name] = Contents(name, 300_000)
			w.Write(name, files[name])
		}
		w.Mover(2).Run(t, RunNow).Reads.Expect(t, "a copy", Waves{Calls: 16, Waits: 1, Widest: 16})
		w.ExpectRestored(nil, files, Store1)
	})
}

// A change that only a read in flight meets must not get into a copy.
func TestWriterOvertakesReadAhead(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		files := map[string][]byte{"a": Contents("a", 2<<20), "b": Contents("b", 3<<20)}
		w.Write("a", files["a"])
		w.Write("b", files["b"])
		p, ino := w.Process(), w.Stat("b").Ino
		var reads atomic.Int32
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "ReadOnline" && c.Ino == ino && reads.Add(1) == 2 {
				time.Sleep(time.Second) // the other reads finish
				files["b"] = Contents("new", 3<<20)
				w.WriteAt("b", files["b"], 0)
			}
			return do()
		})
		if err := FailureOf(RunIn(p, RunNow)); err != nil {
			t.Fatal(err)
		}
		w.ExpectRestored(nil, files, Store1)
	})
}

func TestLargeFilesAreCopiedSideBySide(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		name           string
		cores, streams int
		traits         objects.Traits
		puts           Waves
	}{
		{"small host", 2, 0, objects.Traits{}, Waves{Calls: 32, Waits: 8, Widest: 4}},
		{"32 cores", 32, 0, objects.Traits{}, Waves{Calls: 32, Waits: 2, Widest: 16}},
		{"one stream", 32, 1, objects.Traits{}, Waves{Calls: 32, Waits: 32, Widest: 1}},
	} {
		WithBucket(t, func(t *testing.T, w *World) {
			w.EditPolicy(`size = "256M"`, `size = "8K"`)
			if c.streams > 0 {
				w.SetStreams(c.streams)
			}
			w.Run(RunNow)
			for i := range 32 {
				w.Write(fmt.Sprint("f", i), Contents("f", 4*Piece))
			}
			m := w.Mover(c.cores)
			m.Gets.Duration = time.Millisecond
			m.Run(t, RunNow).Puts.Expect(t, c.name, c.puts)
		})
	}
}

func TestReadBackOverlapsWithUploads(t *testing.T) {
	WithBucket(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = 0
		w.EditPolicy(`size = "256M"`, `size = "8K"`)
		for i := range 8 {
			w.Write(fmt.Sprint("f", i), nil)
		}
		w.Run(RunNow) // the next run writes no object for the directory
		for i := range 8 {
			w.Append(fmt.Sprint("f", i), Contents("f", 2*Piece))
		}
		m := w.Mover(2)
		m.Gets.Duration = 2 * m.Puts.Duration
		m.Run(t, RunNow)
		if n := m.PutsBesideGets.Load(); n != 4 {
			t.Errorf("%d objects are written while others are read back", n)
		}
	})
}

func TestObjectIsReadInRanges(t *testing.T) {
	const pieces = 128
	WithBucket(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(pieces)
		once := container.PiecesSize(Piece, int64(len(data))) + int64(len(data))
		check := func(what string, m *Mover, want Waves) {
			t.Helper()
			m.Gets.Expect(t, what, want)
			if n := m.Fetched.Load(); n != once {
				t.Errorf("%s fetches %d bytes, want %d", what, n, once)
			}
		}
		// The first wait is for the table of pieces.
		w.EditPolicy(`# verify_rate = "20M"`, `verify_rate = "0"`)
		check("verify", w.Mover(2).Run(t, Task("verify")), Waves{Calls: 1 + pieces, Waits: 1 + 8, Widest: 16})
		check("stage", w.Mover(2).Run(t, Stage("f")), Waves{Calls: 1 + pieces, Waits: 1 + 8, Widest: 16})
		w.ExpectData("f", data)
		w.Run(Release("f"))
		check("stage with 32 cores", w.Mover(32).Run(t, Stage("f")),
			Waves{Calls: 1 + pieces, Waits: 1 + 1, Widest: 128})
		w.Run(Release("f"))
		small := w.Mover(32)
		small.Env.Host.Memory = 8 * 8 * Piece // a quarter of the budget is for waiting applications
		check("stage with little memory", small.Run(t, Stage("f")), Waves{Calls: 1 + pieces, Waits: 1 + 22, Widest: 6})
		w.Run(Release("f"))
		w.SetStreams(1)
		check("stage with one stream", w.Mover(32).Run(t, Stage("f")),
			Waves{Calls: 1 + pieces, Waits: 1 + pieces, Widest: 1})
		w.ExpectData("f", data)
	})
}

func TestTapeIsReadSerially(t *testing.T) {
	WithBucket(t, func(t *testing.T, w *World) {
		w.Store1.Set(simtest.Condition{Traits: objects.Traits{IsSlow: true, IsSerial: true, Drives: 1}})
		for _, name := range []string{"a", "b", "c"} {
			w.ArchiveAlone(name, 20*Piece)
		}
		w.Mover(32).Run(t, Task("verify")).Gets.Expect(t, "verify", Waves{Calls: 6, Waits: 6, Widest: 1})
		w.Run(Release("."))
		w.Mover(32).Run(t, Stage(".")).Gets.Expect(t, "stage", Waves{Calls: 6, Waits: 6, Widest: 1})
	})
}

func TestVerifyReadsObjectsSideBySide(t *testing.T) {
	WithBucket(t, func(t *testing.T, w *World) {
		for i := range 8 {
			w.ArchiveAlone(fmt.Sprint("f", i), 1000)
		}
		w.Mover(2).Run(t, Task("verify")).Gets.Expect(t, "verify", Waves{Calls: 8, Waits: 2, Widest: 4})
	})
}

// recallCases have a released file "f" of 128 pieces, and an agent. All must fetch it exactly once.
var recallCases = map[string]func(w *World, data []byte){
	"reader": func(w *World, data []byte) { w.ExpectData("f", data) },
	"slow reader": func(w *World, data []byte) {
		for off := int64(0); off < int64(len(data))-Piece; off += 8 * Piece {
			w.ExpectRange(data, off, 7*Piece)
			time.Sleep(5100 * time.Millisecond) // the job for the rest has just begun
		}
	},
	"two readers": func(w *World, data []byte) {
		other := w.Go(func(u simtest.User) { u.ReadAt("f", 64*Piece, 60*Piece) })
		w.ExpectData("f", data)
		<-other
	},
	"stage of a partly online file": func(w *World, data []byte) {
		for _, i := range []int64{5, 9, 70} {
			w.ExpectRange(data, i*Piece, 1)
		}
		w.Run(Stage("f"))
	},
}

func TestNoByteIsFetchedTwice(t *testing.T) {
	testenv.Slow(t)
	for name, use := range recallCases {
		WithBucket(t, func(t *testing.T, w *World) {
			data := w.ReleaseInPieces(128)
			m := w.Mover(2)
			tables := m.CountTables(int64(len(data)))
			w.StartAgentIn(m.Process)
			use(w, data)
			w.ExpectData("f", data)
			if n := m.Fetched.Load() - tables.Load(); n != int64(len(data)) {
				t.Errorf("%s: %d bytes are fetched for %d", name, n, len(data))
			}
		})
	}
}

// An application waits for its own piece alone, wherever a job in the same file is.
func TestApplicationOvertakesJob(t *testing.T) {
	testenv.Slow(t)
	for _, wanted := range []int64{10, 100} { // the job has requested the first one
		WithBucket(t, func(t *testing.T, w *World) {
			data := w.ReleaseInPieces(128)
			m := w.Mover(2)
			m.Gets.Duration = 3 * time.Second
			tables := m.CountTables(int64(len(data)))
			w.StartAgentIn(m.Process)
			time.Sleep(time.Second) // otherwise the command would do its job by itself
			done := make(chan error)
			go func() { done <- FailureOf(w.Attempt(Stage("f"))) }()
			w.Await("the first ranges", time.Minute, func() bool { return m.Fetched.Load() >= 16*Piece })
			w.ExpectRange(data, wanted*Piece, 1)
			if online := w.Stat("f").Online / Piece; online > 1+2*16 {
				t.Errorf("the application has waited for %d pieces", online)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			w.ExpectData("f", data)
			if n := m.Fetched.Load() - tables.Load(); n != int64(len(data)) {
				t.Errorf("piece %d: %d bytes are fetched for %d", wanted, n, len(data))
			}
		})
	}
}

// The request for the tables of the large files must not drop what was read ahead.
func TestStageOfMixedObjectFetchesOnce(t *testing.T) {
	WithBucket(t, func(t *testing.T, w *World) {
		files := map[string][]byte{"a": Contents("a", 100), "b": Contents("b", 40*Piece), "c": Contents("c", 9*Piece)}
		for name, data := range files {
			w.Write(name, data)
		}
		w.Run(RunNow, Release("."))
		m := w.Mover(2).Run(t, Stage("."))
		object := w.Store1.Bytes(w.Store1.Keys(destination.ObjectsPrefix)[0])
		if n := m.Fetched.Load(); n > int64(len(object)) {
			t.Errorf("%d bytes are fetched from an object of %d", n, len(object))
		}
		for name, data := range files {
			w.ExpectData(name, data)
		}
	})
}

func TestMountedArchiveReadsAhead(t *testing.T) {
	testenv.Slow(t)
	WithBucket(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = 0 // the mounted archive has ranges of the usual size
		data := bytes.Repeat(Contents("f", container.DefaultPieceSize), 7)
		w.Write("f", data)
		w.Run(RunNow, DumpLater)
		m := w.Mover(2)
		m.Env.Spill.Memory = 0
		library, err := OpenPast(m.Ctx, m.Process.Env, []string{Store1}, false)
		if err != nil {
			t.Fatal(err)
		}
		b := Browsing{Library: library, T: t}
		f := b.Find(time.Time{}, "f")
		m.Gets.Seen = Waves{}
		if got, err := b.Read(f); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%d bytes: %v", len(got), err)
		}
		// It fetches the table, and then 1, 4 and 2 pieces.
		m.Gets.Expect(t, "a read", Waves{Calls: 1 + 7, Waits: 1 + 3, Widest: 4})
		m.Gets.Seen = Waves{}
		if got, err := b.Read(f); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%d bytes: %v", len(got), err)
		}
		m.Gets.Expect(t, "the read after a whole file", Waves{Calls: 7, Waits: 2, Widest: 6})
	})
}

// The ranges of a sealed object are decoded apart, and damage in one of them spoils no other.
func TestRangesOfAllForms(t *testing.T) {
	for _, form := range Cases([]sealed.Form{Compressed, Encrypted, BothForms}) {
		synctest.Test(t, func(t *testing.T) {
			w, _ := NewSealedWorld(t, form, BothForms)
			w.Store1.Set(Bucket)
			w.Store2.Set(Bucket)
			w.Site.PieceSize = 64 << 10
			data := Contents("f", 2<<20+100)
			w.Write("f", data)
			w.Run(RunNow, Release("f"))
			for i, s := range []*simtest.Store{w.Store1, w.Store2} {
				key := s.Keys(destination.ObjectsPrefix)[0]
				b := s.Bytes(key)
				b[(1+i)*len(b)/3] ^= 1
				s.SetBytes(key, b)
			}
			w.Run(Stage("f"))
			w.ExpectData("f", data)
		})
	}
}

// A kill or a power cut with ranges in flight leaves only right bytes online.
func TestCrashWithRangesInFlight(t *testing.T) {
	for _, cutsPower := range []bool{false, true} {
		WithBucket(t, func(t *testing.T, w *World) {
			data := w.ReleaseInPieces(64)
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
			if err := FailureOf(RunIn(p, Stage("f"))); err == nil {
				t.Fatal("the process was not killed")
			}
			h := w.Node
			if cutsPower {
				w.Vol.PowerCut()
				h = w.Another("again")
			}
			if m := h.Mover(2).Run(t, Stage("f")); m.Gets.Seen.Calls != 1+64-19 {
				t.Errorf("the rest takes %d requests", m.Gets.Seen.Calls)
			}
			h.ExpectData("f", data)
		})
	}
}
