// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"context"
	"path"

	"github.com/cespare/xxhash/v2"

	"scoutfs/base/spill"
)

// OldPrints is a ledger of release 0.4. That has no names, but only two checksums of each name that
// has arrived, and its print.
type OldPrints struct{ prints *spill.Map }

// ReadOld returns what release 0.4 has recorded for the source and the top of a loaded ledger, or
// nil.
func ReadOld(ctx context.Context, l *Ledger) (*OldPrints, error) {
	const keyBytes, recordBytes = 16, 24
	old, err := Open(l.env, l.dir, ID{l.Source, l.Top, Old})
	if err != nil || old.ino == 0 {
		return nil, err
	}
	prints := l.space.NewMap()
	old.eachPart(ctx, func(b []byte) error {
		for ; len(b) >= recordBytes; b = b[recordBytes:] {
			prints.Put(string(b[:keyBytes]), string(b[keyBytes:recordBytes]))
		}
		return nil
	})
	return &OldPrints{prints}, old.err
}

// Get returns the print of a name, or 0. o may be nil.
func (o *OldPrints) Get(name string) uint64 {
	if o == nil {
		return 0
	}
	dir, _ := path.Split(name)
	if value, ok := o.prints.Get(spill.Key(xxhash.Sum64String(dir), xxhash.Sum64String(name))); ok {
		return spill.Number(value, 0)
	}
	return 0
}
