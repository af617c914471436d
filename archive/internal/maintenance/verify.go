// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/objects"
)

// verifyBatch is how many copies are sorted by object at a time.
const verifyBatch = 20_000

// verify reads the copies that files record, so it also finds objects that are gone.
func (m *Tasks) verify(ctx context.Context, o Options, r *env.Report) error {
	limiter := rate.NewLimiter(cmp.Or(rate.Limit(cmp.Or(o.Rate, m.dir.Policy().Maintenance.VerifyRate.Bytes)), rate.Inf), 1<<20)
	pace := func(n int) error {
		m.env.Progress(int64(n))
		return limiter.WaitN(ctx, n)
	}
	var list []inode.Check
	seen, cold := make(map[destination.Place]bool), 0
	flush := func() {
		m.inodes.Verify(ctx, list, pace, func(c inode.Check, err error) {
			switch seen[destination.PlaceOf(c.Copy)] = true; {
			case err == nil:
				m.env.Count(r, c.File.Size)
			case errors.Is(err, objects.ErrCold):
				cold++
			default:
				m.env.Fail(r, "a copy in "+c.Copy.Destination+" cannot be verified", c.File.Path(), err)
			}
		})
		list = nil
	}
	add := func(f *inode.File) error {
		for _, c := range m.inodes.Sources(f) {
			if m.destinations.Get(c.Destination).Address != "" && (c.Damaged || m.env.Since(time.Unix(c.Verified, 0)).Abs() >= o.OlderThan) {
				list = append(list, inode.Check{File: f, Copy: c})
			}
		}
		if len(list) >= verifyBatch {
			flush()
		}
		return nil
	}
	err := m.eachFile(ctx, o.Paths, r, add)
	flush()
	if r.Objects = int64(len(seen)); err == nil && cold > 0 {
		err = fmt.Errorf("%d copies were requested, verify again later: %w", cold, objects.ErrCold)
	}
	return err
}
