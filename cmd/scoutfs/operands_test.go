// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"math"
	"strings"
	"testing"

	"scoutfs/format"
)

func TestWalkInodesForms(t *testing.T) {
	var got format.IocWalkInodesArgs
	dir := fake(t, func(_ format.IoctlNr, arg []byte) (int, error) {
		got, _ = format.Load[format.IocWalkInodesArgs](arg)
		return 0, nil
	})
	for line, code := range map[string]int{
		"meta_seq 7 -1 DIR":           0,
		"meta_seq 7 -1.-1.-1 -p DIR":  0,
		"-pDIR meta_seq --json 7 -1":  0,
		"--pa DIR meta_seq 7 -1":      0,
		"--path=DIR meta_seq 7 -- -1": 0,
		"-- meta_seq 7 -1 DIR":        0,
		"-p DIR meta_seq 7 -1 DIR":    64,
		"meta_seq 7 -1 DIR DIR":       64,
		"meta_seq 7 -1 -p":            64,
		"meta_seq 7 -1 -x DIR":        64,
		"meta_seq 7 -1x DIR":          1,
	} {
		got = format.IocWalkInodesArgs{}
		r := scoutfs(strings.Fields("walk-inodes " + strings.ReplaceAll(line, "DIR", dir))...)
		if r.code != code || code == 0 && (got.First.Major != 7 || got.Last.Major != math.MaxUint64) {
			t.Errorf("%s: %+v, from %+v to %+v", line, r, got.First, got.Last)
		}
	}
}
