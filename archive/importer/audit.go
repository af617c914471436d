// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"path"

	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/inode"
)

// Audit calls fn for each record of a loaded ledger that stands for a difference. These include the
// files that have arrived, and that were deleted since. dir is the path of the top.
func (m *Importer) Audit(ctx context.Context, l *ledger.Ledger, dir string, fn func(ledger.Record)) error {
	var batch []ledger.Record
	flush := func() error {
		errs := make([]error, len(batch))
		env.Together(m.env.Volume, batch, func(v env.Volume, i int, r ledger.Record) {
			errs[i] = checkExists(v, r.Ino)
		})
		for i, r := range batch {
			if err := cmp.Or(env.IgnoreGone(errs[i]), ctx.Err()); err != nil {
				return err
			}
			if errs[i] != nil && !m.isBack(l.Source, dir, &r) {
				fn(ledger.Record{Name: r.Name, Kind: ledger.Deleted})
			}
		}
		batch = batch[:0]
		return l.Err()
	}
	for _, r := range l.Scan("") {
		if r.Kind != ledger.Arrived {
			fn(r)
		} else if !r.IsDir && l.Form != ledger.Coverage {
			batch = append(batch, r)
		}
		if len(batch) == env.MaxTogether {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// isBack reports whether an undelete has made the file of a record again.
func (m *Importer) isBack(sourceName, dir string, r *ledger.Record) bool {
	st, err := inode.Resolve(m.env.Volume, path.Join(dir, r.Name))
	if err != nil {
		return false
	}
	h, err := m.examine(st.Ino)
	return err == nil && h.hasPlace(placeOf(sourceName, r.Name)) && h.print == r.Print
}
