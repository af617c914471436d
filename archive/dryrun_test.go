// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/sealed"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// releaseAsForeseen makes a dry run and then the real release, which must agree.
func releaseAsForeseen(h *Node, names ...string) Preview {
	h.T.Helper()
	var paths []string
	for _, name := range names {
		paths = append(paths, Mounted(name))
	}
	p := h.DryRun(func(ctx context.Context, d *DryRun) (Preview, error) { return d.Release(ctx, paths) })
	r, err := h.Attempt(func(ctx context.Context, a *Archive) (Report, error) { return a.Release(ctx, paths) })
	h.ExpectForeseen(p, r, err)
	return p
}

func TestDryRelease(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("dir/lost", 5000)
		for _, key := range w.Store2.Keys(destination.ObjectsPrefix) {
			w.Store2.Remove(key)
		}
		w.ArchiveAlone("dir/good", 5000)
		w.Link("dir/good", "dir/link")
		w.Write("dir/pending", Contents("pending", 100))
		w.KeepDeletedFor("1d") // a real command stores the new policy as the last good one
		w.ExpectPreview(releaseAsForeseen(w.Node, "dir"), 1, 0, 2, 0)
	})
}

func TestDryReleaseCountsEachFileOnce(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const n = 300 // more than are released together
		for i := range n {
			w.Write(fmt.Sprint("dir/", i), []byte{1})
		}
		w.Run(RunNow)
		w.ExpectPreview(releaseAsForeseen(w.Node, "dir", "."), n, 0, 0, 0)
	})
}

func TestDryReleaseReadsNoCopy(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`copy_within = "1d"`, `verify_before_release = "0"`)
		w.ArchiveAlone("f", 5000)
		w.ExpectPreview(releaseAsForeseen(w.Node, "f"), 1, 0, 0, 1)
	})
}

func TestDryReleaseStartsNoReadBack(t *testing.T) {
	SimulateTape(t, 1, []string{"one"}, func(w *TapeWorld) {
		w.Write("f", Contents("f", 100))
		w.Run(RunNow)
		w.ExpectPreview(w.DryRun(func(ctx context.Context, d *DryRun) (Preview, error) {
			return d.Release(ctx, []string{Mounted("f")})
		}), 1, 0, 0, 1)
		time.Sleep(5 * time.Minute) // long enough for a read-back that was asked for
		w.ExpectFailure(Release("f"), "read back")
	})
}

func TestDryReleaseOfUser(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.Released("a1", "b1")
		o.Run(Stage("."))
		p, _ := o.serve(MaxUserFiles)
		synctest.Wait() // the worker writes while it starts
		u := o.user(1)
		o.AllowOnlyReads(p)
		preview, err := u.PreviewRelease(t.Context(), []string{"a1", "b1", "a1"})
		p.SetHook(nil)
		if err != nil {
			t.Fatal(err)
		}
		o.ExpectPreview(preview, 1, 0, 1, 0)
		r, err := u.Release(t.Context(), []string{"a1", "b1", "a1"})
		o.ExpectForeseen(preview, r, err)
	})
}

func TestDryRunsAfterRollback(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("f", 5000)
		rollBack := w.Snapshot()
		w.ArchiveAlone("later", 5000)
		h := rollBack()
		h.ExpectPreview(h.DryRun(func(ctx context.Context, d *DryRun) (Preview, error) {
			return d.Repack(ctx, TaskOptions{})
		}), 0, 0, 2, 0)
		h.ExpectPreview(releaseAsForeseen(h, "f"), 0, 0, 1, 0)
	})
}

// litter leaves an unused object, a half-empty one and an unused set of three segments.
func litter(h *Node) {
	h.T.Helper()
	h.ArchiveAlone("junk", 5000)
	h.Write("ballast", Contents("ballast", 100_000))
	h.ArchiveAlone("small", 1000)
	h.EditPolicy(`# segment_size = "16G"`, `segment_size = "128K"`)
	h.ArchiveAlone("large", 300_000)
	for _, name := range []string{"junk", "ballast", "large"} {
		h.Remove(name)
	}
}

func TestDryRepack(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		litter(w.Node)
		w.KeepDeletedFor("1h")
		w.ExpectPreview(w.RepackAsForeseen(TaskOptions{}), 2, 0, 0, 0)
		time.Sleep(2 * time.Hour)
		if p := w.RepackAsForeseen(TaskOptions{}); p.Objects < 2*5 {
			t.Errorf("after keep_deleted: %+v", p)
		}
		time.Sleep(2 * time.Hour)
		w.ExpectPreview(w.RepackAsForeseen(TaskOptions{}), 0, 2, 0, 0)
		w.ExpectPreview(w.RepackAsForeseen(TaskOptions{}), 0, 0, 0, 0)
	})
}

func TestDryRepackOfSealedObjects(t *testing.T) {
	testenv.Slow(t)
	SimulateSealed(t, func(t *testing.T, w *World, _ *sealed.Ring) {
		litter(w.Node)
		w.KeepDeletedFor("0")
		if p := w.RepackAsForeseen(TaskOptions{}); p.Files != 1 || p.Objects < 5 {
			t.Errorf("without keep_deleted: %+v", p)
		}
		w.InitSaving(Storage{RotateKey: true})
		w.ExpectPreview(w.RepackAsForeseen(TaskOptions{Rekey: true}), 1, 1, 0, 0)
	})
}

func TestDryRepackKeepsThePredecessor(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.ArchiveAlone("f", 1000)
		w.Write("tmp", Contents("second", 1000))
		w.Rename("tmp", "f")
		w.ExpectPreview(w.RepackAsForeseen(TaskOptions{}), 0, 0, 0, 0)
	})
}

func TestDryRepackOfExpiredCopies(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.SetCopies(`{ to = "copy1", keep = "1min" }, { to = "copy2" }`)
		w.KeepDeletedFor("0")
		w.ArchiveAlone("old", 5000)
		time.Sleep(time.Minute)
		w.ExpectPreview(w.RepackAsForeseen(TaskOptions{}), 0, 1, 0, 1)
	})
}

func TestDryRepackOrdersNoColdObject(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(ColdBucket)
		litter(w.Node)
		w.ExpectPreview(w.DryRun(func(ctx context.Context, d *DryRun) (Preview, error) {
			return d.Repack(ctx, TaskOptions{Fetch: true})
		}), 2, 0, 0, 0)
		w.ExpectPreview(w.RepackAsForeseen(TaskOptions{}), 1, 0, 0, 0)
	})
}

func TestDryRepackBesideFailingDestination(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		litter(w.Node)
		w.Store2.Set(simtest.Condition{Down: true})
		w.ExpectPreview(w.RepackAsForeseen(TaskOptions{}), 1, 0, 1, 0)
	})
}
