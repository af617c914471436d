// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"context"
	"io"
	"iter"
	"path"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/traits"
	"scoutfs/archive/objects"
	"scoutfs/internal/base/spill"
)

// reading is the part of a store that this package holds on to. It has no method that writes.
type reading interface {
	Open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)
	Stat(ctx context.Context, key string) (objects.Info, error)
	List(ctx context.Context, prefix string) iter.Seq2[objects.Info, error]
	Warm(ctx context.Context, key string) error
	String() string
}

// readOnly makes an [objects.Store] of that part.
type readOnly struct{ reading }

func (readOnly) Put(context.Context, string, io.Reader, int64) error { return unix.EROFS }
func (readOnly) Delete(context.Context, string) error                { return unix.EROFS }

// Traits is for [traits.Of].
func (s readOnly) Traits() traits.Traits { return traits.Of(s.reading) }

// Dates is for [traits.DatesOf].
func (s readOnly) Dates() traits.Dates { return traits.DatesOf(s.reading) }

// listedOnce is the store for the names. It caches its listings for all trees of a session.
type listedOnce struct {
	readOnly
	space *spill.Space
	lists sync.Map // a *spill.Map for each prefix
	stats sync.Map // the description of the marker, by its key
}

// Warm orders nothing, since a search for names must cost no money.
func (*listedOnce) Warm(context.Context, string) error { return nil }

func (s *listedOnce) listing(ctx context.Context, prefix string) (*spill.Map, error) {
	if list, ok := s.lists.Load(prefix); ok {
		return list.(*spill.Map), nil
	}
	list := s.space.NewMap()
	for o, err := range s.reading.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		list.Put(o.Key, destination.EncodeInfo(o))
		traits.ReportProgress(ctx)
	}
	s.lists.Store(prefix, list)
	return list, nil
}

func (s *listedOnce) List(ctx context.Context, prefix string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		list, err := s.listing(ctx, prefix)
		if err == nil {
			for key, value := range list.Scan("") {
				if !yield(destination.DecodeInfo(strings.Clone(key), value), nil) {
					return
				}
			}
		}
		if err = env.First(err, s.space.Err()); err != nil {
			yield(objects.Info{}, err)
		}
	}
}

// Stat saves the requests with which [destination.Store.AsOf] precedes each read of a dump.
func (s *listedOnce) Stat(ctx context.Context, key string) (objects.Info, error) {
	if list, ok := s.lists.Load(path.Dir(key) + "/"); ok {
		if value, ok := list.(*spill.Map).Get(key); ok {
			return destination.DecodeInfo(key, value), nil
		}
	}
	if o, ok := s.stats.Load(key); ok {
		return o.(objects.Info), nil
	}
	o, err := s.reading.Stat(ctx, key)
	if err == nil && key == objects.Marker {
		s.stats.Store(key, o)
	}
	return o, err
}
