// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bufio"
	"context"
	"encoding/json"

	"fmt"
	"io"
	"slices"

	"scoutfs/block"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
)

// Command is `scoutfs check --salvage`.
type Command struct {
	Options
	Out    io.Writer
	JSON   bool
	Yes    bool       // the command may write
	Unused mkfs.Proof // the proof that no mount uses the volume
	// Check checks the volume. It is not called while blocks are damaged, because a check then
	// needs memory for each inode.
	Check func(context.Context) (*check.Report, error)
	// Quiet is called before the command prints, so that a progress bar can go. It may be nil.
	Quiet func()
}

// Run prints what a salvage would do, and does it if c.Yes is set. It returns the report of a check
// afterwards. That is nil if the volume needs a salvage which was not made.
func (c *Command) Run(ctx context.Context, meta, data block.Device) (*check.Report, error) {
	if c.Yes {
		if err := checkUnused(c.Unused, meta); err != nil {
			return nil, err
		}
	}
	p, err := Prepare(ctx, meta, data, c.Options)
	if c.Quiet != nil {
		c.Quiet()
	}
	if err != nil {
		return nil, err
	}
	if p.IsEmpty() {
		r, err := c.Check(ctx)
		if err != nil {
			return nil, err
		}
		if !hasBadRecords(r) {
			return r, c.print(p, "no block is damaged, and all items fit together")
		}
		p.Notes = append(p.Notes, "the records of free space, of log trees or of merges contradict each other: "+
			"the salvage makes them anew")
	}
	if !c.Yes {
		last := "nothing was changed; add --yes to do this"
		if err := checkUnused(mkfs.ByVolume, meta); err != nil {
			last = fmt.Sprint("nothing was changed, and could not be now: ", err)
		}
		return nil, c.print(p, last)
	}
	// The report comes first, and must have been written: it is the only list of the lost files.
	if err := c.print(p, "writing"); err != nil {
		return nil, err
	}
	if err := p.Apply(c.Unused); err != nil {
		return nil, err
	}
	if c.Quiet != nil {
		c.Quiet()
	}
	if !c.JSON {
		fmt.Fprintln(c.Out, "salvage: done, checking again")
	}
	return c.Check(ctx)
}

// checkUnused adds what to do about mounts that have died.
func checkUnused(unused mkfs.Proof, meta block.Device) error {
	if err := unused.Check(meta); err != nil {
		return fmt.Errorf("%w; if all mounts have died and their hosts are off or have rebooted, add --dead with --yes",
			err)
	}
	return nil
}

// IsNeeded reports whether a check has found errors that a repair leaves and a salvage deals with.
func IsNeeded(r *check.Report) bool {
	return hasBadRecords(r) || hasError(r, 25, 36) || hasError(r, 38, 38)
}

// hasBadRecords reports whether some of those are in structures that a salvage writes anew.
func hasBadRecords(r *check.Report) bool {
	return hasError(r, 6, 24) || hasError(r, 40, 40)
}

// hasError takes the numbers of doc/reference/format.md#check-rules.
func hasError(r *check.Report, firstRule, lastRule int) bool {
	return slices.ContainsFunc(r.Findings, func(f check.Finding) bool {
		return f.Rule >= firstRule && f.Rule <= lastRule && f.Severity == check.Error && !f.Repairable
	})
}

func (c *Command) print(p *Plan, last string) error {
	if c.JSON {
		return json.NewEncoder(c.Out).Encode(struct {
			Salvage *Report `json:"salvage"`
		}{&p.Report})
	}
	w, would := bufio.NewWriter(c.Out), "would "
	if c.Yes {
		would = ""
	}
	if !p.IsEmpty() || len(p.Notes) > 0 {
		p.Print(w, would)
	}
	fmt.Fprintln(w, "salvage: "+last)
	return w.Flush()
}
