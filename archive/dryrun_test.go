// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
)

// readingCalls are the only calls that a dry run may make. A view begins with a commit, which
// only writes what other programs have changed.
var readingCalls = strings.Fields(`Keep Batch Commit OpenView StableSeq Changed Allocated Search Waiting QuotaRules
	Stat Peek Attrs Names Path Xattrs Extents Lookup ReadDir Readlink GetXattr ReadFile
	store.Open store.Read store.Stat store.List temp.Create`)

// allowOnlyReads makes the test fail if a process calls anything else.
func (h *host) allowOnlyReads(p *simtest.Process) {
	p.SetHook(func(c simtest.Call, do func() error) error {
		if !slices.Contains(readingCalls, c.Op) {
			h.t.Errorf("a dry run makes the call %+v", c)
		}
		return do()
	})
}

func (h *host) dryRun(fn func(context.Context, *DryRun) (Preview, error)) Preview {
	h.t.Helper()
	p := h.Process()
	defer p.Kill()
	h.allowOnlyReads(p)
	d, err := openDryRun(p.Env)
	if err != nil {
		h.t.Fatal(err)
	}
	preview, err := fn(p.Ctx, d)
	if err != nil {
		h.t.Fatal(err)
	}
	return preview
}

// expectForeseen fails unless a real run has had the counts of its dry run.
func (h *host) expectForeseen(p Preview, actual Report, err error) {
	h.t.Helper()
	actual.Time = p.Time
	actual.Error = p.Error
	if err != nil || actual != p.Report {
		h.t.Fatalf("the dry run gives %+v, and the real one %+v, %v", p, actual, err)
	}
}

// releaseAsForeseen makes a dry run and then the real release, which must agree.
func (h *host) releaseAsForeseen(names ...string) Preview {
	h.t.Helper()
	var paths []string
	for _, name := range names {
		paths = append(paths, mounted(name))
	}
	p := h.dryRun(func(ctx context.Context, d *DryRun) (Preview, error) { return d.Release(ctx, paths) })
	r, err := h.try(func(ctx context.Context, a *Archive) (Report, error) { return a.Release(ctx, paths) })
	h.expectForeseen(p, r, err)
	return p
}

// repackAsForeseen makes a dry run and then the real repack, which must agree.
func (h *host) repackAsForeseen(o TaskOptions) Preview {
	h.t.Helper()
	p := h.dryRun(func(ctx context.Context, d *DryRun) (Preview, error) { return d.Repack(ctx, o) })
	r, err := h.try(func(ctx context.Context, a *Archive) (Report, error) { return a.Task(ctx, "repack", o) })
	h.expectForeseen(p, r, err)
	return p
}

func (h *host) expectPreview(p Preview, files, objects, failed, unchecked int64) {
	h.t.Helper()
	if p.Files != files || p.Objects != objects || p.Failed != failed || p.Unchecked != unchecked {
		h.t.Fatalf("got %+v, want %d files, %d objects, %d failures and %d unchecked files",
			p, files, objects, failed, unchecked)
	}
}

func TestDryRelease(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("dir/lost", 5000)
		for _, key := range w.store2.Keys(destination.ObjectsPrefix) {
			w.store2.Remove(key)
		}
		w.archiveAlone("dir/good", 5000)
		w.Link("dir/good", "dir/link")
		w.Write("dir/pending", contents("pending", 100))
		w.keepDeletedFor("1d") // a real command stores the new policy as the last good one
		w.expectPreview(w.releaseAsForeseen("dir"), 1, 0, 2, 0)
	})
}

func TestDryReleaseCountsEachFileOnce(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const n = 300 // more than are released together
		for i := range n {
			w.Write(fmt.Sprint("dir/", i), []byte{1})
		}
		w.run(runNow)
		w.expectPreview(w.releaseAsForeseen("dir", "."), n, 0, 0, 0)
	})
}

func TestDryReleaseReadsNoCopy(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`copy_within = "1d"`, `verify_before_release = "0"`)
		w.archiveAlone("f", 5000)
		w.expectPreview(w.releaseAsForeseen("f"), 1, 0, 0, 1)
	})
}

