// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/maker"
)

// A file whose newest copy is mixed gets that copy, because its last exact one may be months old.
// Only its owner can tell which is of more use, so the exact contents come back beside it.

// exactSuffix and the mtime of the exact contents follow the name of their file.
const (
	exactSuffix = ".exact-"
	exactTime   = "20060102T150405Z"
)

const mixedProblem = "a file was overwritten while it was copied, so it may mix two states: check it before you use it"

// offerExact makes the last exact contents beside a file that is going to get mixed ones. They come
// first, since a repeated undelete passes over a file that is back. e must have all its copies.
//
// The caller calls the result when the file is back. That counts a mixed file as a failure.
func (b *builder) offerExact(e *container.Entry, at maker.Spot) (report func()) {
	if !b.timeline.IsMixed(e) {
		return func() {}
	}
	where, err := b.makeExact(e, at)
	return func() {
		if err != nil {
			b.Fail(mixedProblem, at.Path(), fmt.Errorf("cannot bring back its last exact contents: %w", err))
			return
		}
		path, otherwise := b.Shown(at.Path()), "none in these destinations"
		if b.user != nil { // a user gets no older copy with a file, since that may have had another owner
			otherwise = "see 'scoutfs archive versions'"
		}
		b.Voice.Log.Error(mixedProblem, "path", path, "last_exact", cmp.Or(where, otherwise))
		b.Voice.Add(b.Report, env.Report{Failed: 1, Error: fmt.Sprintf("%.1000s: it may mix two states", path)})
		b.mixed++
	}
}

// makeExact returns the path of the exact contents, which an earlier run may have made. It is empty
// if the stores have none.
func (b *builder) makeExact(e *container.Entry, beside maker.Spot) (string, error) {
	exact, err := b.timeline.LastExact(b.Ctx, e)
	if exact == nil {
		return "", err
	}
	// Its owner must be able to remove this file, and it must grant no rights.
	exact.Retention = false
	exact.Xattrs = slices.Clone(exact.Xattrs)
	maker.DropPrivileges(exact)
	dropAnchors(exact)

	at := maker.Spot{Dir: beside.Dir, Name: exactName(beside.Name, exact.Mtime)}
	switch o, err := b.look(at); {
	case err != nil:
		return "", err
	case o == nil:
		if _, err := b.put(exact, at, nil); err != nil {
			return "", err
		}
		b.count(exact)
		b.made = append(b.made, at.Path())
	case !b.isMadeFrom(o, exact):
		return "", fmt.Errorf("%s: %w", b.Shown(at.Path()), maker.ErrTaken)
	}
	return b.Shown(at.Path()), nil
}

// exactName shortens a name that would be too long with the suffix.
func exactName(name string, mtime container.Time) string {
	suffix := exactSuffix + time.Unix(mtime[0], 0).UTC().Format(exactTime)
	if room := unix.NAME_MAX - len(suffix); len(name) > room {
		name = strings.ToValidUTF8(name[:room], "")
	}
	return name + suffix
}
