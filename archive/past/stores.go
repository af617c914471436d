// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
)

// reading is the part of a store that this package holds on to. It has no method that writes.
type reading interface {
	Open(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error)
	Stat(ctx context.Context, key string, opts objects.Options) (objects.Info, error)
	List(ctx context.Context, prefix string, opts objects.Options) iter.Seq2[objects.Info, error]
	Warm(ctx context.Context, key string, opts objects.Options) error
	Traits() objects.Traits
	String() string
}

// readOnly makes an [objects.Store] of that part.
type readOnly struct {
	reading
	objects.Basic
}

func (readOnly) Put(context.Context, string, io.Reader, int64, objects.Options) error {
	return unix.EROFS
}
func (readOnly) Delete(context.Context, string, objects.Options) error { return unix.EROFS }

// errGone replaces ENOENT for a key that was listed. A tree passes over what a destination lacks,
// as a restore does, but it must not mix a listing with what a later repack has left.
var errGone = errors.New("it was deleted since it was listed: try again after the repack")

// listedOnce is the store for the names. It caches its listings for all trees of a session.
type listedOnce struct {
	readOnly
	space    *spill.Space
	patience time.Duration // how long a call waits for a busy server
	lists    sync.Map      // a *spill.Map for each prefix
	stats    sync.Map      // the description of the marker, by its key
	records  sync.Map      // the bytes of the marker and of the owners, by their keys
}

// Warm orders nothing, since a search for names must cost no money.
func (*listedOnce) Warm(context.Context, string, objects.Options) error { return nil }

func (s *listedOnce) listAnew(ctx context.Context, prefix string) (*spill.Map, error) {
	list := s.space.NewMap()
	for o, err := range s.reading.List(ctx, prefix, objects.Options{Patience: s.patience}) {
		if err != nil {
			return list, err
		}
		list.Put(o.Key, destination.EncodeInfo(o))
		objects.ReportProgress(ctx)
	}
	return list, nil
}

func (s *listedOnce) listing(ctx context.Context, prefix string) (*spill.Map, error) {
	if list, ok := s.lists.Load(prefix); ok {
		return list.(*spill.Map), nil
	}
	list, err := s.listAnew(ctx, prefix)
	if err == nil {
		s.lists.Store(prefix, list)
	}
	return list, err
}

// hasOtherDumps reports whether the store lists other dumps now. It is false if the store does not
// answer soon, since a new session would then know less.
func (s *listedOnce) hasOtherDumps(ctx context.Context) bool {
	old, ok := s.lists.Load(destination.DumpsPrefix)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, destination.ProbeTime)
	defer cancel()
	now, err := s.listAnew(ctx, destination.DumpsPrefix)
	defer now.Clear()
	return err == nil && sumOfKeys(now) != sumOfKeys(old.(*spill.Map))
}

func sumOfKeys(list *spill.Map) (sum uint64) {
	for key := range list.Scan("") {
		sum += xxhash.Sum64String(key)
	}
	return sum
}

func (s *listedOnce) List(ctx context.Context, prefix string, _ objects.Options) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		list, err := s.listing(ctx, prefix)
		if err == nil {
			for key, value := range list.Scan("") {
				if !yield(destination.DecodeInfo(strings.Clone(key), value), nil) {
					return
				}
			}
		}
		err = cmp.Or(err, s.space.Err())
		if err != nil {
			yield(objects.Info{}, err)
		}
	}
}

// explain returns errGone if a key that was listed is missing, and otherwise err.
func (s *listedOnce) explain(key string, err error) error {
	if !errors.Is(err, unix.ENOENT) {
		return err
	}
	for _, list := range s.lists.Range {
		if list.(*spill.Map).Has(key) {
			return fmt.Errorf("%v: %s: %w", s, key, errGone)
		}
	}
	return err
}

// Stat saves the requests with which [destination.Store.AsOf] precedes each read of a dump.
func (s *listedOnce) Stat(ctx context.Context, key string, _ objects.Options) (objects.Info, error) {
	if list, ok := s.lists.Load(path.Dir(key) + "/"); ok {
		if value, ok := list.(*spill.Map).Get(key); ok {
			return destination.DecodeInfo(key, value), nil
		}
	}
	if o, ok := s.stats.Load(key); ok {
		return o.(objects.Info), nil
	}
	o, err := s.reading.Stat(ctx, key, objects.Options{Patience: s.patience})
	if err == nil && key == objects.Marker {
		s.stats.Store(key, o)
	}
	return o, s.explain(key, err)
}

// Open reads the marker and each owner only once, although each tree needs them.
func (s *listedOnce) Open(ctx context.Context, key string, off, n int64, _ objects.Options) (io.ReadCloser, error) {
	isRecord := key == objects.Marker || strings.HasPrefix(key, destination.OwnersPrefix)
	isWhole := off == 0 && n >= destination.MaxRecord
	if !isRecord || !isWhole {
		return s.open(ctx, key, off, n)
	}
	b, ok := s.records.Load(key)
	if !ok {
		body, err := s.open(ctx, key, off, n)
		if err != nil {
			return nil, err
		}
		defer body.Close()
		if b, err = io.ReadAll(body); err != nil {
			return nil, err
		}
		s.records.Store(key, b)
	}
	return io.NopCloser(bytes.NewReader(b.([]byte))), nil
}

func (s *listedOnce) open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	body, err := s.reading.Open(ctx, key, off, n, objects.Options{Patience: s.patience})
	return body, s.explain(key, err)
}
