// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/objects"
	"scoutfs/format"
	"scoutfs/volume"
)

const piece = 8 << 10

// releaseInPieces makes the released file "f" of n pieces, the last of which is short.
func (w *world) releaseInPieces(n int) []byte {
	w.site.PieceSize = piece
	data := contents("f", n*piece-100)
	w.Write("f", data)
	w.run(runNow, release("f"))
	return data
}

func (h *host) expectRange(data []byte, off, n int64) {
	h.t.Helper()
	if got := h.ReadAt("f", off, n); !bytes.Equal(got, data[off:off+n]) {
		h.t.Fatalf("%d bytes at %d are wrong", n, off)
	}
}

// fetchedStore counts the requests for objects, and the bytes that they ask for.
type fetchedStore struct {
	objects.Store
	*fetched
}

type fetched struct{ requests, bytes atomic.Int64 }

func (s fetchedStore) Open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if strings.HasPrefix(key, destination.ObjectsPrefix) {
		s.requests.Add(1)
		s.bytes.Add(n)
	}
	return s.Store.Open(ctx, key, off, n)
}

func (h *host) countedProcess() (*simtest.Process, *fetched) {
	p, a := h.Process(), new(fetched)
	open := p.Env.OpenStore
	p.Env.OpenStore = func(ctx context.Context, address string) (objects.Store, error) {
		s, err := open(ctx, address)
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
	simulate(t, func(t *testing.T, w *world) {
		data := w.releaseInPieces(32)
		table := layout.PiecesSize(piece, int64(len(data)))
		for _, h := range []*host{w.restore(false, store2), w.host} {
			p, fetched := h.countedProcess()
			h.startAgentIn(p)
			h.expectRange(data, 0, 10)
			fetched.expect(t, 2, table+piece)
			h.expectRange(data, 20*piece+5, 10)
			fetched.expect(t, 3, table+2*piece)
			time.Sleep(10 * time.Second)
			if online := h.Stat("f").Online; online != 2*piece {
				t.Errorf("%d pieces are online", online/piece)
			}
			h.expectData("f", data)
		}
	})
}

func TestReadingOnTakesFewRequests(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.releaseInPieces(31)
		p, fetched := w.countedProcess()
		w.startAgentIn(p)
		w.expectData("f", data)
		fetched.expect(t, 1+5, layout.PiecesSize(piece, int64(len(data)))+int64(len(data))) // 1, 2, 4, 8, 16 pieces
	})
}

func TestStageReadsAnObjectWithTwoRequests(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.site.PieceSize = piece
		for _, name := range []string{"a", "b", "c"} {
			w.Write(name, contents(name, 3*piece))
		}
		w.run(runNow, release("."))
		p, fetched := w.countedProcess()
		if err := failureOf(runIn(p, stage("."))); err != nil || fetched.requests.Load() != 2 {
			t.Fatalf("%d requests, %v", fetched.requests.Load(), err)
		}
		w.expectData("b", contents("b", 3*piece))
		for name := range w.Xattrs("b") {
			if strings.HasSuffix(name, "staging") {
				t.Errorf("%s is left", name)
			}
		}
	})
}

func TestSecondWaiterGetsItsTurn(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.releaseInPieces(32)
		w.store1.Set(simtest.Condition{Bandwidth: piece})
		w.startAgent()
		whole := w.Go(func(u simtest.User) { u.Read("f") })
		time.Sleep(2500 * time.Millisecond)
		w.expectRange(data, 30*piece, 10)
		if online := w.Stat("f").Online; online != 4*piece {
			t.Errorf("the second application has waited for %d pieces", online/piece)
		}
		w.store1.Set(simtest.Condition{})
		if err := <-whole; err != nil {
			t.Fatal(err)
		}
		w.expectData("f", data)
	})
}

func TestBadPieces(t *testing.T) {
	prepare := func(w *world) []byte {
		data := w.releaseInPieces(8)
		for _, i := range []int{1, 3, 6} {
			w.store1.Rot(data[i*piece+50:][:50])
		}
		for _, i := range []int{2, 3, 5} {
			w.store2.Rot(data[i*piece+50:][:50])
		}
		return data
	}
	simulate(t, func(t *testing.T, w *world) {
		data := prepare(w)
		var results []<-chan error
		for i := range int64(8) {
			results = append(results, w.Go(func(u simtest.User) { u.ReadAt("f", i*piece, 10) }))
		}
		w.startAgent()
		for i, result := range results {
			if err := <-result; i == 3 && !errors.Is(err, syscall.EIO) || i != 3 && err != nil {
				t.Fatalf("piece %d: %v", i, err)
			}
		}
		w.expectRange(data, 0, 3*piece)
		w.expectRange(data, 4*piece, 4*piece-100)
		time.Sleep(time.Second)
		w.expectState(Damaged, "f")
	})
	simulate(t, func(t *testing.T, w *world) {
		data := prepare(w)
		w.expectFailure(stage("f"), "no good copy")
		if offline := w.Stat("f").Offline; offline != piece {
			t.Fatalf("%d bytes are offline", offline)
		}
		w.expectRange(data, 0, 3*piece)
		w.expectRange(data, 4*piece, 4*piece-100)
	})
}

