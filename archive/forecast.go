// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"path/filepath"

	"scoutfs/archive/maintenance"
	"scoutfs/archive/policy"
)

// Forecast is what a policy would copy, release and expire.
type Forecast = maintenance.Forecast

// Sum is a figure of a [Forecast].
type Sum = maintenance.Sum

// Foresee sums up what the policy of [Archive.UsePolicy] would do in place of old with the files at
// and below the paths. It changes nothing, and asks no destination. The report counts the files
// that it cannot read.
func (a *Archive) Foresee(ctx context.Context, old *policy.Policy, paths []string) (*Forecast, Report, error) {
	tops := make(map[string]string)
	for _, path := range paths {
		top, err := a.Env.Volume.Relative(path)
		if err != nil {
			return nil, Report{}, err
		}
		tops[top] = path
	}
	var trees []string // none lies in another one, and the whole volume needs none
	for top, path := range tops {
		isInner := top == "."
		for dir := top; !isInner && dir != "."; isInner = tops[dir] != "" {
			dir = filepath.Dir(dir)
		}
		if !isInner {
			trees = append(trees, path)
		}
	}
	return maintenance.Foresee(ctx, a.Env, a.Dir, a.Inodes, old, trees)
}
