// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
)

// IndexesPrefix and the ID of an object are the key of its warm index. That is a copy of the last
// bytes of the object, which stays readable while the object is cold.
const IndexesPrefix = objects.Readable + "indexes/"

// Traits says how the store should be used. They are zero until it was opened.
func (s Store) Traits() objects.Traits {
	if s.raw == nil {
		return objects.Traits{}
	}
	return s.raw.Traits()
}

// explainCold names the cause if an object is cold that was stored in a readable class.
func explainCold(key string, err error) error {
	if !errors.Is(err, objects.ErrCold) || strings.HasPrefix(key, ObjectsPrefix) ||
		strings.HasPrefix(key, container.SegmentPrefix) {
		return err
	}
	return fmt.Errorf("%w; a lifecycle rule has moved it there: limit the rule to the prefix %s of this destination, "+
		"add one for %s, and copy %s and %s back to a readable class",
		err, ObjectsPrefix, container.SegmentPrefix, objects.Marker, objects.Readable)
}

// Warm asks a store to fetch an object with all its segments. The next read tells if it is gone.
func (set *Set) Warm(ctx context.Context, at Place) error {
	if source.Is(at.Destination) {
		return set.warmOrigin(ctx, at)
	}
	s, err := set.Store(ctx, at.Destination)
	if err == nil {
		err = env.Ignore(s.warm(ctx, ObjectKey(at.Object)), unix.ENOENT)
	}
	if segments := container.SetOf(at.Object); err == nil && segments != "" {
		err = s.warmAll(ctx, segments)
	}
	if err != nil && ctx.Err() == nil {
		set.Get(at.Destination).Reads.Note(err)
	}
	return err
}

// PutIndex stores the warm index of an object. tail is the last bytes of the object, from any place
// before its index on. The caller must have an intent for the object.
func (s Store) PutIndex(ctx context.Context, id string, size int64, tail []byte) error {
	start, first := size-int64(len(tail)), size
	err := container.ReadIndex(size, func(off, n int64) ([]byte, error) {
		if off < start || off+n > size {
			return nil, container.ErrDamaged
		}
		first = min(first, off)
		return tail[off-start:][:n], nil
	}, func(uint64, *container.Entry) error { return fs.SkipAll })
	if env.Ignore(err, fs.SkipAll) != nil {
		return err
	}
	w, end := s.Create(ctx, IndexesPrefix+id, size-first)
	_, err = w.Write(tail[first-start:])
	return end(err)
}

// ReadIndex calls fn for the entries of an object. If the object is cold, it uses the warm index.
func (s Store) ReadIndex(ctx context.Context, o objects.Info, fn func(fsid uint64, e *container.Entry) error) error {
	fn = s.redating(o, fn)
	// Not all servers tell in a listing that an object is cold, and a read would order a fetch.
	if o.Cold || s.Traits().WarmIndexes {
		hasBegun := false
		err := s.readWarmIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
			hasBegun = true
			return fn(fsid, e)
		})
		if hasBegun || !env.Is(err, unix.ENOENT, unix.EIO, container.ErrDamaged, objects.ErrCold) {
			return err
		}
	}
	return s.ReadInnerIndex(ctx, o, fn)
}

// ReadInnerIndex is [Store.ReadIndex] for the index in the object itself.
func (s Store) ReadInnerIndex(
	ctx context.Context, o objects.Info, fn func(fsid uint64, e *container.Entry) error,
) error {
	o, err := s.Measure(ctx, o)
	if err != nil {
		return err
	}
	if o.Size == UnknownSize {
		return cmp.Or(s.warm(ctx, o.Key), fmt.Errorf("%v: %s: %w", s, o.Key, objects.ErrCold))
	}
	return container.ReadIndex(o.Size, func(off, n int64) ([]byte, error) { return s.get(ctx, o.Key, off, n, n) }, fn)
}

func (s Store) readWarmIndex(ctx context.Context, o objects.Info, fn func(uint64, *container.Entry) error) error {
	index, err := s.Stat(ctx, IndexesPrefix+ObjectID(o.Key))
	if err != nil {
		return err
	}
	if s.compresses(o.Key) {
		if o.Size, err = s.sizeByIndex(ctx, index); err != nil {
			return err
		}
	}
	start := o.Size - index.Size
	return container.ReadIndex(o.Size, func(off, n int64) ([]byte, error) {
		if off < start {
			return nil, container.ErrDamaged
		}
		return s.get(ctx, index.Key, off-start, n, n)
	}, fn)
}
