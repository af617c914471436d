// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
)

// ErrSourceDown says that a whole source fails, and not just one of its files.
var ErrSourceDown = errors.New("the source cannot be used")

// ErrNoSource says that the administrator has retired a source, so no reader should wait for it.
var ErrNoSource = fmt.Errorf("%w: the policy has no source", ErrSourceDown)

// Sources returns the sources of the policy as the destinations of origins, sorted.
func (set *Set) Sources() (names []string) {
	for name := range set.dir.Policy().Sources() {
		names = append(names, source.Prefix+name)
	}
	slices.Sort(names)
	return names
}

// openSource returns a source by the destination of an origin. With isProbe it opens it anew.
func (set *Set) openSource(ctx context.Context, name string, isProbe bool) (source.Source, error) {
	address := set.dir.Policy().Sources()[source.Name(name)]
	if address == "" { // an import may just have added it
		if err := set.dir.LoadPolicy(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrSourceDown, err)
		}
		address = set.dir.Policy().Sources()[source.Name(name)]
	}
	if address == "" {
		return nil, fmt.Errorf("%w %s: add it again", ErrNoSource, source.Name(name))
	}
	if s, ok := set.sources.Load(address); ok && !isProbe {
		return set.tuned(s.(source.Source)), nil
	}
	hasty := set.Hasty()
	dog := hasty.newWatchdog(ctx)
	defer dog.stop()
	s, err := set.env.OpenSource(dog.ctx, address, hasty.options())
	if err != nil {
		set.sources.Delete(address)
		return nil, fmt.Errorf("%w: %s: %w", ErrSourceDown, address, stalled(dog, err))
	}
	first, _ := set.sources.LoadOrStore(address, s) // all callers must share the streams of a program
	return set.tuned(first.(source.Source)), nil
}

func (set *Set) tuned(s source.Source) source.Source {
	if tunable, ok := s.(objects.Tunable); ok {
		return tunable.With(set.given)
	}
	return s
}

func stalled(dog *watchdog, err error) error {
	if err != nil && context.Cause(dog.ctx) == ErrStalled {
		return ErrStalled
	}
	return err
}

func (set *Set) warmOrigin(ctx context.Context, at Place) error {
	s, err := set.openSource(ctx, at.Destination, false)
	if err != nil || set.leavesCold {
		return err
	}
	dog := manner{}.newWatchdog(ctx)
	defer dog.stop()
	return stalled(dog, env.Ignore(s.Warm(dog.ctx, source.Locate(at.Object).Key), unix.ENOENT))
}

// originReader is the part of a [Fetcher] for one source.
type originReader struct {
	source.Reader
	dog  *watchdog // watches the open request; nil if there is none
	down error
}

func (r *originReader) close() {
	if r.dog != nil {
		r.dog.restart(0)
		r.Close()
		r.dog.stop()
		r.dog = nil
	}
}

func (f *Fetcher) readerOf(c *container.Copy) *originReader {
	if f.origins[c.Destination] == nil {
		f.origins[c.Destination] = new(originReader)
	}
	return f.origins[c.Destination]
}

// readOrigin is [Fetcher.Read] for an origin.
func (f *Fetcher) readOrigin(ctx context.Context, w io.WriterAt, c *container.Copy) (m container.Map, _ error) {
	var own error // says nothing against the source
	err := f.useOrigin(ctx, c, func(r *originReader) (err error) {
		m, err = r.Read(r.dog.ctx, container.WriterFunc(func(b []byte, off int64) error {
			r.dog.pause()
			defer r.dog.restart(0)
			if _, own = w.WriteAt(b, off); own == nil {
				own = f.pace(len(b))
			}
			return own
		}), c, NewSum(c))
		if own != nil {
			return nil
		}
		return err
	})
	return m, cmp.Or(own, err)
}

// originLayout is [Fetcher.Layout] for an origin. It also fails if the object has changed or is
// cold.
func (f *Fetcher) originLayout(ctx context.Context, c *container.Copy) (container.Map, error) {
	m := container.Whole(c.Size)
	err := f.useOrigin(ctx, c, func(r *originReader) (err error) {
		if c.IsSparse() {
			m, err = r.Layout(r.dog.ctx, c)
			return err
		}
		o, err := r.Source.Stat(r.dog.ctx, source.Locate(c.Object).Key)
		if err != nil || o.IsCold {
			return cmp.Or(err, objects.ErrCold)
		}
		return source.CheckStamp(c, o.Stamp)
	})
	return m, err
}

// useOrigin runs fn under a time limit, and turns its error into a [FetchError].
func (f *Fetcher) useOrigin(ctx context.Context, c *container.Copy, fn func(*originReader) error) (err error) {
	r := f.readerOf(c)
	if err := cmp.Or(r.down, f.errs[PlaceOf(c)]); err != nil {
		return err
	}
	r.Source, err = f.Destinations().openSource(ctx, c.Destination, false)
	if err != nil {
		return f.originFailed(ctx, c, err)
	}
	if r.dog == nil {
		r.dog = manner{}.newWatchdog(ctx)
	}
	r.dog.restart(0)
	err = stalled(r.dog, fn(r))
	r.dog.pause()
	if err != nil {
		r.close()
		return f.originFailed(ctx, c, fmt.Errorf("%s: %q: %w", c.Destination, source.Locate(c.Object).Key, err))
	}
	f.set.Get(c.Destination).Reads.Note(nil)
	return nil
}

func (f *Fetcher) originFailed(ctx context.Context, c *container.Copy, err error) error {
	if errors.Is(err, objects.ErrCold) && !f.LeavesCold {
		err = cmp.Or(f.Destinations().warmOrigin(ctx, PlaceOf(c)), err)
	}
	// Opening the source anew tells the failure of one file from that of the whole source.
	if !env.Is(err, objects.ErrCold, ErrSourceDown, source.ErrChanged) {
		_, probeErr := f.Destinations().openSource(ctx, c.Destination, true)
		err = cmp.Or(probeErr, err)
	}
	failure := &FetchError{Err: err}
	switch {
	case errors.Is(err, ErrSourceDown):
		failure.Lost = errors.Is(err, source.ErrEmpty)
		f.readerOf(c).down = failure
	case env.Is(err, unix.ENOENT, unix.EIO, unix.EACCES):
		failure.Lost = true
	default:
		f.errs[PlaceOf(c)] = failure
	}
	if !failure.Lost && !errors.Is(err, objects.ErrCold) && ctx.Err() == nil {
		f.set.Get(c.Destination).Reads.Note(err)
	}
	return failure
}
