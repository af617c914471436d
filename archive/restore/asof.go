// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/maker"
	"scoutfs/archive/objects"
	"scoutfs/archive/sealed"
	"scoutfs/base/text"
)

// AsOf shows destinations as a restore reads them. It hides what was stored after the time of the
// restore, and what needs a newer key than the restore has.
type AsOf struct {
	*Destinations
	Whole map[string]destination.Store // the same stores with all that they have

	At     time.Time // zero for the last state
	Env    *env.Env
	Report *env.Report

	excluded map[string]*exclusion // keyed by destination
}

// Open sets the destinations. It is otherwise like [OpenDestinations].
func (p *AsOf) Open(ctx context.Context, set *destination.Set, id string, addresses []string) (err error) {
	if p.Destinations, err = openStores(ctx, set, id, addresses); err != nil {
		return err
	}
	p.Whole = maps.Clone(p.Stores)
	err = p.hide(ctx, func(destination.Store) env.Dates { return p.Env.Dates })
	if env.Is(err, unix.ENOENT) && p.isDisputed() { // a mirror had only its marker at that time
		return p.Dispute()
	}
	return err
}

// hide sets the stores and their owner.
func (p *AsOf) hide(ctx context.Context, datesOf func(destination.Store) env.Dates) (err error) {
	p.excluded = make(map[string]*exclusion)
	for name, s := range p.Whole {
		p.excluded[name] = &exclusion{stored: make(map[string]time.Time)}
		if s, err = s.AsOf(ctx, p.Env, p.At, datesOf(s), p.excluded[name].add); err != nil {
			return err
		}
		var once sync.Once
		p.Stores[name], err = s.WithKnownKeys(ctx, p.Env, p.At, func(key string, err error) {
			once.Do(func() { p.Env.Fail(p.Report, "the changes since a newer key are left out", key, err) })
		})
		if err != nil {
			return err
		}
	}
	p.Owner, err = catalog.LastOwner(ctx, p.Env, p.Stores)
	return err
}

// checkReach fails if a catalog has no dump because a repack has deleted those of its time. Only
// the first dump that is left says so, and the catalog may not have seen that one.
func (p *AsOf) checkReach(ctx context.Context, c *catalog.Tree) error {
	if c.Dump != nil || p.At.IsZero() {
		return nil
	}
	var reach []time.Time
	for _, s := range p.Whole {
		list, err := s.List(ctx, destination.DumpsPrefix)
		list = slices.DeleteFunc(list, func(o objects.Info) bool {
			return !strings.HasSuffix(o.Key, catalog.SummarySuffix)
		})
		if len(list) == 0 {
			return err
		}
		first := slices.MinFunc(list, func(x, y objects.Info) int { return x.Modified.Compare(y.Modified) })
		id := strings.TrimSuffix(strings.TrimPrefix(first.Key, destination.DumpsPrefix), catalog.SummarySuffix)
		switch sum, err := catalog.ReadHead(ctx, s, id); {
		case env.Is(err, sealed.ErrKey):
			p.Env.Fail(p.Report, "the key opens no dump, so files may be missing", first.Key, err)
			return nil
		case err != nil || !sum.HasEarlier || !p.hides(ctx, first.Key):
			return env.Ignore(err, container.ErrDamaged, unix.ENOENT)
		}
		reach = append(reach, first.Modified)
	}
	return fmt.Errorf("the archive goes back only to %s: choose a later time: %w",
		catalog.FormatTime(slices.MinFunc(reach, time.Time.Compare)), text.Explained(unix.ERANGE))
}

// hides reports whether the restore sees a key in none of the stores.
func (p *AsOf) hides(ctx context.Context, key string) bool {
	for _, s := range p.Stores {
		if _, err := s.Stat(ctx, key); err == nil {
			return false
		}
	}
	return true
}

var errNoFile = errors.New("the destination has files, but this state of the volume has none: " +
	"restore another time with --at, into a new volume")

// CheckHasFiles counts a failure if a catalog has only directories, although an object has a file.
func (p *AsOf) CheckHasFiles(ctx context.Context, c *catalog.Tree) error {
	if p.Report.Bytes > 0 || p.Report.Failed > 0 {
		return nil
	}
	if err := c.EachFile(ctx, func(*container.Entry) error { return fs.SkipAll }); err != nil {
		return env.Ignore(err, fs.SkipAll)
	}
	for name, s := range p.Whole {
		list, err := s.Objects(ctx, c.Space)
		if err != nil {
			return err
		}
		for o := range list.All() {
			if mayHaveFile(ctx, s, o) {
				p.Env.Fail(p.Report, "the restore has given no file", name, errNoFile)
				return ctx.Err()
			}
		}
	}
	return c.Err()
}

func mayHaveFile(ctx context.Context, s destination.Store, o objects.Info) bool {
	if copier.HasEmptyIndex(destination.ObjectID(o.Key)) {
		return false
	}
	return s.ReadIndex(ctx, o, func(_ uint64, e *container.Entry) error {
		if maker.IsDir(e) {
			return nil
		}
		return fs.SkipAll
	}) != nil
}
