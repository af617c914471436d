// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package auditlog

import (
	"context"
	"slices"
	"time"

	"scoutfs/archive/env"
)

// cutNote has the time of the newest event that the size limit has removed.
const cutNote = "logcut"

// Prune joins the small files, and removes the files that the policy's limits of age and size no
// longer allow.
func (l *Log) Prune(ctx context.Context) error {
	joinErr := l.join(ctx)
	return env.First(l.trim(), joinErr)
}

// trim removes files. A small file counts for no more than it takes once it is joined, so the log
// loses no event because a join is late or has failed.
func (l *Log) trim() error {
	dir, list, err := l.files(nil)
	if len(list) == 0 || err != nil {
		return err
	}
	space, err := l.env.Volume.Space()
	if err != nil {
		return err
	}
	room := l.limit(space.Total)
	slices.SortStableFunc(list, func(x, y file) int { return x.changed.Compare(y.changed) })
	isCut := false
	for _, f := range slices.Backward(list) {
		room -= f.size + int64(len(partHeader(f.name)))
		if !l.isExpired(f.changed) {
			if room >= 0 {
				continue
			}
			if !isCut {
				isCut = true
				err = l.noteCut(f.changed) // the limit holds even if this fails
			}
		}
		if err := l.remove(dir, f.name); err != nil {
			return err
		}
	}
	return err
}

func (l *Log) isExpired(t time.Time) bool {
	keep, _ := l.dir.Policy().LogLimits()
	return keep == 0 || l.env.Since(t) >= keep
}

func (l *Log) noteCut(t time.Time) error {
	if last, err := l.Cut(); err == nil && !t.After(last) {
		return nil
	}
	return l.dir.SetNote(cutNote, t)
}

// Cut returns the time up to which the size limit has removed events. It is zero if the log has all
// events that the limit of age allows.
func (l *Log) Cut() (t time.Time, _ error) {
	if err := l.dir.Note(cutNote, &t); err != nil || l.isExpired(t) {
		return time.Time{}, err
	}
	return t, nil
}
