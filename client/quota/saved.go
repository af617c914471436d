// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"context"
	"errors"
	"maps"
	"slices"
	"syscall"

	"scoutfs/format"
)

// Saved is the limits of a project, as an archive keeps them. A limit of 0 stands for none.
type Saved struct {
	Project uint64 `json:"project"`
	Bytes   uint64 `json:"bytes,omitempty"`
	Inodes  uint64 `json:"inodes,omitempty"`
	Total   uint64 `json:"total,omitempty"`
}

// Save returns the limits of all projects, in the order of their numbers.
func Save(v Volume) (list []Saved, _ error) {
	projects, err := readLimits(v)
	if errors.Is(err, syscall.EOPNOTSUPP) { // format version 1 has no projects
		return nil, nil
	}
	for _, id := range slices.Sorted(maps.Keys(projects)) {
		l := projects[id]
		list = append(list, Saved{id, zeroForNone(l.Bytes), zeroForNone(l.Inodes), zeroForNone(l.Total)})
	}
	return list, err
}

func zeroForNone(limit uint64) uint64 {
	if limit == format.NoProjectLimit {
		return 0
	}
	return limit
}

// Restore gives the projects of a restored volume their limits, and counts their files. It tells
// failed of each project that may lack its limits.
func Restore(ctx context.Context, v Volume, list []Saved, failed func(project uint64, err error)) error {
	if err := v.Commit(); err != nil { // a search finds only what is committed
		return err
	}
	marked, err := tops(v)
	if err != nil {
		return err
	}
	for _, s := range list {
		for _, dir := range marked[s.Project] {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			t := Tree{Volume: v, Dir: dir}
			if err := t.update(s.Project, Change{&s.Bytes, &s.Inodes, &s.Total}, true); err != nil {
				failed(s.Project, err)
			}
		}
	}
	return nil
}
