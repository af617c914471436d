// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/volume"
)

// fetchedStore counts the requests for objects, and the bytes that they ask for.
type fetchedStore struct {
	objects.Store
	*fetched
}

type fetched struct{ requests, bytes atomic.Int64 }

func (s fetchedStore) Open(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	if strings.HasPrefix(key, destination.ObjectsPrefix) {
		s.requests.Add(1)
		s.bytes.Add(n)
	}
	return s.Store.Open(ctx, key, off, n, opts)
}

func countedProcess(h *Node) (*simtest.Process, *fetched) {
	p, a := h.Process(), new(fetched)
	open := p.Env.OpenStore
	p.Env.OpenStore = func(ctx context.Context, address string, opts objects.Options) (objects.Store, error) {
		s, err := open(ctx, address, opts)
		return fetchedStore{s, a}, err
	}
	return p, a
}

func (a *fetched) expect(t *testing.T, requests, bytes int64) {
	t.Helper()
	if r, b := a.requests.Load(), a.bytes.Load(); r != requests || b != bytes {
		t.Fatalf("%d requests for %d bytes, want %d for %d", r, b, requests, bytes)
	}
}

func TestRecallStartsWhereTheApplicationWaits(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(32)
		table := container.PiecesSize(Piece, int64(len(data)))
		for _, h := range []*Node{w.Restore(false, Store2), w.Node} {
			p, fetched := countedProcess(h)
			h.StartAgentIn(p)
			h.ExpectRange(data, 0, 10)
			fetched.expect(t, 2, table+Piece)
			h.ExpectRange(data, 20*Piece+5, 10)
			fetched.expect(t, 3, table+2*Piece)
			time.Sleep(10 * time.Second)
			if online := h.Stat("f").Online; online != 2*Piece {
				t.Errorf("%d pieces are online", online/Piece)
			}
			h.ExpectData("f", data)
		}
	})
}

func TestReadingOnTakesFewRequests(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(31)
		p, fetched := countedProcess(w.Node)
		w.StartAgentIn(p)
		w.ExpectData("f", data)
		fetched.expect(t, 1+5, container.PiecesSize(Piece, int64(len(data)))+int64(len(data))) // 1, 2, 4, 8, 16 pieces
	})
}

// TestLookAtEachFileBeginsNoSequence does what `file *` does.
func TestLookAtEachFileBeginsNoSequence(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = Piece
		names := []string{"d/a", "d/b", "d/c", "d/d"}
		for _, name := range names {
			w.Write(name, Contents(name, 20*Piece))
		}
		w.Run(RunNow, Release("d"))
		w.StartAgent()
		for _, name := range names {
			w.ReadAt(name, 0, 7*Piece/4)
		}
		time.Sleep(10 * time.Second)
		for _, name := range names {
			if online := w.Stat(name).Online; online != 3*Piece {
				t.Errorf("%d pieces of %s are online, want 3", online/Piece, name)
			}
		}
	})
}

func TestStageReadsAnObjectWithTwoRequests(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = Piece
		for _, name := range []string{"a", "b", "c"} {
			w.Write(name, Contents(name, 3*Piece))
		}
		w.Run(RunNow, Release("."))
		p, fetched := countedProcess(w.Node)
		if err := FailureOf(RunIn(p, Stage("."))); err != nil || fetched.requests.Load() != 2 {
			t.Fatalf("%d requests, %v", fetched.requests.Load(), err)
		}
		w.ExpectData("b", Contents("b", 3*Piece))
		for name := range w.Xattrs("b") {
			if strings.HasSuffix(name, "staging") {
				t.Errorf("%s is left", name)
			}
		}
	})
}

func TestSecondWaiterGetsItsTurn(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(32)
		w.Store1.Set(simtest.Condition{Bandwidth: Piece})
		w.StartAgent()
		whole := w.Go(func(u simtest.User) { u.Read("f") })
		time.Sleep(2500 * time.Millisecond)
		w.ExpectRange(data, 30*Piece, 10)
		if online := w.Stat("f").Online; online != 4*Piece {
			t.Errorf("the second application has waited for %d pieces", online/Piece)
		}
		w.Store1.Set(simtest.Condition{})
		if err := <-whole; err != nil {
			t.Fatal(err)
		}
		w.ExpectData("f", data)
	})
}

func TestBadPieces(t *testing.T) {
	prepare := func(w *World) []byte {
		data := w.ReleaseInPieces(8)
		for _, i := range []int{1, 3, 6} {
			w.Store1.Rot(data[i*Piece+50:][:50])
		}
		for _, i := range []int{2, 3, 5} {
			w.Store2.Rot(data[i*Piece+50:][:50])
		}
		return data
	}
	Simulate(t, func(t *testing.T, w *World) {
		data := prepare(w)
		var results []<-chan error
		for i := range int64(8) {
			results = append(results, w.Go(func(u simtest.User) { u.ReadAt("f", i*Piece, 10) }))
		}
		w.StartAgent()
		for i, result := range results {
			if err := <-result; i == 3 && !errors.Is(err, syscall.EIO) || i != 3 && err != nil {
				t.Fatalf("piece %d: %v", i, err)
			}
		}
		w.ExpectRange(data, 0, 3*Piece)
		w.ExpectRange(data, 4*Piece, 4*Piece-100)
		time.Sleep(time.Second)
		w.ExpectState(Damaged, "f")
	})
	Simulate(t, func(t *testing.T, w *World) {
		data := prepare(w)
		w.ExpectFailure(Stage("f"), "no good copy")
		if offline := w.Stat("f").Offline; offline != Piece {
			t.Fatalf("%d bytes are offline", offline)
		}
		w.ExpectRange(data, 0, 3*Piece)
		w.ExpectRange(data, 4*Piece, 4*Piece-100)
	})
}

