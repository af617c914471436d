// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/block"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

func readError(h *Node, name string, off int64) error {
	return h.Try(func(u simtest.User) { u.ReadAt(name, off, 1) })
}

// expectChecked plants rot at each offset, and takes it back. No agent may run.
func expectChecked(h *Node, want bool, name string, offsets ...int64) {
	h.T.Helper()
	for _, off := range offsets {
		h.Rot(name, off)
		if err := readError(h, name, off); errors.Is(err, syscall.EIO) != want {
			h.T.Errorf("a read of rot at %d of %s: %v", off, name, err)
		}
		h.Rot(name, off)
		h.ReadAt(name, off, 1)
	}
}

// TestReadsHeal damages the device 1,000 times beside an agent.
func TestReadsHeal(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		rng, rounds := testenv.Rand(t), 1000
		if testing.Short() {
			rounds = 40
		}
		files := [][]byte{Contents("0", 100), Contents("1", 70_000), Contents("2", 300_000), Contents("3", 4<<20+5)}
		for i, data := range files {
			w.Write(fmt.Sprint(i), data)
		}
		w.Run(RunNow, Release("2"), Stage("2"))
		w.StartAgent()
		time.Sleep(time.Minute)
		sector := block.AlignedBuf(format.SmallSize)
		defer block.FreeBuf(sector)
		for round := range rounds {
			n := rng.IntN(16) / 5
			name, data := fmt.Sprint(n), files[n]
			off := rng.Int64N(int64(len(data))) &^ (format.SmallSize - 1)
			good := data[off:min(off+format.SmallSize, int64(len(data)))]
			switch clear(sector); round % 3 { // a lost write leaves zeros
			case 0:
				copy(sector, good)
				sector[rng.IntN(len(good))] ^= 1 << rng.IntN(8)
			case 1:
				copy(sector, files[(n+1)%len(files)])
			}
			at := w.Place(name, off)
			if err := block.WriteAt(w.Vol.Data, sector, at); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(w.ReadAt(name, off, int64(len(good))), good) {
				t.Fatalf("round %d: wrong bytes at %d of %s", round, off, name)
			}
			time.Sleep(100 * time.Millisecond)
			list := w.Findings()
			if len(list) != 1 || list[0].Path != name || list[0].Offset != off || list[0].DeviceOffset != at ||
				!bytes.Equal(w.ReadAt(list[0].Kept, off, int64(len(good))), sector[:len(good)]) {
				t.Fatalf("round %d: rot at %d of %s, findings: %+v", round, off, name, list)
			}
			w.Remove(list[0].Kept)
			if err := block.ReadAt(w.Vol.Data, sector, at); err != nil || !bytes.HasPrefix(sector, good) {
				t.Fatalf("round %d: the device is not healed: %v", round, err)
			}
		}
		w.ExpectFaults()
	})
}

func TestChecksumsFollowTheData(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const far = 1<<63 - 1<<20
		places := map[string][]int64{
			"small": {0, 99}, "large": {0, 4 << 20, 25<<20 - 1, 25 << 20}, "holes": {0, far + 4999},
			"sparse": {1<<20 + 8192, 5<<20 + 8191, 5<<20 + 8192, 6 << 20},
		}
		w.Write("small", Contents("small", 100))
		w.Write("large", Contents("large", 25<<20+1))
		w.Write("holes", Contents("holes", 5000))
		w.WriteAt("holes", Contents("end", 5000), far)
		w.WriteAt("sparse", Contents("sparse", 5<<20), 1<<20+8192) // its pieces end inside of chunks
		expect := func(h *Node, want bool) {
			t.Helper()
			for name, offsets := range places {
				expectChecked(h, want, name, offsets...)
			}
		}
		for name := range places { // as in files that are older than the archive
			w.RemoveXattr(name, format.FirstSums)
		}
		w.EditPolicy("check_reads = true", "check_reads = false")
		w.Run(RunNow, Task("scrub"))
		expect(w.Node, false)
		w.EditPolicy("check_reads = false", "")
		w.Run(RunNow, Task("scrub"))
		expect(w.Node, true)
		if r := w.Run(RunNow); r.Objects != 0 {
			t.Errorf("the checksums have caused %d objects", r.Objects)
		}
		before := w.Stat("large")
		if w.Run(Task("scrub")); w.Stat("large").MetaSeq != before.MetaSeq {
			t.Error("a second scrub has changed the inode")
		}
		w.Run(Release("."), Stage("."))
		expect(w.Node, true)
		w.Append("large", []byte("more"))
		expectChecked(w.Node, true, "large", 0, 25<<20)
		w.Run(RunNow, Task("dump"))
		expect(w.Node, true)

		restored := w.Restore(false, Store1, Store2)
		for name := range restored.Xattrs("large") {
			if strings.HasPrefix(name, format.SumsPrefix) {
				t.Errorf("the archive has %s", name)
			}
		}
		restored.Run(Stage("."))
		expect(restored, true)
		w.EditPolicy(`copy_within = "1d"`, "check_reads = false")
		w.Run(RunNow)
		expect(w.Node, false)
	})
}

