// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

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
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

func accept(name string) Command {
	return func(ctx context.Context, a *Archive) (Report, error) { return a.Accept(ctx, []string{Mounted(name)}) }
}

func scrubAfterLoss(ctx context.Context, a *Archive) (Report, error) {
	return a.Task(ctx, "scrub", TaskOptions{AfterLoss: true})
}

// wipe fills all blocks of a file on the data device with one byte.
func wipe(h *Node, name string, with byte) {
	h.T.Helper()
	h.Sync()
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	copy(buf, bytes.Repeat([]byte{with}, len(buf)))
	h.Do(name, func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		extents, err := v.Extents(c, ino, 0, 1000)
		for _, e := range extents {
			for n := uint64(0); n < e.Blocks && e.Blkno != 0; n++ {
				err = errors.Join(err, block.WriteFlushAt(h.Vol.Data, buf, int64(uint64(e.Blkno)+n)<<format.SmallShift))
			}
		}
		return err
	})
}

// expectArchived compares a file with its restore.
func expectArchived(w *World, files map[string][]byte) {
	w.T.Helper()
	w.Run(Task("dump"))
	restored := w.Restore(false, Store1, Store2)
	restored.Run(Stage("."))
	for name, want := range files {
		restored.ExpectData(name, want)
	}
}

// partChanges leave the first 200,000 bytes of a file alone, and return its new contents.
var partChanges = map[string]func(w *World, name string, data []byte) []byte{
	"append": func(w *World, name string, data []byte) []byte {
		w.Append(name, []byte("one more"))
		return append(data, "one more"...)
	},
	"growth": func(w *World, name string, data []byte) []byte {
		w.Append(name, Contents("more", 5<<20))
		return append(data, Contents("more", 5<<20)...)
	},
	"overwrite": func(w *World, name string, data []byte) []byte {
		w.WriteAt(name, []byte("7 bytes"), 300_000)
		copy(data[300_000:], "7 bytes")
		return data
	},
	"cut": func(w *World, name string, data []byte) []byte {
		w.Truncate(name, 300_001)
		return data[:300_001]
	},
	"extension": func(w *World, name string, data []byte) []byte {
		w.Truncate(name, int64(len(data))+1<<20)
		return append(data, make([]byte, 1<<20)...)
	},
}

func TestChangedFilesHealFromEarlierCopies(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		files := map[string][]byte{}
		for kind, change := range partChanges {
			for _, size := range []int{500_000, 4<<20 + 5000} {
				name := fmt.Sprint(kind, size)
				files[name] = Contents(name, size)
				w.Write(name, files[name])
				w.Run(RunNow)
				w.Rot(name, 100_000)
				files[name] = change(w, name, files[name])
				if r, _ := w.Attempt(RunNow); r.Failed == 0 || r.Files > 0 {
					t.Errorf("the backup of %s with its rot: %+v", name, r)
				}
				w.ExpectState(Damaged, name)
				w.Sync()
				w.Run(RunNow)
				w.ExpectState(Releasable, name)
			}
		}
		expectArchived(w, files)
	})
}

// A read and a scrub heal a file that an application appends to before each step of theirs.
func TestRestlessFileHeals(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 500_000)
		ino := w.Stat("f").Ino
		var appended atomic.Int64
		besideWriter := func() *simtest.Process {
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Ino == ino {
					w.Append("f", []byte("x"))
					appended.Add(1)
				}
				return do()
			})
			return p
		}
		w.Append("f", []byte("x"))
		w.Rot("f", 5)
		if r, err := RunIn(besideWriter(), Task("scrub")); FailureOf(r, err) != nil || r.Objects != 1 {
			t.Errorf("the scrub: %+v, %v", r, err)
		}
		w.ExpectState(Pending, "f")
		w.Rot("f", 200_000)
		agent := w.StartAgentIn(besideWriter())
		time.Sleep(2 * time.Second)
		w.ReadAt("f", 200_000, 1)
		_ = agent.Stop()
		w.ExpectData("f", append(data, strings.Repeat("x", 1+int(appended.Load()))...))
	})
}

// markWithoutHealing has a scrub find the damage while no destination gives a copy.
func markWithoutHealing(w *World) {
	w.Store1.Set(simtest.Condition{Cold: time.Minute})
	w.Store2.Set(simtest.Condition{Cold: time.Minute})
	w.Attempt(Task("scrub"))
	w.Store1.Set(simtest.Condition{})
	w.Store2.Set(simtest.Condition{})
}