// TestPartOfACopyClearsNoDamage: only the first piece of the damaged copy is read.
func TestPartOfACopyClearsNoDamage(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(4)
		w.Store1.Rot(data[3*Piece:][:50])
		w.Store2.Rot(data[3*Piece:][:50])
		w.ExpectFailure(Task("verify"), "checksum is wrong")
		w.StartAgent()
		w.ExpectRange(data, 0, 10)
		time.Sleep(time.Second)
		if good := w.GoodCopies("f"); good != "" {
			t.Errorf("good copies: %s", good)
		}
	})
}

// TestForgedTable: a table that agrees with wrong data lacks the checksum in the mark.
func TestForgedTable(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(4)
		for i, s := range []*simtest.Store{w.Store1, w.Store2} {
			c := w.Ls("f").Copies[i]
			b := s.Bytes(destination.ObjectKey(c.Object))
			table := container.NewPiecesBuilder(Piece, nil)
			b[c.Offset] ^= 1
			_, _ = table.Write(b[c.Offset:][:c.Size])
			copy(b[c.Pieces.Offset:], table.Finish())
			b[c.Offset] ^= byte(i) // the second copy has good data
			s.SetBytes(destination.ObjectKey(c.Object), b)
		}
		agent := w.StartAgent()
		w.ExpectRange(data, 0, 10)
		time.Sleep(time.Second)
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		w.Run(RunNow, Task("verify"))
		for _, c := range w.Ls("f").Copies {
			if hasTable := c.Pieces != (container.Span{}); hasTable != (c.Destination == "copy1") {
				t.Errorf("the copy in %s has the table %v", c.Destination, c.Pieces)
			}
		}
	})
}

// stageUntilKilled leaves n pieces of "f" online.
func stageUntilKilled(h *Node, n int) {
	h.T.Helper()
	p, ino, staged := h.Process(), h.Stat("f").Ino, 0
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "Stage" && c.Ino == ino {
			if staged++; staged > n {
				p.Kill()
			}
		}
		return do()
	})
	if _, err := RunIn(p, Stage("f")); err == nil || h.Stat("f").Online != int64(n*Piece) {
		h.T.Fatalf("%d bytes are online: %v", h.Stat("f").Online, err)
	}
}

func TestPartlyOnlineFile(t *testing.T) {
	for name, then := range NamedCases(map[string]func(w *World, data []byte) (*Node, []byte){
		"maintenance": func(w *World, data []byte) (*Node, []byte) {
			w.Store1.Rot(data[:50])
			w.ExpectFailure(Task("verify"), "checksum is wrong")
			w.Run(RunNow, Task("scrub"), Task("repack"), Task("verify"))
			return w.Another("second"), data
		},
		"release": func(w *World, data []byte) (*Node, []byte) {
			w.Run(Release("f"))
			w.ExpectState(Released, "f")
			return w.Node, data
		},
		"restore": func(w *World, data []byte) (*Node, []byte) {
			w.Run(Task("dump"))
			return w.Restore(false, Store1), data
		},
		"restore and fallocate": func(w *World, data []byte) (*Node, []byte) {
			w.Run(Task("dump"))
			h := w.Restore(false, Store1)
			stageUntilKilled(h, 2)
			for _, size := range []int64{3000, 5000} {
				h.Do("f", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
					return v.Fallocate(c, ino, 0, int64(len(data)), size)
				})
			}
			return h, append(data, make([]byte, 5000)...)
		},
		"truncate and fallocate": func(w *World, data []byte) (*Node, []byte) {
			w.Truncate("f", int64(len(data)))
			w.Do("f", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
				return v.Fallocate(c, ino, 0, int64(len(data)), 5000)
			})
			return w.Node, append(data, make([]byte, 5000)...)
		},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				data := w.ReleaseInPieces(6)
				stageUntilKilled(w.Node, 2)
				h, data := then(w, data)
				h.StartAgent()
				h.ExpectData("f", data)
			})
		})
	}
}

func TestRestIsNotStagedAfterARelease(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(40)
		w.StartAgent()
		w.ExpectRange(data, 0, 16*Piece)
		w.Await("the job", 3*time.Second, func() bool { return len(w.Status().Requests) == 1 })
		w.Run(Release("f"))
		awaitRecallJobs(w.Node, time.Minute)
		w.ExpectState(Released, "f")
	})
}

// TestSparsePieces: after a restore the holes are offline too.
func TestSparsePieces(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = Piece
		data := make([]byte, 1<<20)
		for _, off := range []int64{100 << 10, 300 << 10, 600 << 10} {
			copy(data[off:], Contents(env.RandomName(), 12<<10))
			w.WriteAt("f", data[off:][:12<<10], off)
		}
		w.Truncate("f", int64(len(data)))
		w.Run(RunNow, Release("f"))
		for _, h := range []*Node{w.Restore(false, Store1), w.Node} {
			p, fetched := countedProcess(h)
			h.StartAgentIn(p)
			h.ExpectRange(data, 300<<10, 10)
			fetched.expect(t, 3, container.PiecesSize(Piece, 36<<10)+512+Piece)
			h.ExpectData("f", data)
			if st := h.Stat("f"); st.Online != 36<<10 || st.Offline != 0 {
				t.Errorf("%d bytes are online and %d offline", st.Online, st.Offline)
			}
		}
	})
}
