// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
)

// This file decides which objects a listing sees, and what its silence about a name proves.

var (
	errPattern    = errors.New("--exclude leaves it out")
	errFileSystem = errors.New("--one-file-system leaves out its entries")
)

// snapshotDirs are the directories in which file servers show their snapshots.
var snapshotDirs = []string{
	".snapshot", ".snapshots", ".zfs", ".snap", ".ckpt", "~snapshot", "#snapshot", "@Recently-Snapshot",
}

// IsPattern reports whether [Match] can use a pattern.
func IsPattern(pattern string) bool {
	_, err := cleanPath(pattern)
	return err == nil && pattern != "" && doublestar.ValidatePattern(pattern)
}

// Match returns the first directory of a path, or the path itself, that fits one of the patterns,
// and otherwise "". A pattern without a slash before its end fits a name at any depth.
func Match[T ~string](patterns []T, name string) (found string) {
	if len(patterns) == 0 {
		return ""
	}
	for at := range upwards(name) {
		for _, p := range patterns {
			pattern, subject := strings.TrimRight(string(p), "/"), path.Base(at)
			if strings.Contains(pattern, "/") {
				pattern = strings.TrimLeft(path.Clean(pattern), "/")
				subject = at
			}
			if at != "." && doublestar.MatchUnvalidated(pattern, subject) {
				found = at
			}
		}
	}
	return found
}

// upwards returns a path, the directories above it, and ".".
func upwards(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for at := name; at != "" && at != "."; at = at[:max(strings.LastIndexByte(at, '/'), 0)] {
			if !yield(at) {
				return
			}
		}
		yield(".")
	}
}

// walk calls found for the objects in a scope, and omitted for the tops of what is outside of it.
func walk(ctx context.Context, from source.Source, s ledger.Scope, found func(*source.Object) error,
	omitted func(key string, why error)) (d ledger.Digest, _ error) {
	_, isTree := from.(source.Tree)
	var device uint64
	err := from.List(ctx, func(o *source.Object) error {
		var skip error
		if isTree && o.Type() == unix.S_IFDIR {
			skip = fs.SkipDir
			device = cmp.Or(device, o.Device)
		}
		if top := Match(s.Exclude, o.Key); top != "" {
			omitted(top, errPattern)
			return cmp.Or(ctx.Err(), skip)
		}
		if s.IgnoreCtime && isTree {
			o.Stamp = source.WithoutCtime(o.Stamp)
		}
		e := o.Entry
		if e.Type() == unix.S_IFDIR { // an excluded entry changes the mtime too
			e.Mtime = container.Time{}
		}
		d.Objects++
		d.Sum += Print(&e, o.Key+"\x00"+o.Stamp)
		if err := cmp.Or(found(o), ctx.Err()); err != nil || !s.OneFileSystem || skip == nil || o.Device == device {
			return err
		}
		omitted(o.Key, errFileSystem)
		return skip
	})
	return d, err
}

// HasChanged lists a source again, and compares it with the digest of an import. It returns when
// ctx is done, even if a file server hangs.
func HasChanged(ctx context.Context, from source.Source, s ledger.Scope, was ledger.Digest) (bool, error) {
	return source.Detached(ctx, func() (bool, error) {
		left := was.Objects
		now, err := walk(ctx, from, s, func(*source.Object) error {
			left--
			if left < 0 {
				return fs.SkipAll
			}
			return nil
		}, func(string, error) {})
		return left < 0 || err == nil && now != was, env.Ignore(err, fs.SkipAll)
	})
}

// eachObject calls fn for the objects that the options leave in.
func (l *Lister) eachObject(ctx context.Context, fn func(*source.Object)) (err error) {
	l.Digest, err = walk(ctx, l.Source, l.Scope(), func(o *source.Object) error {
		if o.Mount != 0 {
			l.mounts.Put(o.Key, spill.Key(o.Mount))
		}
		if o.Type() == unix.S_IFDIR && slices.Contains(snapshotDirs, path.Base(o.Key)) {
			l.Env.Rare.Warn("snapshots "+path.Base(o.Key), "a directory seems to have snapshots, each of which "+
				"would be archived in full: leave it out with --exclude", "name", o.Key)
		}
		fn(o)
		return l.Space.Err()
	}, l.exclude)
	if err == nil && l.Digest.Objects > 0 && !l.mounts.Has(".") {
		l.mounts.Put(".", spill.Key(1)) // a bucket or a program is one file system, unless it is empty
	}
	return err
}

func (l *Lister) exclude(key string, why error) {
	l.leaveOut(ledger.Excluded, &source.Object{Key: key}, why)
}

// MayLack reports whether the listing has left out or has failed to read the place of a record.
func (l *Lister) MayLack(r *ledger.Record) bool {
	for _, name := range []string{r.Name, r.Object} {
		for at := range upwards(name) {
			if l.doubts.Has(at) {
				return true
			}
		}
	}
	return Match(l.Exclude, r.Name) != "" || Match(l.Exclude, r.Object) != ""
}

// MountOf identifies the file system that is now at the place of a record. It is 0 if none is.
func (l *Lister) MountOf(r *ledger.Record) uint64 {
	for at := range upwards(cmp.Or(r.Object, r.Name)) {
		if value, ok := l.mounts.Get(at); ok {
			return spill.Number(value, 0)
		}
	}
	return 0
}
