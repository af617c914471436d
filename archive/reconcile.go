// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"slices"

	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/source"
)

// DifferenceCounts counts the differences between a source and the volume by their kinds, which
// doc/guide/import.md explains.
type DifferenceCounts struct {
	Incomplete int64 `json:"incomplete"` // counts imports, and so does Changed
	Changed    int64 `json:"changed"`
	Failed     int64 `json:"failed"`
	Conflict   int64 `json:"conflict"`
	Skipped    int64 `json:"skipped"`
	Hidden     int64 `json:"hidden"`
	Unlisted   int64 `json:"unlisted"`
	Vanished   int64 `json:"vanished"`
	Absent     int64 `json:"absent"`
	Damaged    int64 `json:"damaged"`

	// These are the acts of a person, and do not keep the source from being switched off.
	Deleted  int64 `json:"deleted"`
	Excluded int64 `json:"excluded"`
	Settled  int64 `json:"settled"`
}

// Difference is an entry, or a whole import, in which a source and the volume differ.
type Difference struct {
	Source string `json:"source"`
	Kind   string `json:"kind"` // the JSON name of a field of [DifferenceCounts]
	Path   string `json:"path"` // where the entry is or would be, as a path of the host
	Why    string `json:"why,omitempty"`
}

// ReconcileOptions choose differences, and say how to settle them.
type ReconcileOptions struct {
	Paths  []string // only those at and below these paths of the host
	Source string   // only those of this source; empty for all
	Kind   string   // only those of this kind; empty for all

	Keep bool // keep what the volume has, for the kinds conflict, vanished and absent
	// GiveUp does without what the source has, for the kinds failed, skipped, hidden and unlisted.
	// It covers the kinds incomplete and changed only if Kind names one.
	GiveUp bool
}

// Reconcile compares the sources with the volume, whatever their size, and tells found of the
// chosen differences. It first settles them if the options say so. That holds until the entry
// changes at the source.
func (a *Archive) Reconcile(
	ctx context.Context, o ReconcileOptions, found func(Difference),
) (list []SourceStatus, err error) {
	if o.Source != "" && a.Dir.Policy().Sources()[o.Source] == "" {
		return nil, invalidf("the policy has no source %q: 'scoutfs archive status' shows the names", o.Source)
	}
	c := &reconciliation{Archive: a, options: o, found: found}
	for _, hostPath := range o.Paths {
		top, err := a.literalPath(hostPath)
		if err != nil {
			return nil, err
		}
		c.tops = append(c.tops, top)
	}
	if !o.Keep && !o.GiveUp {
		return c.run(ctx)
	}
	err = a.As(ctx, importRole, func(own *Parts) error {
		if err := a.mayImport(own); err != nil {
			return err
		}
		list, err = c.run(ctx)
		if err == nil && c.hasGivenUpRun { // the objects that no list has named may count again
			c.options = ReconcileOptions{Source: o.Source}
			c.found = func(Difference) {}
			list, err = c.run(ctx)
		}
		return env.First(err, a.Env.Volume.Commit())
	})
	if err == nil && c.settled == 0 {
		err = invalidf("no difference there can be settled in this way: 'scoutfs archive reconcile' lists them")
	}
	return list, err
}

// reconciliation judges all sources.
type reconciliation struct {
	*Archive
	options ReconcileOptions
	found   func(Difference) // nil for a status
	tops    []string         // the paths of the options, from the root

	settled       int64 // how many differences were settled
	hasGivenUpRun bool  // one of these was a whole import
}

func (c *reconciliation) run(ctx context.Context) (list []SourceStatus, _ error) {
	var all []*balance
	sources := c.Destinations.Sources()
	for _, from := range sources {
		b := &balance{reconciliation: c, counts: make(map[ledger.Kind]int64)}
		b.status.Name = source.Name(from)
		b.status.Address = c.Dir.Policy().Sources()[b.status.Name]
		if err := b.judge(ctx); err != nil {
			return nil, env.Wrap(err, "count the files of source %s", b.status.Name)
		}
		all = append(all, b)
	}
	if len(all) > 1 && slices.ContainsFunc(all, (*balance).isFree) {
		env.Parallel(all, func(_ int, b *balance) { b.lineage = c.lineage(ctx, b.status.Address) })
	}
	for _, b := range all {
		for _, other := range all {
			if b.isFree() && !other.isFree() && (b.contains(other) || other.contains(b)) {
				b.status.SharesWith = other.status.Name
			}
		}
		list = append(list, b.verdict())
	}
	return list, nil
}
