// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package auditlog

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"scoutfs/archive/env"
	"scoutfs/format"
)

// A joined file has closed files as its parts, each after a line with its name. A join writes a
// draft, commits it, renames it, and only then removes the small files. After a kill, or beside
// another join, a part can thus exist twice, and a reader takes each name once. No step needs a
// lock, and removing a draft at any time only makes its join fail.

const (
	smallFile    = 64 << 10 // a file with fewer bytes is joined
	joinedSuffix = ".joined" + suffix
	draftPrefix  = "draft-"
	// draftTime is how long a draft keeps other processes from doing the same work.
	draftTime = 10 * time.Minute

	// Release 0.7 passes over the line before a part, since it counts no lost events.
	partPrefix = `{"kind":"lost","files":0,"part":"`
	partSuffix = "\"}\n"
)

func partHeader(name string) string { return partPrefix + name + partSuffix }

func isJoined(name string) bool { return strings.HasSuffix(name, joinedSuffix) }

// partsOf splits the contents of a file. Lines without a header are a part with the file's name.
func partsOf(name string, b []byte) (parts []file) {
	if !isJoined(name) {
		return []file{{name: name, lines: b}}
	}
	start, end := 0, 0
	for line := range bytes.Lines(b) {
		if rest, isHeader := bytes.CutPrefix(line, []byte(partPrefix)); isHeader {
			if end > 0 {
				parts = append(parts, file{name: name, lines: b[start:end]})
			}
			name = strings.TrimSuffix(string(rest), partSuffix)
			start = end + len(line)
		}
		end += len(line)
	}
	return append(parts, file{name: name, lines: b[start:]})
}

// join makes one file of the small files of each day.
func (l *Log) join(ctx context.Context) error {
	if isBusy, err := l.removeDrafts(draftTime); isBusy || err != nil {
		return err
	}
	dir, list, err := l.files(nil)
	list = slices.DeleteFunc(list, func(f file) bool {
		return !f.isClosed || f.size >= smallFile || l.isExpired(f.changed)
	})
	if len(list) < 2 || err != nil {
		return err
	}
	space, err := l.env.Volume.Space()
	if err != nil {
		return err
	}
	limit := l.fileLimit(space.Total)
	if space.Total-space.Used < spareSpace+2*limit {
		return nil
	}
	// A joined file expires with its newest event, so its events must be of about the same age.
	keep, _ := l.dir.Policy().LogLimits()
	span := min(fileTime, keep/8)
	slices.SortStableFunc(list, func(x, y file) int { return x.changed.Compare(y.changed) })
	for len(list) > 0 {
		n, size, period := 0, int64(0), list[0].changed.Truncate(span)
		for ; n < len(list) && size < limit && list[n].changed.Truncate(span).Equal(period); n++ {
			size += list[n].size + int64(len(partHeader(list[n].name)))
		}
		if n > 1 {
			// If a file or the draft is gone, another process has joined, pruned or purged.
			if err := l.joinFiles(ctx, dir, list[:n]); err != nil {
				return env.Wrap(env.IgnoreGone(err), "join the small files of %s", l.dir.Path(Dir))
			}
		}
		list = list[n:]
	}
	return nil
}

// joinFiles replaces files, of which the last one has changed last. It leaves damaged ones alone.
func (l *Log) joinFiles(ctx context.Context, dir format.Ino, list []file) error {
	v := l.env.Volume
	draft := draftPrefix + l.env.NewID()
	ino, err := l.create(draft) // before the first read, for the sake of ErasePaths
	if err != nil {
		return err
	}
	defer func() { _ = l.remove(dir, draft) }() // otherwise a later join removes it
	b, list, err := l.concatenate(ctx, dir, list)
	if len(list) < 2 || err != nil {
		return err
	}
	name := env.IDAt(env.TimeOf(slices.MinFunc(list, compareNames).name)) + "-" + env.RandomName() + joinedSuffix
	for _, step := range []func() error{
		func() error { return v.WriteAt(ino, b, 0) },
		func() error { return v.Chmod(ino, closedMode) },
		func() error { return l.setChanged(ino, list[len(list)-1].changed) },
		v.Commit,
		func() error { return v.Rename(dir, draft, dir, name) },
		v.Commit,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	for _, f := range list {
		if err := l.remove(dir, f.name); err != nil {
			return err
		}
	}
	return nil
}

// concatenate also returns the files whose lines it has taken.
func (l *Log) concatenate(ctx context.Context, dir format.Ino, list []file) (joined []byte, good []file, _ error) {
	isTaken := make(map[string]bool)
	for _, f := range list {
		b, err := l.contents(dir, f)
		if errors.Is(err, errDamaged) {
			continue
		}
		if err := env.First(err, ctx.Err()); err != nil {
			return nil, nil, err
		}
		good = append(good, f)
		for _, part := range partsOf(f.name, b) {
			if !isTaken[part.name] {
				isTaken[part.name] = true
				joined = append(append(joined, partHeader(part.name)...), part.lines...)
			}
		}
	}
	return joined, good, nil
}

// removeDrafts removes the drafts of at least an age, and reports whether a younger one is left.
func (l *Log) removeDrafts(age time.Duration) (isLeft bool, _ error) {
	dir, entries, err := l.dir.List(Dir)
	for _, e := range entries {
		switch id, isDraft := strings.CutPrefix(e.Name, draftPrefix); {
		case !isDraft:
		case l.env.Since(env.TimeOf(id)).Abs() < age:
			isLeft = true
		default:
			err = env.First(err, l.remove(dir, e.Name))
		}
	}
	return isLeft, err
}
