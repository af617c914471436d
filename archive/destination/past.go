// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"fmt"
	"io"
	"iter"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/sealed"
	"scoutfs/base/text"
)

// This file gives a restore a store without what was added later. The filter lies below owners,
// keys and dumps, so nothing that is stored can have a say in it.

// AsOf returns a store for reading that lacks the owners, dumps and guides which its server has
// stored after a time. With [objects.FixedDates] it lacks all later keys. Otherwise any writer
// could replace the older objects too, so later ones may still supply copies of older data.
//
// Any goroutine may tell excluded of a listed dump or object that the server dates after the time,
// although its name does not.
func (s Store) AsOf(
	ctx context.Context, e *env.Env, at time.Time, choice env.Dates, excluded func(objects.Info),
) (Store, error) {
	if at.IsZero() || !s.goesByServer(choice) {
		return s, nil
	}
	switch began, err := s.began(ctx); {
	case err != nil:
		return s, err
	case began.After(at) && choice == env.ServerDates:
		return s, fmt.Errorf("%v was filled only from %s on: choose a later time, or use --dates=archive: %w",
			s, began.Local().Format(time.RFC3339), text.Explained(unix.ERANGE))
	case began.After(at):
		e.Log.Warn("a bucket was filled after that time, so the restore has to trust the dates inside its dumps: "+
			"after an intrusion, name only an older bucket", "address", s, "filled", began)
		return s, nil
	}
	s.until = at
	isFixed := s.HasFixedDates()
	return s.hiding(filter{
		concerns: func(key string) bool {
			isRecord := strings.HasPrefix(key, objects.Readable) && !strings.HasPrefix(key, IndexesPrefix)
			return isRecord || isFixed && key != objects.Marker
		},
		hides: func(o objects.Info) bool { return o.Modified.After(at) },
		sees: func(o objects.Info) {
			hasEntries := strings.HasPrefix(o.Key, DumpsPrefix) || strings.HasPrefix(o.Key, ObjectsPrefix)
			if hasEntries && o.Modified.After(at) && !isNamedAfter(o.Key, at) {
				excluded(o)
			}
		},
	}), nil
}

// HasFixedDates reports whether no writer can change the date of a key.
func (s Store) HasFixedDates() bool { return s.Traits().Dates == objects.FixedDates }

func (s Store) goesByServer(choice env.Dates) bool {
	return choice != env.ArchiveDates && s.Traits().Dates != objects.LooseDates
}

// ShownFrom returns the earliest time from t on for which [Store.AsOf] has those of some keys that
// exist.
func (s Store) ShownFrom(ctx context.Context, t time.Time, choice env.Dates, keys ...string) (time.Time, error) {
	if !s.goesByServer(choice) {
		return t, nil
	}
	began, err := s.began(ctx)
	isMirrored := began.After(t) && choice == env.UsualDates
	if err != nil || isMirrored {
		return t, err
	}
	for _, key := range keys {
		// A listing may have a more exact date than the answer for one key.
		err := s.Each(ctx, path.Dir(key)+"/", func(o objects.Info) {
			if o.Key == key && o.Modified.After(t) {
				t = o.Modified
			}
		})
		if err != nil {
			return t, err
		}
	}
	return t, nil
}

// isNamedAfter reports whether the name of a dump, a guide or an object has a time after t.
func isNamedAfter(key string, t time.Time) bool { return env.TimeOf(path.Base(key)).After(t) }

// began returns when a store became a destination, or a mirror of one. The marker may have been
// replaced since.
func (s Store) began(ctx context.Context) (time.Time, error) {
	first, err := s.Stat(ctx, objects.Marker)
	if err != nil {
		return time.Time{}, err
	}
	err = s.Each(ctx, OwnersPrefix, func(o objects.Info) {
		if o.Modified.Before(first.Modified) {
			first = o
		}
	})
	return first.Modified, err
}

// redating keeps the entries of an object that was stored later from claiming an earlier time.
func (s Store) redating(o objects.Info, fn func(uint64, *container.Entry) error) func(uint64, *container.Entry) error {
	if s.until.IsZero() || !o.Modified.After(s.until) {
		return fn
	}
	return func(fsid uint64, e *container.Entry) error {
		e.Seen = max(e.Seen, o.Modified.UnixNano())
		return fn(fsid, e)
	}
}

// WithKnownKeys returns a store for reading that lacks all which needs a newer key than this
// process has. Any goroutine may tell missed of such a dump or object, unless that is named after
// the time at, which may be zero.
func (s Store) WithKnownKeys(
	ctx context.Context, e *env.Env, at time.Time, missed func(key string, err error),
) (Store, error) {
	if !s.Form().Encrypt {
		return s, nil
	}
	_, nr, missing := s.Owner(ctx)
	hasNewer := env.Is(missing, sealed.ErrKey)
	err := env.Ignore(missing, unix.EIO)
	if hasNewer {
		e.Log.Warn("a destination has a newer key, and what was written with that is left out", "err", missing)
		nr, err = s.lastOpenOwner(ctx)
	}
	if err != nil {
		return s, err
	}
	last := s.seal.Name(ownerKey(nr))
	isOwner := func(key string) bool { return strings.HasPrefix(key, OwnersPrefix) }
	s = s.hiding(filter{concerns: isOwner, hides: func(o objects.Info) bool { return o.Key > last }})
	s.seal.Unopened = func(ctx context.Context, key, id string, err error, opts objects.Options) error {
		switch {
		case !at.IsZero() && isNamedAfter(key, at):
		case hasNewer && !isOwner(key):
			missed(key, err)
		default:
			return s.judgeMissingKey(ctx, key, id, err, opts)
		}
		return fmt.Errorf("%v: %w", err, unix.ENOENT)
	}
	return s, nil
}

func (s Store) hiding(f filter) Store {
	if s.seal == nil {
		f.Store = s.raw
		s.raw = f
		return s
	}
	f.Store = s.seal.Raw()
	s.seal = sealed.New(f, s.seal.Options)
	s.raw = s.seal
	s.seal.Unopened = s.judgeMissingKey
	return s
}

// filter is a store without the objects that both concerns and hides accept.
type filter struct {
	objects.Store
	concerns func(key string) bool
	hides    func(objects.Info) bool
	sees     func(objects.Info) // is told of all that the store below lists; may be nil
}

func (f filter) Stat(ctx context.Context, key string, opts objects.Options) (objects.Info, error) {
	o, err := f.Store.Stat(ctx, key, opts)
	if err == nil && f.concerns(key) && f.hides(o) {
		return objects.Info{}, fmt.Errorf("%v: %s was stored later: %w", f, key, unix.ENOENT)
	}
	return o, err
}

func (f filter) Open(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	if f.concerns(key) {
		if _, err := f.Stat(ctx, key, opts); err != nil {
			return nil, err
		}
	}
	return f.Store.Open(ctx, key, off, n, opts)
}

func (f filter) List(ctx context.Context, prefix string, opts objects.Options) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		for o, err := range f.Store.List(ctx, prefix, opts) {
			if err == nil && f.sees != nil {
				f.sees(o)
			}
			isHidden := err == nil && f.concerns(o.Key) && f.hides(o)
			if !isHidden && !yield(o, err) {
				return
			}
		}
	}
}
