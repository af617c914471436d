// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
)

// A dump is two objects: ID.jsonl.zst with an entry for each inode, then ID.json, the summary. It counts once both are there.
const (
	EntriesSuffix = ".jsonl.zst"
	SummarySuffix = ".json"
)

// Dumps returns the IDs of a store's dumps, the oldest first.
func Dumps(ctx context.Context, s destination.Store) (ids []string, _ error) {
	list, err := s.List(ctx, destination.DumpsPrefix)
	for _, o := range list {
		if id, ok := strings.CutSuffix(o.Key[len(destination.DumpsPrefix):], SummarySuffix); ok {
			ids = append(ids, id)
		}
	}
	return ids, err
}

// ReadDump calls fn for each entry. The checksum is at the end, so the entries are right only if the result is nil.
func ReadDump(ctx context.Context, s destination.Store, sum *Summary, fn func(*container.Entry) error) error {
	r, done, err := s.Open(ctx, destination.DumpsPrefix+sum.ID+EntriesSuffix, 0, -1)
	if err != nil {
		return err
	}
	defer done()
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer z.Close()
	for lines, n := json.NewDecoder(z), int64(0); ; n++ {
		e := new(container.Entry)
		if err := lines.Decode(e); err == io.EOF && n == sum.Entries {
			return nil
		} else if err != nil {
			return fmt.Errorf("%v: dump %s, entry %d: %w", s, sum.ID, n+1, err)
		}
		if err := env.First(fn(e), ctx.Err()); err != nil {
			return err
		}
	}
}