func TestKnownDamageHealsAfterWrite(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 500_000, 5)
		markWithoutHealing(w)
		data = partChanges["overwrite"](w, "f", data)
		w.Sync()
		w.Vol.PowerCut()
		w.Node = w.Another("second")
		w.ExpectState(Damaged, "f")
		w.Run(RunNow)
		expectArchived(w, map[string][]byte{"f": data})
	})
}

// Without checksums nothing says where the damage is, so a person has to decide.
func TestKnownDamageAwaitsDecision(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("check_reads = true", "check_reads = false", `keep_deleted = "30d"`, `keep_deleted = "0"`,
			`wait = "5m"`, `wait = "0"`, `"4m"`, `"0"`)
		names := []string{"accepted", "removed", "replaced", "rewritten", "waits"}
		for _, name := range names {
			w.ArchiveAndRot(name, 500_000, 5)
			w.RemoveXattr(name, format.FirstSums)
		}
		markWithoutHealing(w)
		for _, name := range names {
			w.WriteAt(name, []byte("7 bytes"), 300_000)
		}
		agent := w.StartAgent()
		time.Sleep(time.Minute)
		_ = agent.Stop()
		w.ExpectState(Damaged, names...)
		for _, c := range []Command{RunNow, Task("scrub")} {
			if r, _ := w.Attempt(c); r.Failed != int64(len(names)) || !strings.Contains(r.Error, "archive accept") {
				t.Errorf("%+v", r)
			}
		}

		fresh := Contents("fresh", 500_000)
		w.Remove("removed")
		w.Write("replaced", fresh)
		for off := 0; off < len(fresh); off += 10_000 {
			w.WriteAt("rewritten", fresh[off:off+10_000], int64(off))
		}
		w.Run(accept("accepted"))
		if r, _ := w.Attempt(RunNow); r.Failed != 1 {
			t.Errorf("after the decisions: %+v", r)
		}
		w.Run(Task("repack"), Task("repack"))
		w.ExpectFaults("archive_no_agent", `archive_damaged*archive accept*"/mnt/waits"`)
		expectArchived(w, map[string][]byte{
			"accepted": w.Read("accepted"), "replaced": fresh, "rewritten": fresh, "waits": Contents("waits", 500_000),
		})
	})
}

func TestAcceptKeepsOneChecksumForEachVersion(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 500_000, 5)
		w.Store1.Rot(data[:32])
		w.Store2.Rot(data[:32])
		w.Attempt(Task("scrub"))
		if r, _ := w.Attempt(accept("f")); r.Failed != 1 || !strings.Contains(r.Error, "read-unchecked") {
			t.Errorf("%+v", r)
		}
		w.Append("f", []byte("x"))
		w.ExpectState(Damaged, "f")
		w.Run(accept("f"), RunNow)
		expectArchived(w, map[string][]byte{"f": append(WithRotten(data, 5), 'x')})
	})
}

// loseData makes files in all states, and erases their blocks. It returns what the archive has.
func loseData(w *World) map[string][]byte {
	files := map[string][]byte{}
	for _, name := range []string{"current", "changed", "released", "partly"} {
		files[name] = Contents(name, 500_000)
		w.Write(name, files[name])
	}
	w.Run(RunNow, Release("released"))
	w.Do("partly", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		a, err := v.GetVersion(c, ino)
		return errors.Join(err, v.Release(c, ino, 0, 256<<10, a.DataVersion))
	})
	w.Append("changed", []byte("today"))
	w.Write("new", Contents("new", 5000))
	for _, name := range []string{"current", "changed", "partly", "new"} {
		wipe(w.Node, name, 7)
	}
	return files
}

// expectLossHandled expects the files of loseData to be right or named.
func expectLossHandled(w *World, files map[string][]byte) {
	w.T.Helper()
	if r, _ := w.Attempt(RunNow); r.Failed != 2 || r.Files != 0 {
		w.T.Errorf("the backup: %+v", r)
	}
	w.ExpectState(Damaged, "changed", "new")
	w.Run(Stage("released"), Stage("partly"))
	for _, name := range []string{"current", "released", "partly"} {
		w.ExpectData(name, files[name])
		w.ExpectState(Releasable, name)
	}
	w.Remove("new")
	expectArchived(w, files)
}

