// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/archive/sealed"
	"scoutfs/bench/shaper"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func limited(l shaper.Limits) simtest.Condition {
	return simtest.Condition{Traits: Bucket.Traits, Limits: l}
}

func TestLimitsCostNoBytes(t *testing.T) {
	const size = 48 * Piece
	for name, l := range NamedCases(map[string]shaper.Limits{
		"connections": {Link: 8 * Piece, Connections: 2},
		"requests":    {Requests: 30, Period: 20 * time.Second},
		"bytes":       {Bytes: size / 2, Period: 20 * time.Second},
	}) {
		WithBucket(t, func(t *testing.T, w *World) {
			w.Run(RunNow)
			data := Contents("f", size)
			w.Write("f", data)
			for _, c := range []Command{BackUpOnly, Stage("f")} {
				w.Store1.Set(limited(l))
				w.Run(c)
				if got := w.Store1.Counts(); got.Refused == 0 || max(got.Bytes[0], got.Bytes[1]) > size*11/10 {
					t.Errorf("%s: %+v for %d bytes", name, got, size)
				}
				w.Store1.Set(Bucket)
				w.ExpectData("f", data)
				w.Run(Release("f"))
			}
		})
	}
}

// The link moves a piece in two seconds. The stage has 16 requests, and the reader has one.
func TestWaitingApplicationGetsTheLink(t *testing.T) {
	testenv.Slow(t)
	t.Run("job of the agent", func(t *testing.T) { testApplicationGetsTheLink(t, true) })
	t.Run("job of the command", func(t *testing.T) { testApplicationGetsTheLink(t, false) })
}

func testApplicationGetsTheLink(t *testing.T, isAgentFirst bool) {
	WithBucket(t, func(t *testing.T, w *World) {
		bulk, film := w.ArchiveAlone("bulk", 20*Piece), w.ArchiveAlone("film", 3*Piece)
		w.Run(RunNow, DumpLater, Release(".")) // a dump by the agent would read the objects too
		var requests atomic.Int32
		object := w.Ls("bulk").Copies[0].Object
		if isAgentFirst {
			w.StartAgentIn(w.Hooked(func(c simtest.Call, do func() error) error {
				if c.Op == "store.Open" && strings.Contains(c.Name, object) {
					requests.Add(1)
				}
				return do()
			}))
			time.Sleep(time.Second)
		}
		w.Store1.Set(limited(shaper.Limits{Link: Piece / 2}))
		moved := func() int64 { return w.Store1.Counts().Bytes[shaper.Down] }
		done := make(chan error)
		go func() { done <- FailureOf(w.Attempt(Stage("bulk"))) }()
		w.Await("the stage", time.Minute, func() bool { return moved() > Piece })
		if !isAgentFirst {
			w.StartAgent()
			time.Sleep(15 * time.Second) // it reads some records when it starts
		}

		before := moved()
		if !bytes.Equal(w.ReadAt("film", 0, 100), film[:100]) {
			t.Error("the reader gets other bytes")
		}
		if n := moved() - before; n > 2*Piece {
			t.Errorf("the link has moved %d bytes while the reader waited for %d", n, Piece)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		w.ExpectData("bulk", bulk)
		if n := requests.Load(); isAgentFirst && n != 1+20 {
			t.Errorf("the stage has made %d requests for a table and 20 pieces", n)
		}
	})
}

func TestStageLeavesGapsOut(t *testing.T) {
	WithBucket(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = 0
		var small []string
		for i := range 5 {
			small = append(small, Mounted(fmt.Sprint(i, ".xml")))
			w.Write(fmt.Sprint(i, ".raw"), Contents("raw", 70<<10))
			w.Write(fmt.Sprint(i, ".xml"), Contents(small[i], 4<<10))
		}
		w.Run(RunNow, Release("."))
		m := w.Mover(2).Run(t, func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
			p, err := a.PlanStage(ctx, small)
			if err != nil {
				return p.Report, err
			}
			if err := a.Submit(ctx, p); err != nil {
				return p.Report, err
			}
			return a.Await(ctx, p, func(int64) {})
		})
		m.Gets.Expect(t, "the stage", Waves{Calls: 5, Waits: 2, Widest: 4})
		if n := m.Fetched.Load(); n != 5*4<<10 {
			t.Errorf("%d bytes are fetched", n)
		}
		for i, name := range small {
			w.ExpectData(fmt.Sprint(i, ".xml"), Contents(name, 4<<10))
		}
	})
}

// A wrong offset would make a good copy look damaged. The fetcher reads copies that were announced
// and others, whole and in pieces, mostly in the order of the object.
func TestRandomReadsAcrossGaps(t *testing.T) {
	testenv.Slow(t)
	random := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	for _, form := range []sealed.Form{{}, Compressed, Encrypted} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := NewSealedWorld(t, form, Encrypted)
			OneCopy(w)
			w.Store1.Set(Bucket)
			w.Site.PieceSize = 32 << 10
			var files [][]byte
			for i := range 12 {
				size := 1 + random.IntN([]int{100, 40 << 10, 150 << 10}[random.IntN(3)])
				files = append(files, Contents(fmt.Sprint(i), size))
				w.Write(fmt.Sprintf("%02d", i), files[i])
			}
			w.Run(BackUpOnly)
			w.Run(func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
				var copies []*container.Copy
				for i := range files {
					f, err := a.Inodes.Examine(w.Stat(fmt.Sprintf("%02d", i)).Ino, inode.Whole)
					if err != nil {
						return archive.Report{}, err
					}
					copies = append(copies, f.CopyAt("copy1"))
				}
				for range testenv.Bulk(50) {
					readAtRandom(t, random, a.Destinations.NewFetcher(), copies, files)
				}
				return archive.Report{}, nil
			})
		})
	}
}

func readAtRandom(t *testing.T, random *rand.Rand, from *destination.Fetcher, copies []*container.Copy, want [][]byte) {
	defer from.Close()
	for _, c := range copies {
		if random.IntN(2) == 0 {
			from.Announce(c)
		}
	}
	for i := random.IntN(3); i < len(copies); i = max(i+random.IntN(5)-1, 0) {
		c := copies[i]
		if c.Pieces == (container.Span{}) || random.IntN(2) == 0 {
			got := make([]byte, c.Size)
			if _, err := from.Read(t.Context(), container.Buffer(got), c); err != nil || !bytes.Equal(got, want[i]) {
				t.Fatalf("file %d: %v", i, err)
			}
			continue
		}
		table, err := from.Pieces(t.Context(), c)
		if err != nil {
			t.Fatalf("the table of file %d: %v", i, err)
		}
		for piece := random.IntN(2); piece < table.Len(); piece += 1 + random.IntN(2) {
			got, err := from.ReadPiece(t.Context(), c, table, piece, piece+1+random.IntN(table.Len()+1))
			if span := table.Span(piece); err != nil || !bytes.Equal(got, want[i][span.Off:min(span.End, c.Size)]) {
				t.Fatalf("piece %d of file %d: %v", piece, i, err)
			}
		}
	}
}
