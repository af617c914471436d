// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/repair"
	"scoutfs/offline/salvage"
)

// repairSupers comes before all other repairs. pending is true if these have to wait, because a
// super block stays damaged until the user agrees.
func (v *checkedVolume) repairSupers(ctx context.Context, a *checkArgs) (pending bool, err error) {
	if !a.repair && !a.salvage {
		return false, nil
	}
	o := devices.SuperOptions{Write: a.yes, Risk: a.olderSuper, Unused: a.unused()}
	pending, err = devices.RepairSupers(ctx, a.notes, v.meta, v.data, o)
	return pending, hintDead(err)
}

// repairFound prints the repair plan, and executes it with --yes. It returns the report on the
// volume as it is afterwards.
func (v *checkedVolume) repairFound(ctx context.Context, a *checkArgs, r *check.Report) (*check.Report, error) {
	w := a.w
	if a.json {
		w = io.Discard // the report has the plan
	}
	would := "would "
	if a.yes {
		would = ""
	}
	for _, step := range repair.Steps(&r.Plan) {
		fmt.Fprintln(w, "repair: "+would+text.SafeLine(step))
	}
	for _, line := range repair.Advice(r) {
		fmt.Fprintln(w, "left: "+text.SafeLine(line))
	}
	switch {
	case r.Plan.Empty() && salvage.IsNeeded(r):
		fmt.Fprintln(w, "repair: this damage needs 'scoutfs check --salvage'")
		return r, nil
	case r.Plan.Empty():
		fmt.Fprintln(w, "repair: nothing to do")
		return r, nil
	case !a.yes:
		if err := hintDead(mkfs.CheckUnused(v.meta, nil)); err != nil {
			fmt.Fprintf(w, "repair: nothing was changed, and could not be now: %v\n", err)
		} else {
			fmt.Fprintln(w, "repair: nothing was changed; add --yes to do this")
		}
		return r, nil
	}
	if err := repair.Apply(ctx, v.meta, &r.Plan, a.unused()); err != nil {
		return nil, hintDead(err)
	}
	fmt.Fprintln(w, "repair: done, checking again")
	next, err := v.check(ctx)
	if err != nil {
		return nil, err
	}
	if len(r.Plan.Rebuild) == 0 {
		return next, a.findings(next)
	}
	if !a.json { // the emptied structures are missing, which is expected
		next.Findings = slices.DeleteFunc(next.Findings, func(f check.Finding) bool { return f.Repairable })
	}
	if err := a.findings(next); err != nil {
		return nil, err
	}
	return v.repairFound(ctx, a, next)
}

// hintDead adds advice to an error about dead mounts that keep a volume from being repaired while
// damage keeps a server from reclaiming them.
func hintDead(err error) error {
	if used := new(mkfs.InUseError); errors.As(err, &used) {
		return fmt.Errorf("%w; if it died and damage keeps the volume from being mounted, add --dead with --yes", err)
	}
	return err
}

func addSalvageFlags(c *cobra.Command, a *checkArgs) {
	c.Flags().BoolVar(&a.salvage, "salvage", false,
		"print how damaged metadata blocks can be replaced, and what is lost")
	c.Flags().StringArrayVar(&a.salvaging.Addresses, "archive", nil,
		"with --salvage: read the destination at `ADDRESS` instead of those of the policy; may be repeated")
	c.Flags().BoolVar(&a.salvaging.NoArchive, "without-archive", false,
		"with --salvage: give up the files that only the archive could bring back")
	c.Flags().StringVar(&a.archiveKey, "key", "", "with --salvage: decrypt the archive with the saved key in `FILE`")
}

// salvage prints what a salvage would do, and does it with --yes. It returns the report on the
// volume afterwards, or nil if the volume still needs the salvage.
func (v *checkedVolume) salvage(ctx context.Context, a *checkArgs) (*check.Report, error) {
	c := salvage.Command{Options: a.salvaging, Out: a.w, JSON: a.json, Yes: a.yes, Unused: a.unused(), Check: v.check}
	c.Archive = func(
		ctx context.Context, addresses []string, fsid uint64, exist []format.Ino, mayExist func(format.Ino) bool,
	) ([]*container.Entry, error) {
		useArchiveEnv(a.log)
		o := archive.Options{Log: slog.New(newConsole(a.log)), KeyFile: a.archiveKey}
		return archive.LastKnown(ctx, addresses, fsid, exist, mayExist, o)
	}
	if v.bar != nil {
		c.Progress, c.Quiet = func(blocks uint64) { v.bar.show(blocks, 0) }, v.bar.end
	}
	meta, findings := v.replayed()
	if a.yes && meta != v.meta {
		return nil, cmp.Or(hintDead(a.unused().Check(v.meta)), errStaleRecords)
	}
	for _, f := range findings {
		v.noteOnce(f.String())
	}
	r, err := c.Run(ctx, meta, v.data)
	if r == nil || err != nil {
		return nil, err
	}
	if err := a.findings(r); err != nil || r.Clean() {
		return r, err
	}
	return v.repairFound(ctx, a, r)
}