func TestScrubAfterLoss(t *testing.T) {
	testenv.Slow(t)
	for _, setting := range []string{"check_reads = true", "check_reads = false"} {
		Simulate(t, func(t *testing.T, w *World) {
			w.EditPolicy("check_reads = true", setting)
			files := loseData(w)
			for range 2 { // the second scrub also meets the bytes that the first has kept
				if r, _ := w.Attempt(scrubAfterLoss); r.Failed != 2 {
					t.Errorf("with %s: %+v", setting, r)
				}
			}
			expectLossHandled(w, files)
		})
	}
}

// The process that notices the loss is killed, or the power fails, before each of its changes.
func TestLostDeviceIsNoticed(t *testing.T) {
	testenv.Slow(t)
	for n, wasKilled := int64(2), true; wasKilled && !t.Failed(); n += 3 {
		Simulate(t, func(t *testing.T, w *World) {
			files := loseData(w)
			wipe(w.Node, WitnessPath, byte(n%2))
			w.ExpectFaults("archive_no_agent", "archive_damaged*replaced or erased")
			p := w.Process()
			var calls atomic.Int64
			p.SetHook(func(c simtest.Call, do func() error) error {
				if slices.Contains([]string{"SetHidden", "Commit", "Remove"}, c.Op) && calls.Add(1) == n/2 {
					p.Kill()
				}
				return do()
			})
			_, _ = RunIn(p, func(ctx context.Context, a *Archive) (Report, error) {
				return Report{}, a.As(ctx, "test", func(own *Parts) error { return own.Tasks.NoticeLoss(ctx) })
			})
			if wasKilled = calls.Load() >= n/2; n%2 == 1 {
				w.Vol.PowerCut()
				w.Node = w.Another("second")
			}
			w.EditPolicy(`wait = "5m"`, `wait = "0"`, `"4m"`, `"0"`)
			agent := w.StartAgent()
			time.Sleep(2 * time.Minute)
			_ = agent.Stop()
			expectLossHandled(w, files)
			w.Write("later", Contents("later", 5000))
			w.Attempt(RunNow)
			w.ExpectState(Releasable, "later")
		})
	}
}

func TestRotInWitnessIsNoLoss(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 5000))
		w.Rot(WitnessPath, 5)
		w.Run(RunNow)
		w.Remove(WitnessPath)
		w.Append("f", []byte("x"))
		if w.Run(RunNow); !w.Exists(WitnessPath) {
			t.Error("the witness is not written again")
		}
	})
}

// takeAllSpace makes a file with all free blocks.
func takeAllSpace(h *Node, name string) {
	h.Write(name, nil)
	h.Do(name, func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		if err := v.Fallocate(c, ino, volume.FallocKeepSize, 0, 1<<50); !errors.Is(err, syscall.ENOSPC) {
			return fmt.Errorf("the volume is not full: %w", err)
		}
		return nil
	})
	h.Sync()
}

func TestFullVolumeHeals(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("copies = ", "no_release = true\ncopies = ")
		data := w.ArchiveAndRot("f", 9<<20)
		takeAllSpace(w.Node, "others")
		wipe(w.Node, "f", 7)
		if r := w.Run(Task("scrub")); r.Objects != 1 {
			t.Errorf("%+v", r)
		}
		w.ExpectData("f", data)
	})
}

func TestKeptBytesAreBounded(t *testing.T) {
	testenv.Slow(t)
	SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
		const size = 5 << 20
		limit := w.Status().TotalBytes / 100
		count := int(limit/size) + 3
		for i := range count {
			w.Write(fmt.Sprint(i), Contents(fmt.Sprint(i), size))
		}
		w.Run(RunNow)
		for i := range count {
			wipe(w.Node, fmt.Sprint(i), byte(i))
		}
		w.StartAgent()
		time.Sleep(time.Second)
		for i := range count {
			for off := int64(0); off < size; off += 1 << 20 {
				w.ReadAt(fmt.Sprint(i), off, 1)
			}
			w.ExpectData(fmt.Sprint(i), Contents(fmt.Sprint(i), size))
		}
		time.Sleep(time.Second)
		w.Run(RunNow)
		list, total := w.Findings(), int64(0)
		for _, f := range list {
			total += w.Stat(f.Kept).Online
			if w.ExpectState(NoArchive, f.Kept); f.Path == "0" && w.Stat(f.Kept).Online > 0 {
				t.Error("zeros are kept")
			}
		}
		if len(list) != count || total == 0 || total > limit {
			t.Errorf("%d files have %d findings with %d bytes, and the limit is %d", count, len(list), total, limit)
		}
	})
}
