// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/objects"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// span returns the numbers from first up to, and without, end.
func span(first, end int64) (list []int64) {
	for i := first; i < end; i++ {
		list = append(list, i)
	}
	return list
}

func TestWhoGetsTheRest(t *testing.T) {
	const all = 32
	cold := simtest.Condition{Cold: time.Second}
	warm := simtest.Condition{Traits: ColdBucket.Traits}
	serial := simtest.Condition{Traits: objects.Traits{IsSerial: true}}
	for name, c := range NamedCases(map[string]struct {
		store  simtest.Condition
		low    string
		pause  time.Duration
		pieces []int64 // that an application reads
		online int64
	}{
		"head and tail":         {low: "80", pieces: []int64{0, 30, 31}, online: 3},
		"looks at the start":    {low: "80", pieces: []int64{0, 1}, online: 3},
		"looks at both ends":    {low: "80", pieces: []int64{0, 1, 2, 29, 30, 31}, online: 6},
		"looks further":         {low: "80", pieces: span(0, 7), online: 7},
		"streams":               {low: "80", pieces: span(0, 16), online: all},
		"streams slowly":        {low: "80", pause: 2 * time.Second, pieces: span(5, 14), online: all},
		"cold":                  {store: cold, low: "80", pieces: []int64{0}, online: all},
		"may become cold":       {store: warm, low: "80", pieces: []int64{0}, online: 1},
		"serial":                {store: serial, low: "80", pieces: []int64{0}, online: all},
		"serial, no room":       {store: serial, low: "0", pieces: []int64{0}, online: 1},
		"reads on, but no room": {low: "0", pause: 10 * time.Millisecond, pieces: []int64{0, 1, 2, 3}, online: 4},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				OneCopy(w)
				data := w.ReleaseInPieces(all)
				w.EditPolicy("low = 80", "low = "+c.low)
				w.Store1.Set(c.store)
				w.StartAgent()
				for _, i := range c.pieces {
					w.ExpectRange(data, i*Piece, 10)
					time.Sleep(c.pause)
				}
				time.Sleep(10 * time.Second)
				online, left := w.Stat("f").Online/Piece, w.Status().Requests
				if why := w.Ls("f").Error; online != c.online || len(left) > 0 || why != "" {
					t.Errorf("%d pieces are online, want %d; requests %v; error %q", online, c.online, left, why)
				}
			})
		})
	}
}

// TestRestsShareTheRoom: each agent finds room for one file below the low watermark.
func TestRestsShareTheRoom(t *testing.T) {
	SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
		w.Site.PieceSize = 4 << 10
		names := []string{"a", "b", "c", "d"}
		for _, name := range names {
			w.Write(name, Contents(name, 1<<20))
		}
		w.Run(RunNow, Release("."))
		w.EditPolicy("low = 80", "low = 0.2")
		w.Store1.Set(simtest.Condition{Bandwidth: 1 << 20})
		hosts := []*Node{w.Node, w.Another("second")}
		for _, h := range hosts {
			h.Mount.Tunables.DataPreallocBlocks.Store(1)
			h.StartAgent()
		}
		for i, name := range names {
			hosts[i%2].ReadAt(name, 0, 65<<10)
		}
		time.Sleep(15 * time.Second)
		if n := online(w.Node, names); n != 1 {
			t.Errorf("%d files are online", n)
		}
	})
}

// leaveRoom fills the volume, and then releases some files. Only their space is free afterwards.
func leaveRoom(w *World, names ...string) {
	w.Write("filler", nil)
	fill := func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		return v.Fallocate(c, ino, 1, 0, 64<<20)
	}
	if err := w.Try(func(u simtest.User) { u.Do("filler", fill) }); !errors.Is(err, syscall.ENOSPC) {
		w.T.Fatalf("the volume is not full: %v", err)
	}
	for _, name := range names {
		w.Run(Release(name))
	}
}

