// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
	"scoutfs/format"
	"scoutfs/internal/test/testvolume"
	"scoutfs/volume"
)

func TestWhoGetsTheRest(t *testing.T) {
	const all = 16
	cold := simtest.Condition{Cold: time.Second}
	warm := simtest.Condition{Traits: coldBucket.Traits}
	serial := simtest.Condition{Traits: traits.Traits{IsSerial: true}}
	for name, c := range map[string]struct {
		store  simtest.Condition
		low    string
		pause  time.Duration
		pieces []int64 // that an application reads
		online int64
	}{
		"head and tail":         {low: "80", pieces: []int64{0, 14, 15}, online: 3},
		"reads on":              {low: "80", pieces: []int64{0, 1}, online: all},
		"reads on slowly":       {low: "80", pause: 2 * time.Second, pieces: []int64{5, 6, 7}, online: all},
		"cold":                  {store: cold, low: "80", pieces: []int64{0}, online: all},
		"may become cold":       {store: warm, low: "80", pieces: []int64{0}, online: 1},
		"serial":                {store: serial, low: "80", pieces: []int64{0}, online: all},
		"serial, no room":       {store: serial, low: "0", pieces: []int64{0}, online: 1},
		"reads on, but no room": {low: "0", pause: 10 * time.Millisecond, pieces: []int64{0, 1, 2, 3}, online: 4},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				oneCopy(w)
				data := w.releaseInPieces(all)
				w.EditPolicy("low = 80", "low = "+c.low)
				w.store1.Set(c.store)
				w.startAgent()
				for _, i := range c.pieces {
					w.expectRange(data, i*piece, 10)
					time.Sleep(c.pause)
				}
				time.Sleep(10 * time.Second)
				online, left := w.Stat("f").Online/piece, w.status().Requests
				if why := w.ls("f").Error; online != c.online || len(left) > 0 || why != "" {
					t.Errorf("%d pieces are online, want %d; requests %v; error %q", online, c.online, left, why)
				}
			})
		})
	}
}

// TestRestsShareTheRoom: each agent finds room for one file below the low watermark.
func TestRestsShareTheRoom(t *testing.T) {
	simulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *world) {
		w.site.PieceSize = 64 << 10
		names := []string{"a", "b", "c", "d"}
		for _, name := range names {
			w.Write(name, contents(name, 1<<20))
		}
		w.run(runNow, release("."))
		w.EditPolicy("low = 80", "low = 0.2")
		w.store1.Set(simtest.Condition{Bandwidth: 1 << 20})
		hosts := []*host{w.host, w.another("second")}
		for _, h := range hosts {
			h.Mount.Tunables.DataPreallocBlocks.Store(1)
			h.startAgent()
		}
		for i, name := range names {
			hosts[i%2].ReadAt(name, 0, 65<<10)
		}
		time.Sleep(15 * time.Second)
		if n := w.online(names); n != 1 {
			t.Errorf("%d files are online", n)
		}
	})
}

// leaveRoom fills the volume, and then releases some files. Only their space is free afterwards.
func (w *world) leaveRoom(names ...string) {
	w.Write("filler", nil)
	fill := func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		return v.Fallocate(c, ino, 1, 0, 64<<20)
	}
	if err := w.Try(func(u simtest.User) { u.Do("filler", fill) }); !errors.Is(err, syscall.ENOSPC) {
		w.t.Fatalf("the volume is not full: %v", err)
	}
	for _, name := range names {
		w.run(release(name))
	}
}

func TestReadMoreThanTheVolumeHolds(t *testing.T) {
	simulateWith(t, testvolume.Options{DataSize: 64 << 20}, func(t *testing.T, w *world) {
		w.Mount.Tunables.DataPreallocBlocks.Store(1)
		oneCopy(w)
		data := contents("data", 1<<20)
		names := []string{"d/1", "d/2", "d/3", "d/4", "d/5", "d/6"}
		for _, name := range append(names, "e/1", "e/2", "e/3", "new") {
			w.Write(name, data)
		}
		w.run(runNow, release("d"))
		w.leaveRoom("e")
		w.startAgent()
		for _, name := range names {
			w.expectData(name, data)
		}
		time.Sleep(2 * time.Second)
		w.run(stage("e/1"))
		w.expectState(Releasable, "new")

		w.run(release("d"), queueAs("large", "d"))
		w.await("the request", time.Minute, func() bool { return len(w.status().Requests) == 0 })
		if why := w.ls("d/6").Error; w.online(names[:2]) != 2 || !strings.Contains(why, "no space") {
			t.Errorf("a request has pushed out its own files: %q", why)
		}
	})
}

func TestFileIsLargerThanTheRoom(t *testing.T) {
	simulateWith(t, testvolume.Options{DataSize: 64 << 20}, func(t *testing.T, w *world) {
		w.Mount.Tunables.DataPreallocBlocks.Store(1)
		oneCopy(w)
		data := bytes.Repeat(contents("f", 1<<20+1), 24)
		w.Write("f", data)
		w.Write("room", data[:18<<20])
		w.run(runNow, release("f"))
		w.leaveRoom("room")
		first := w.Process() // it dies between the release and its marks
		first.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Release" {
				defer w.startAgent()
				defer first.Kill()
			}
			return do()
		})
		w.startAgentIn(first)
		for off := int64(5); off < 24<<20; off += 1 << 20 {
			w.expectRange(data, off, 1<<20)
		}
		if err := w.Try(func(u simtest.User) { u.WriteAt("f", []byte{1}, 0) }); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("a write needs the whole file: %v", err)
		}
	})
}

func TestOneColdCopyIsFetched(t *testing.T) {
	for name, c := range map[string]struct {
		first, second time.Duration // to fetch an object
		refuses       bool          // the first store
		want          string
	}{
		"both cold":       {90 * time.Second, time.Second, false, store1},
		"second is ready": {time.Second, 0, false, ""},
		"first fails":     {time.Second, time.Second, true, store2},
		"first is late":   {100 * time.Hour, time.Second, false, store1 + store2},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`)
				data := w.releaseInPieces(4)
				w.store1.Set(simtest.Condition{Cold: c.first})
				w.store2.Set(simtest.Condition{Cold: c.second})
				var warmed sync.Map
				p := w.hooked(func(call simtest.Call, do func() error) error {
					switch {
					case call.Op == "Waiting": // an hour of polls would be expensive
						time.Sleep(5 * time.Second)
					case call.Op != "store.Warm":
					case c.refuses && call.Store == store1:
						return syscall.EIO
					default:
						warmed.Store(call.Store, nil)
					}
					return do()
				})
				go runIn(p, func(ctx context.Context, a *Archive) (Report, error) { //nolint:errcheck // it is killed
					return Report{}, a.as(ctx, "test", func(own *parts) error { return own.recaller.ServeWaiters(ctx) })
				})
				defer p.Kill()
				got, stores := w.Within(2*time.Hour).Read("f"), ""
				for _, s := range []string{store1, store2} {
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
