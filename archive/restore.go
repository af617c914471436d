// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/format"
	"scoutfs/internal/client"
)

// Restore rebuilds the names and attributes of a lost volume in the empty one at path, from the
// destinations at the addresses. Files are released. With takeOver the new volume then owns these
// destinations, unless something failed. An interrupted restore can be repeated.
func Restore(ctx context.Context, path string, addresses []string, takeOver bool, o Options) (r Report, _ error) {
	e, close, err := onHost(path, o)
	if err != nil {
		return r, err
	}
	defer close()
	return restoreVolume(ctx, e, absolute(addresses), takeOver)
}

func restoreVolume(ctx context.Context, e *env.Env, addresses []string, takeOver bool) (r Report, _ error) {
	a, err := newArchive(e)
	if err != nil {
		return r, err
	}
	if err := a.checkEmpty(); err != nil {
		return r, err
	}
	from, err := a.openSources(ctx, addresses)
	if err != nil {
		return r, err
	}
	c, err := catalog.Load(ctx, e, from.stores, uint64(from.owner.Fsid), r.counts())
	if err != nil {
		return r, err
	}
	text, err := from.policy(e, c.Dump)
	if err != nil {
		return r, err
	}
	if err := a.dir.SetUp(from.id, text); err != nil {
		return r, err
	}
	if err := a.dir.SetNote("restoring", true); err != nil {
		return r, err
	}
	err = a.as(ctx, "restore", func(m *member) error {
		if err := m.restorer.Rebuild(ctx, c, r.counts()); err != nil || !takeOver {
			return err
		}
		if r.Failed > 0 { // a repack would delete what is missing here
			e.Log.Warn("this volume only recalls until it owns the destinations: repeat the restore, " +
				"or accept it with 'scoutfs archive init --take-over'")
			return nil
		}
		return m.tasks.TakeOver(ctx, from.stores)
	})
	r.Time, r.Objects = e.Now(), int64(len(c.Objects))
	return r, err
}

// checkEmpty refuses a volume that has files, unless a restore has made them.
func (a *Archive) checkEmpty() error {
	var restoring bool
	if err := a.dir.Note("restoring", &restoring); err != nil || restoring {
		return err
	}
	list, err := env.List(a.env.Volume, format.RootIno)
	if err == nil && slices.ContainsFunc(list, func(e client.DirEntry) bool { return e.Name != container.Dir }) {
		err = fmt.Errorf("%s has files: restore into a new volume, or use 'scoutfs archive undelete': %w",
			a.env.Volume.Dir(), unix.ENOTEMPTY)
	}
	return err
}

// sources are the destinations that a restore reads.
type sources struct {
	id        string                       // of their archive
	stores    map[string]destination.Store // by name
	addresses map[string]string
	owner     destination.Owner // the last one
}

// policy returns the last policy with the present addresses, and without the passwords that the
// first release may have stored.
func (from *sources) policy(e *env.Env, dump *catalog.Summary) (string, error) {
	if dump != nil {
		text, err := policy.WithAddresses(dump.Policy, from.addresses)
		if err == nil {
			return text, nil
		}
		e.Log.Warn("the policy of the dump is faulty: using the first policy of the volume; check it",
			"dump", dump.ID, "err", err)
	}
	return policy.WithAddresses(from.owner.Policy, from.addresses)
}

func (a *Archive) openSources(ctx context.Context, addresses []string) (_ *sources, err error) {
	from := &sources{id: a.dir.ID, stores: map[string]destination.Store{}, addresses: map[string]string{}}
	for _, address := range addresses {
		s, m, err := destination.Open(ctx, a.env, address)
		if err != nil {
			return nil, err
		}
		if m.Archive == "" {
			return nil, fmt.Errorf("%v: %w", s, objects.ErrNoMarker)
		}
		from.id = cmp.Or(from.id, m.Archive)
		if err := s.CheckMarker(m, destination.Marker{Archive: from.id, Destination: m.Destination}); err != nil {
			return nil, err
		}
		from.stores[m.Destination], from.addresses[m.Destination] = s, address
	}
	from.owner, err = catalog.LastOwner(ctx, from.stores)
	return from, err
}

// Undelete brings back what was deleted at and below a path, with offline data, and tells found of
// each. It leaves out inodes whose name is taken, and those whose directory another user has made
// again. With dryRun it changes nothing.
func (a *Archive) Undelete(ctx context.Context, path string, dryRun bool, found func(path string)) (r Report, _ error) {
	top, err := a.env.Volume.Relative(path)
	if err != nil {
		return r, err
	}
	err = a.as(ctx, "undelete", func(m *member) error {
		return m.restorer.Undelete(ctx, top, dryRun, r.counts(), found)
	})
	if r.Time = a.env.Now(); err == nil && r.Files+r.Failed == 0 {
		err = fmt.Errorf("the archive knows nothing deleted at %s whose name is free: %w", path, unix.ENOENT)
	}
	return r, err
}
