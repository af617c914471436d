// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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

	"scoutfs/archive/container"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/state"
	"scoutfs/archive/policy"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/test/testvolume"
	"scoutfs/volume"
)

const witnessPath = container.Dir + "/" + state.WitnessFile

func accept(name string) command {
	return func(ctx context.Context, a *Archive) (Report, error) { return a.Accept(ctx, []string{mounted(name)}) }
}

func scrubAfterLoss(ctx context.Context, a *Archive) (Report, error) {
	return a.Task(ctx, "scrub", TaskOptions{AfterLoss: true})
}

// wipe fills all blocks of a file on the data device with one byte.
func (h *host) wipe(name string, with byte) {
	h.t.Helper()
	h.Sync()
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	copy(buf, bytes.Repeat([]byte{with}, len(buf)))
	h.Do(name, func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		extents, err := v.Extents(c, ino, 0, 1000)
		for _, e := range extents {
			for n := uint64(0); n < e.Blocks && e.Blkno != 0; n++ {
				err = errors.Join(err, block.WriteAt(h.vol.Data, buf, int64(uint64(e.Blkno)+n)<<format.SmallShift))
			}
		}
		return err
	})
}

// expectArchived compares a file with its restore.
func (w *world) expectArchived(files map[string][]byte) {
	w.t.Helper()
	w.run(task("dump"))
	restored := w.restore(false, store1, store2)
	restored.run(stage("."))
	for name, want := range files {
		restored.expectData(name, want)
	}
}

// partChanges leave the first 200,000 bytes of a file alone, and return its new contents.
var partChanges = map[string]func(w *world, name string, data []byte) []byte{
	"append": func(w *world, name string, data []byte) []byte {
		w.Append(name, []byte("one more"))
		return append(data, "one more"...)
	},
	"growth": func(w *world, name string, data []byte) []byte {
		w.Append(name, contents("more", 5<<20))
		return append(data, contents("more", 5<<20)...)
	},
	"overwrite": func(w *world, name string, data []byte) []byte {
		w.WriteAt(name, []byte("7 bytes"), 300_000)
		copy(data[300_000:], "7 bytes")
		return data
	},
	"cut": func(w *world, name string, data []byte) []byte {
		w.Truncate(name, 300_001)
		return data[:300_001]
	},
	"extension": func(w *world, name string, data []byte) []byte {
		w.Truncate(name, int64(len(data))+1<<20)
		return append(data, make([]byte, 1<<20)...)
	},
}

func TestChangedFilesHealFromEarlierCopies(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		files := map[string][]byte{}
		for kind, change := range partChanges {
			for _, size := range []int{500_000, 4<<20 + 5000} {
				name := fmt.Sprint(kind, size)
				files[name] = contents(name, size)
				w.Write(name, files[name])
				w.run(runNow)
				w.Rot(name, 100_000)
				files[name] = change(w, name, files[name])
				if r, _ := w.try(runNow); r.Failed == 0 || r.Files > 0 {
					t.Errorf("the backup of %s with its rot: %+v", name, r)
				}
				w.expectState(Damaged, name)
				w.Sync()
				w.run(runNow)
				w.expectState(Releasable, name)
			}
		}
		w.expectArchived(files)
	})
}

// A read and a scrub heal a file that an application appends to before each step of theirs.
func TestRestlessFileHeals(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.archiveAndRot("f", 500_000)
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
		if r, err := runIn(besideWriter(), task("scrub")); failureOf(r, err) != nil || r.Objects != 1 {
			t.Errorf("the scrub: %+v, %v", r, err)
		}
		w.expectState(Pending, "f")
		w.Rot("f", 200_000)
		agent := w.startAgentIn(besideWriter())
		time.Sleep(2 * time.Second)
		w.ReadAt("f", 200_000, 1)
		_ = agent.stop()
		w.expectData("f", append(data, strings.Repeat("x", 1+int(appended.Load()))...))
	})
}

// markWithoutHealing has a scrub find the damage while no destination gives a copy.
func (w *world) markWithoutHealing() {
	w.store1.Set(simtest.Condition{Cold: time.Minute})
	w.store2.Set(simtest.Condition{Cold: time.Minute})
	w.try(task("scrub"))
	w.store1.Set(simtest.Condition{})
	w.store2.Set(simtest.Condition{})
}

