// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"scoutfs/archive"
	"scoutfs/tests/rig/simtest"
)

// OldNAS is the address of the source of imports.
const OldNAS = "/nas"

// Importing imports oldNAS, by default into old. result may be nil.
func Importing(q archive.ImportOptions, result *archive.ImportReport) Command {
	q.Address = cmp.Or(q.Address, OldNAS)
	q.Dir = Mounted(cmp.Or(q.Dir, "old"))
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		r, err := a.Import(ctx, q)
		if result != nil {
			*result = r
		}
		return archive.Report{Failed: r.Failed, Error: r.Error}, err
	}
}

// FillNAS gives the source files whose contents depend on their names.
func (h *Node) FillNAS(size int, names ...string) *simtest.Store {
	for _, name := range names {
		h.Site.Store(OldNAS).SetBytes(name, Contents(name, size))
	}
	return h.Site.Store(OldNAS)
}

// ExpectFault demands a fault that has a text.
func (h *Node) ExpectFault(part string) {
	h.T.Helper()
	h.Sync()
	if got := strings.Join(h.Faults(), "\n"); !strings.Contains(got, part) {
		h.T.Fatalf("the faults lack %q: %s", part, got)
	}
}

// ListOf returns the options for the import of a list.
func ListOf(text string) archive.ImportOptions {
	return archive.ImportOptions{List: strings.NewReader(text)}
}

// Reconcile returns the differences as "KIND PATH", sorted.
func (h *Node) Reconcile(o archive.ReconcileOptions) (found []string) {
	h.T.Helper()
	h.Run(func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		_, err := a.Reconcile(ctx, o, func(d archive.Difference) {
			found = append(found, d.Kind+" "+strings.TrimPrefix(d.Path, Mounted("old")+"/"))
		})
		return archive.Report{}, err
	})
	slices.Sort(found)
	return found
}

// Sources returns the status of all sources.
func (h *Node) Sources() (list []archive.SourceStatus) {
	h.T.Helper()
	h.Run(func(_ context.Context, a *archive.Archive) (_ archive.Report, err error) {
		list, err = a.Sources()
		return archive.Report{}, err
	})
	return list
}

// ExpectVerdict makes the copies, and compares the verdict and all differences.
func (h *Node) ExpectVerdict(isFree bool, want ...string) {
	h.T.Helper()
	h.Run(RunNow)
	if s, got := h.Sources()[0], h.Reconcile(archive.ReconcileOptions{}); s.CanSwitchOff != isFree ||
		!slices.Equal(got, want) {
		h.T.Fatalf("the status is %+v with %q; want %v with %q", s, got, isFree, want)
	}
}