// TestPartOfACopyClearsNoDamage: only the first piece of the damaged copy is read.
func TestPartOfACopyClearsNoDamage(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.releaseInPieces(4)
		w.store1.Rot(data[3*piece:][:50])
		w.store2.Rot(data[3*piece:][:50])
		w.expectFailure(task("verify"), "checksum is wrong")
		w.startAgent()
		w.expectRange(data, 0, 10)
		time.Sleep(time.Second)
		if good := w.goodCopies("f"); good != "" {
			t.Errorf("good copies: %s", good)
		}
	})
}

// TestForgedTable: a table that agrees with wrong data lacks the checksum in the mark.
func TestForgedTable(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.releaseInPieces(4)
		for i, s := range []*simtest.Store{w.store1, w.store2} {
			c := w.ls("f").Copies[i]
			b := s.Bytes(destination.ObjectKey(c.Object))
			table := layout.NewPiecesBuilder(piece, nil)
			b[c.Offset] ^= 1
			_, _ = table.Write(b[c.Offset:][:c.Size])
			copy(b[c.Pieces.Offset:], table.Finish())
			b[c.Offset] ^= byte(i) // the second copy has good data
			s.SetBytes(destination.ObjectKey(c.Object), b)
		}
		agent := w.startAgent()
		w.expectRange(data, 0, 10)
		time.Sleep(time.Second)
		if err := agent.stop(); err != nil {
			t.Fatal(err)
		}
		w.run(runNow, task("verify"))
		for _, c := range w.ls("f").Copies {
			if hasTable := c.Pieces != (container.Span{}); hasTable != (c.Destination == "copy1") {
				t.Errorf("the copy in %s has the table %v", c.Destination, c.Pieces)
			}
		}
	})
}

// stageUntilKilled leaves n pieces of "f" online.
func (h *host) stageUntilKilled(n int) {
	h.t.Helper()
	p, ino, staged := h.Process(), h.Stat("f").Ino, 0
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "Stage" && c.Ino == ino {
			if staged++; staged > n {
				p.Kill()
			}
		}
		return do()
	})
	if _, err := runIn(p, stage("f")); err == nil || h.Stat("f").Online != int64(n*piece) {
		h.t.Fatalf("%d bytes are online: %v", h.Stat("f").Online, err)
	}
}

func TestPartlyOnlineFile(t *testing.T) {
	for name, then := range map[string]func(w *world, data []byte) (*host, []byte){
		"maintenance": func(w *world, data []byte) (*host, []byte) {
			w.store1.Rot(data[:50])
			w.expectFailure(task("verify"), "checksum is wrong")
			w.run(runNow, task("scrub"), task("repack"), task("verify"))
			return w.another("second"), data
		},
		"release": func(w *world, data []byte) (*host, []byte) {
			w.run(release("f"))
			w.expectState(Released, "f")
			return w.host, data
		},
		"restore": func(w *world, data []byte) (*host, []byte) {
			w.run(task("dump"))
			return w.restore(false, store1), data
		},
		"truncate and fallocate": func(w *world, data []byte) (*host, []byte) {
			w.Truncate("f", int64(len(data)))
			w.Do("f", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
				return v.Fallocate(c, ino, 0, int64(len(data)), 5000)
			})
			return w.host, append(data, make([]byte, 5000)...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				data := w.releaseInPieces(6)
				w.stageUntilKilled(2)
				h, data := then(w, data)
				h.startAgent()
				h.expectData("f", data)
			})
		})
	}
}

func TestRestIsNotStagedAfterARelease(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.releaseInPieces(4)
		w.startAgent()
		w.expectRange(data, 0, piece+10)
		w.await("the job", 3*time.Second, func() bool { return len(w.status().Requests) == 1 })
		w.run(release("f"))
		w.await("the job", time.Minute, func() bool { return len(w.status().Requests) == 0 })
		w.expectState(Released, "f")
	})
}

// TestSparsePieces: after a restore the holes are offline too.
func TestSparsePieces(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.site.PieceSize = piece
		data := make([]byte, 1<<20)
		for _, off := range []int64{100 << 10, 300 << 10, 600 << 10} {
			copy(data[off:], contents(env.RandomName(), 12<<10))
			w.WriteAt("f", data[off:][:12<<10], off)
		}
		w.Truncate("f", int64(len(data)))
		w.run(runNow, release("f"))
		for _, h := range []*host{w.restore(false, store1), w.host} {
			p, fetched := h.countedProcess()
			h.startAgentIn(p)
			h.expectRange(data, 300<<10, 10)
			fetched.expect(t, 3, layout.PiecesSize(piece, 36<<10)+512+piece)
			h.expectData("f", data)
			if st := h.Stat("f"); st.Online != 36<<10 || st.Offline != 0 {
				t.Errorf("%d bytes are online and %d offline", st.Online, st.Offline)
			}
		}
	})
}