func TestDryReleaseStartsNoReadBack(t *testing.T) {
	simulateTape(t, 1, []string{"one"}, func(w *tapeWorld) {
		w.Write("f", contents("f", 100))
		w.run(runNow)
		w.expectPreview(w.dryRun(func(ctx context.Context, d *DryRun) (Preview, error) {
			return d.Release(ctx, []string{mounted("f")})
		}), 1, 0, 0, 1)
		time.Sleep(5 * time.Minute) // long enough for a read-back that was asked for
		w.expectFailure(release("f"), "read back")
	})
}

func TestDryReleaseOfUser(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.released("a1", "b1")
		o.run(stage("."))
		p, _ := o.serve(maxUserFiles)
		u := o.user(1)
		o.allowOnlyReads(p)
		preview, err := u.PreviewRelease(t.Context(), []string{"a1", "b1", "a1"})
		p.SetHook(nil)
		if err != nil {
			t.Fatal(err)
		}
		o.expectPreview(preview, 1, 0, 1, 0)
		r, err := u.Release(t.Context(), []string{"a1", "b1", "a1"})
		o.expectForeseen(preview, r, err)
	})
}

func TestDryRunsAfterRollback(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("f", 5000)
		rollBack := w.snapshot()
		w.archiveAlone("later", 5000)
		h := rollBack()
		h.expectPreview(h.dryRun(func(ctx context.Context, d *DryRun) (Preview, error) {
			return d.Repack(ctx, TaskOptions{})
		}), 0, 0, 2, 0)
		h.expectPreview(h.releaseAsForeseen("f"), 0, 0, 1, 0)
	})
}

// litter leaves an unused object, a half-empty one and an unused set of three segments.
func (h *host) litter() {
	h.t.Helper()
	h.archiveAlone("junk", 5000)
	h.Write("ballast", contents("ballast", 100_000))
	h.archiveAlone("small", 1000)
	h.EditPolicy(`# segment_size = "16G"`, `segment_size = "128K"`)
	h.archiveAlone("large", 300_000)
	for _, name := range []string{"junk", "ballast", "large"} {
		h.Remove(name)
	}
}

func TestDryRepack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.litter()
		w.keepDeletedFor("1h")
		w.expectPreview(w.repackAsForeseen(TaskOptions{}), 2, 0, 0, 0)
		time.Sleep(2 * time.Hour)
		if p := w.repackAsForeseen(TaskOptions{}); p.Objects < 2*5 {
			t.Errorf("after keep_deleted: %+v", p)
		}
		time.Sleep(2 * time.Hour)
		w.expectPreview(w.repackAsForeseen(TaskOptions{}), 0, 2, 0, 0)
		w.expectPreview(w.repackAsForeseen(TaskOptions{}), 0, 0, 0, 0)
	})
}

func TestDryRepackOfSealedObjects(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, _ *sealed.Ring) {
		w.litter()
		w.keepDeletedFor("0")
		if p := w.repackAsForeseen(TaskOptions{}); p.Files != 1 || p.Objects < 5 {
			t.Errorf("without keep_deleted: %+v", p)
		}
		w.initSaving(Storage{RotateKey: true})
		w.expectPreview(w.repackAsForeseen(TaskOptions{Rekey: true}), 1, 1, 0, 0)
	})
}

func TestDryRepackKeepsThePredecessor(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("0")
		w.archiveAlone("f", 1000)
		w.Write("tmp", contents("second", 1000))
		w.Rename("tmp", "f")
		w.expectPreview(w.repackAsForeseen(TaskOptions{}), 0, 0, 0, 0)
	})
}

func TestDryRepackOfExpiredCopies(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.setCopies(`{ to = "copy1", keep = "1m" }, { to = "copy2" }`)
		w.keepDeletedFor("0")
		w.archiveAlone("old", 5000)
		time.Sleep(time.Minute)
		w.expectPreview(w.repackAsForeseen(TaskOptions{}), 0, 1, 0, 1)
	})
}

func TestDryRepackOrdersNoColdObject(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(coldBucket)
		w.litter()
		w.expectPreview(w.dryRun(func(ctx context.Context, d *DryRun) (Preview, error) {
			return d.Repack(ctx, TaskOptions{Fetch: true})
		}), 2, 0, 0, 0)
		w.expectPreview(w.repackAsForeseen(TaskOptions{}), 1, 0, 0, 0)
	})
}

func TestDryRepackBesideFailingDestination(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.litter()
		w.store2.Set(simtest.Condition{Down: true})
		w.expectPreview(w.repackAsForeseen(TaskOptions{}), 1, 0, 1, 0)
	})
}