func TestKnownDamageHealsAfterWrite(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.archiveAndRot("f", 500_000, 5)
		w.markWithoutHealing()
		data = partChanges["overwrite"](w, "f", data)
		w.Sync()
		w.vol.PowerCut()
		w.host = w.another("second")
		w.expectState(Damaged, "f")
		w.run(runNow)
		w.expectArchived(map[string][]byte{"f": data})
	})
}

// Without checksums nothing says where the damage is, so a person has to decide.
func TestKnownDamageAwaitsDecision(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy("check_reads = true", "check_reads = false", `keep_deleted = "30d"`, `keep_deleted = "0"`,
			`wait = "5m"`, `wait = "0"`, `"4m"`, `"0"`)
		names := []string{"accepted", "removed", "replaced", "rewritten", "waits"}
		for _, name := range names {
			w.archiveAndRot(name, 500_000, 5)
		}
		w.markWithoutHealing()
		for _, name := range names {
			w.WriteAt(name, []byte("7 bytes"), 300_000)
		}
		agent := w.startAgent()
		time.Sleep(time.Minute)
		_ = agent.stop()
		w.expectState(Damaged, names...)
		for _, c := range []command{runNow, task("scrub")} {
			if r, _ := w.try(c); r.Failed != int64(len(names)) || !strings.Contains(r.Error, "archive accept") {
				t.Errorf("%+v", r)
			}
		}

		fresh := contents("fresh", 500_000)
		w.Remove("removed")
		w.Write("replaced", fresh)
		for off := 0; off < len(fresh); off += 10_000 {
			w.WriteAt("rewritten", fresh[off:off+10_000], int64(off))
		}
		w.run(accept("accepted"))
		if r, _ := w.try(runNow); r.Failed != 1 {
			t.Errorf("after the decisions: %+v", r)
		}
		w.run(task("repack"), task("repack"))
		w.expectFaults("archive_no_agent", `archive_damaged*archive accept*"/mnt/waits"`)
		w.expectArchived(map[string][]byte{
			"accepted": w.Read("accepted"), "replaced": fresh, "rewritten": fresh, "waits": contents("waits", 500_000),
		})
	})
}

func TestAcceptKeepsOneChecksumForEachVersion(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.archiveAndRot("f", 500_000, 5)
		w.store1.Rot(data[:32])
		w.store2.Rot(data[:32])
		w.try(task("scrub"))
		if r, _ := w.try(accept("f")); r.Failed != 1 || !strings.Contains(r.Error, "read-unchecked") {
			t.Errorf("%+v", r)
		}
		w.Append("f", []byte("x"))
		w.expectState(Damaged, "f")
		w.run(accept("f"), runNow)
		w.expectArchived(map[string][]byte{"f": append(withRotten(data, 5), 'x')})
	})
}

// loseData makes files in all states, and erases their blocks. It returns what the archive has.
func (w *world) loseData() map[string][]byte {
	files := map[string][]byte{}
	for _, name := range []string{"current", "changed", "released", "partly"} {
		files[name] = contents(name, 500_000)
		w.Write(name, files[name])
	}
	w.run(runNow, release("released"))
	w.Do("partly", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		a, err := v.GetVersion(c, ino)
		return errors.Join(err, v.Release(c, ino, 0, 256<<10, a.DataVersion))
	})
	w.Append("changed", []byte("today"))
	w.Write("new", contents("new", 5000))
	for _, name := range []string{"current", "changed", "partly", "new"} {
		w.wipe(name, 7)
	}
	return files
}

// expectLossHandled expects the files of loseData to be right or named.
func (w *world) expectLossHandled(files map[string][]byte) {
	w.t.Helper()
	if r, _ := w.try(runNow); r.Failed != 2 || r.Files != 0 {
		w.t.Errorf("the backup: %+v", r)
	}
	w.expectState(Damaged, "changed", "new")
	w.run(stage("released"), stage("partly"))
	for _, name := range []string{"current", "released", "partly"} {
		w.expectData(name, files[name])
		w.expectState(Releasable, name)
	}
	w.Remove("new")
	w.expectArchived(files)
}

func TestScrubAfterLoss(t *testing.T) {
	for _, setting := range []string{"check_reads = true", "check_reads = false"} {
		simulate(t, func(t *testing.T, w *world) {
			w.EditPolicy("check_reads = true", setting)
			files := w.loseData()
			for range 2 { // the second scrub also meets the bytes that the first has kept
				if r, _ := w.try(scrubAfterLoss); r.Failed != 2 {
					t.Errorf("with %s: %+v", setting, r)
				}
			}
			w.expectLossHandled(files)
		})
	}
}