func TestReadMoreThanTheVolumeHolds(t *testing.T) {
	SimulateWith(t, testvolume.Options{DataSize: 64 << 20}, func(t *testing.T, w *World) {
		w.Mount.Tunables.DataPreallocBlocks.Store(1)
		OneCopy(w)
		data := Contents("data", 1<<20)
		names := []string{"d/1", "d/2", "d/3", "d/4", "d/5", "d/6"}
		for _, name := range append(names, "e/1", "e/2", "e/3", "new") {
			w.Write(name, data)
		}
		w.Run(RunNow, Release("d"))
		leaveRoom(w, "e")
		w.StartAgent()
		for _, name := range names {
			w.ExpectData(name, data)
		}
		time.Sleep(2 * time.Second)
		w.Run(Stage("e/1"))
		w.ExpectState(Releasable, "new")

		w.Run(Release("d"), queueAs("large", "d"))
		awaitRecallJobs(w.Node, time.Minute)
		if why := w.Ls("d/6").Error; online(w.Node, names[:2]) != 2 || !strings.Contains(why, "no space") {
			t.Errorf("a request has pushed out its own files: %q", why)
		}
	})
}

func TestFileIsLargerThanTheRoom(t *testing.T) {
	testenv.Slow(t)
	SimulateWith(t, testvolume.Options{DataSize: 64 << 20}, func(t *testing.T, w *World) {
		w.Mount.Tunables.DataPreallocBlocks.Store(1)
		OneCopy(w)
		data := bytes.Repeat(Contents("f", 1<<20+1), 24)
		w.Write("f", data)
		w.Write("room", data[:18<<20])
		w.Run(RunNow, Release("f"))
		leaveRoom(w, "room")
		first := w.Process() // it dies between the release and its marks
		first.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Release" {
				defer w.StartAgent()
				defer first.Kill()
			}
			return do()
		})
		w.StartAgentIn(first)
		for off := int64(5); off < 24<<20; off += 1 << 20 {
			w.ExpectRange(data, off, 1<<20)
		}
		if err := w.Try(func(u simtest.User) { u.WriteAt("f", []byte{1}, 0) }); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("a write needs the whole file: %v", err)
		}
	})
}

func TestOneColdCopyIsFetched(t *testing.T) {
	for name, c := range NamedCases(map[string]struct {
		first, second time.Duration // to fetch an object
		refuses       bool          // the first store
		want          string
	}{
		"both cold":       {90 * time.Second, time.Second, false, Store1},
		"second is ready": {time.Second, 0, false, ""},
		"first fails":     {time.Second, time.Second, true, Store2},
		"first is late":   {100 * time.Hour, time.Second, false, Store1 + Store2},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`)
				data := w.ReleaseInPieces(4)
				w.Store1.Set(simtest.Condition{Cold: c.first})
				w.Store2.Set(simtest.Condition{Cold: c.second})
				var warmed sync.Map
				p := w.Hooked(func(call simtest.Call, do func() error) error {
					switch {
					case call.Op == "Waiting": // an hour of polls would be expensive
						time.Sleep(5 * time.Second)
					case call.Op != "store.Warm":
					case c.refuses && call.Store == Store1:
						return syscall.EIO
					default:
						warmed.Store(call.Store, nil)
					}
					return do()
				})
				go RunIn(p, func(ctx context.Context, a *Archive) (Report, error) { //nolint:errcheck // it is killed
					return Report{}, a.As(ctx, "test", func(own *Parts) error {
						return own.Recaller.ServeWaiters(ctx)
					})
				})
				defer p.Kill()
				got, stores := w.Within(2*time.Hour).Read("f"), ""
				for _, s := range []string{Store1, Store2} {
					if _, ok := warmed.Load(s); ok {
						stores += s
					}
				}
				if stores != c.want || !bytes.Equal(got, data) {
					t.Errorf("the stores %q were asked, want %q", stores, c.want)
				}
			})
		})
	}
}