func TestBadChunkWithoutAgentOrCopy(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 200_000, 140_000)
		time.Sleep(time.Minute)
		start := time.Now()
		if err := readError(w.Node, "f", 140_000); !errors.Is(err, syscall.EIO) || time.Since(start) > time.Second {
			t.Errorf("without an agent: %v after %v", err, time.Since(start))
		}
		w.ExpectFaults("archive_no_agent",
			fmt.Sprintf(`archive_damaged*"/mnt/f", at byte 131072 of the file and byte %d`, w.Place("f", 131072)))
		w.EditPolicy("on_access = true", "on_access = false")
		w.StartAgent()
		time.Sleep(2 * time.Minute)
		w.ExpectFaults("archive_file_healed")

		w.Rot("f", 5)
		w.WriteAt("f", data[9:10], 9)
		w.Run(RunNow)
		w.ExpectData("f", data)

		w.Store1.Rot(data[:32])
		w.Store2.Rot(data[:32])
		w.Rot("f", 5)
		if err := readError(w.Node, "f", 5); !errors.Is(err, syscall.EIO) {
			t.Errorf("without a good copy: %v", err)
		}
		w.ReadAt("f", 140_000, 1)
		w.ExpectState(Damaged, "f")
		w.Attempt(Release("f"))
		var left bytes.Buffer
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			return Report{}, a.ReadUnchecked(ctx, Mounted("f"), &left)
		})
		if !bytes.Equal(left.Bytes(), WithRotten(data, 5)) {
			t.Error("root cannot read what is left")
		}
	})
}

// A read heals a sector that the device cannot read, and waits for a destination that is away.
func TestUnreadableSectorHeals(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 200_000)
		at := w.Place("f", 100_000)
		var isRewritten atomic.Bool
		w.Vol.Data.SetFault(func(op simdisk.FaultOp) error {
			if op.Off > at || op.Off+int64(op.Len) <= at || isRewritten.Load() {
				return nil
			}
			if isRewritten.Store(op.Write); op.Write {
				return nil
			}
			return syscall.EIO
		})
		w.Store1.Rot(data[:32])
		w.Store2.Set(simtest.Condition{Cold: 3 * time.Minute})
		w.StartAgent()
		if !bytes.Equal(w.Within(time.Hour).Read("f"), data) {
			t.Error("wrong bytes")
		}
		w.Await("the rewrite", time.Minute, isRewritten.Load)
	})
}

// Each piece comes from the copy that has it, also while other pieces are offline.
func TestPartlyOfflineFileHeals(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 9<<20, 5, 5<<20)
		w.Do("f", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			a, err := v.GetVersion(c, ino)
			return errors.Join(err, v.Release(c, ino, 8<<20, 1<<20, a.DataVersion))
		})
		w.Store1.Rot(data[100:132])
		w.Store2.Rot(data[6<<20:][:32])
		if r := w.Run(Task("scrub")); r.Objects != 1 || r.Bytes != 8<<20 || w.Stat("f").Offline != 1<<20 {
			t.Errorf("%+v, %+v", r, w.Stat("f"))
		}
		w.Rot("f", 5)
		w.StartAgent()
		w.ExpectData("f", data)
	})
}

// No copy has the first piece, so health must not call the whole file healed.
func TestFileHealsInPart(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 9<<20, 5, 5<<20)
		w.Store1.Rot(data[100:132])
		w.Store2.Rot(data[100:132])
		w.Attempt(Task("scrub"))
		if !bytes.Equal(w.ReadAt("f", 5<<20, 4096), data[5<<20:][:4096]) {
			t.Error("the second piece is not healed")
		}
		w.ExpectState(Damaged, "f")
		w.ExpectFaults("archive_no_agent", "archive_damaged*differs", "archive_damaged*at byte 0 ",
			"archive_file_healed*blocks of a file")
	})
}

// The agent dies, or the power fails, before each call that changes something.
func TestHealingSurvivesDeaths(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 4000)
		h := w.Node
		changes := []string{"Mknod", "SetAttrX", "SetXattr", "Stage", "Rename", "Commit"}
		for n, wasKilled := int64(2), true; wasKilled; n++ {
			h.Rot("f", 1)
			_ = readError(h, "f", 1)
			p := h.Process()
			var calls atomic.Int64
			p.SetHook(func(c simtest.Call, do func() error) error {
				if slices.Contains(changes, c.Op) && calls.Add(1) == n/2 {
					p.Kill()
				}
				return do()
			})
			_, _ = RunIn(p, func(ctx context.Context, a *Archive) (Report, error) {
				return Report{}, a.As(ctx, "test", func(own *Parts) error { return own.Recaller.HealFound(ctx) })
			})
			if wasKilled = calls.Load() >= n/2; n%2 == 1 {
				w.Vol.PowerCut()
				h = h.Another(fmt.Sprint("after", n))
			}
			agent := h.StartAgent()
			time.Sleep(time.Second)
			h.ExpectData("f", data)
			time.Sleep(time.Second)
			_ = agent.Stop()
			isKept := false
			for _, f := range h.Findings() {
				isKept = isKept || bytes.Equal(h.Read(f.Kept), WithRotten(data, 1))
				h.Remove(f.Kept)
			}
			if !isKept {
				t.Fatalf("after a death at call %d the replaced bytes are lost", n/2)
			}
		}
	})
}