// The process that notices the loss is killed, or the power fails, before each of its changes.
func TestLostDeviceIsNoticed(t *testing.T) {
	for n, wasKilled := int64(2), true; wasKilled && !t.Failed(); n += 3 {
		simulate(t, func(t *testing.T, w *world) {
			files := w.loseData()
			w.wipe(witnessPath, byte(n%2))
			w.expectFaults("archive_no_agent", "archive_damaged*replaced or erased")
			p := w.Process()
			var calls atomic.Int64
			p.SetHook(func(c simtest.Call, do func() error) error {
				if slices.Contains([]string{"SetHidden", "Commit", "Remove"}, c.Op) && calls.Add(1) == n/2 {
					p.Kill()
				}
				return do()
			})
			_, _ = runIn(p, func(ctx context.Context, a *Archive) (Report, error) {
				return Report{}, a.as(ctx, "test", func(own *parts) error { return own.tasks.NoticeLoss(ctx) })
			})
			if wasKilled = calls.Load() >= n/2; n%2 == 1 {
				w.vol.PowerCut()
				w.host = w.another("second")
			}
			w.EditPolicy(`wait = "5m"`, `wait = "0"`, `"4m"`, `"0"`)
			agent := w.startAgent()
			time.Sleep(2 * time.Minute)
			_ = agent.stop()
			w.expectLossHandled(files)
			w.Write("later", contents("later", 5000))
			w.try(runNow)
			w.expectState(Releasable, "later")
		})
	}
}

func TestRotInWitnessIsNoLoss(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", contents("f", 5000))
		w.Rot(witnessPath, 5)
		w.run(runNow)
		w.Remove(witnessPath)
		w.Append("f", []byte("x"))
		if w.run(runNow); !w.Exists(witnessPath) {
			t.Error("the witness is not written again")
		}
	})
}

// takeAllSpace makes a file with all free blocks.
func (h *host) takeAllSpace(name string) {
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
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy("copies = ", "no_release = true\ncopies = ")
		data := w.archiveAndRot("f", 9<<20)
		w.takeAllSpace("others")
		w.wipe("f", 7)
		if r := w.run(task("scrub")); r.Objects != 1 {
			t.Errorf("%+v", r)
		}
		w.expectData("f", data)
	})
}

func TestKeptBytesAreBounded(t *testing.T) {
	simulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *world) {
		const size = 5 << 20
		limit := w.status().TotalBytes / 100
		count := int(limit/size) + 3
		for i := range count {
			w.Write(fmt.Sprint(i), contents(fmt.Sprint(i), size))
		}
		w.run(runNow)
		for i := range count {
			w.wipe(fmt.Sprint(i), byte(i))
		}
		w.startAgent()
		time.Sleep(time.Second)
		for i := range count {
			for off := int64(0); off < size; off += 1 << 20 {
				w.ReadAt(fmt.Sprint(i), off, 1)
			}
			w.expectData(fmt.Sprint(i), contents(fmt.Sprint(i), size))
		}
		time.Sleep(time.Second)
		w.run(runNow)
		list, total := w.findings(), int64(0)
		for _, f := range list {
			total += w.Stat(f.Kept).Online
			if w.expectState(NoArchive, f.Kept); f.Path == "0" && w.Stat(f.Kept).Online > 0 {
				t.Error("zeros are kept")
			}
		}
		if len(list) != count || total == 0 || total > limit {
			t.Errorf("%d files have %d findings with %d bytes, and the limit is %d", count, len(list), total, limit)
		}
	})
}

func TestPolicyWithoutCheckReads(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		expect := func(want bool) {
			t.Helper()
			w.run(func(ctx context.Context, a *Archive) (Report, error) {
				list, reviewErr := a.Review(ctx)
				isWarned := slices.ContainsFunc(list, func(f policy.Finding) bool {
					return f.Warning && strings.Contains(f.Text, "check_reads")
				})
				s := new(survey)
				_, err := s.run(ctx, a.env)
				if isWarned != want || len(s.notices) > 0 != want {
					t.Errorf("the review has %v, and health has the notices %v", list, s.notices)
				}
				return Report{}, errors.Join(reviewErr, err)
			})
		}
		expect(false)
		w.EditPolicy("check_reads = true", "check_reads = false")
		expect(false)
		w.EditPolicy("check_reads = false", "")
		expect(true)
		w.EditPolicy(`copy_within = "1d"`, "check_reads = false")
		expect(false)
	})
}
