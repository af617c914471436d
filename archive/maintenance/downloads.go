// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"math"
	"time"

	"scoutfs/archive/state"
)

const year = 365 * 24 * time.Hour

// Downloads is about how many bytes the scheduled tasks read from a destination in a year.
type Downloads struct{ Verify, Drill, Dump int64 }

// YearlyDownloads estimates from what the last dump has found, and from the mean size of a file.
func YearlyDownloads(dir *state.Dir, name string, meanSize int64) (Downloads, error) {
	var copies int64
	if err := dir.Note(verifyLoadNote+name, &copies); err != nil {
		return Downloads{}, err
	}
	last, err := readReceipt(dir, name)
	if err != nil || last == nil {
		return Downloads{}, err
	}
	p := dir.Policy()
	sample := min(defaultSample*float64(meanSize), float64(copies), float64(p.DrillBytes(name)))
	return Downloads{
		Verify: yearly(float64(copies), verifyPeriod(p, name)),
		Drill:  yearly(sample+float64(last.Bytes), interval(p, "drill")), // it finds its files in the dump
		Dump:   yearly(float64(last.Bytes), interval(p, "dump")),
	}, nil
}

func yearly(bytes float64, every time.Duration) int64 {
	const most = math.MaxInt64 / 4 // so that a sum does not overflow
	if every == 0 {
		return 0
	}
	return int64(min(bytes*float64(year)/float64(every), most))
}
