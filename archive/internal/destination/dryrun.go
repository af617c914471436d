// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"time"

	"scoutfs/archive/internal/env"
	"scoutfs/internal/base/spill"
)

// WouldOwn fails where [Set.Own] would, for a dry run. It records nothing, neither in the volume
// nor in the destination, and the store that it returns asks for no cold object.
func (set *Set) WouldOwn(ctx context.Context, name string) (Store, error) {
	known, err := set.Divergence(name)
	if err != nil {
		return Store{}, err
	}
	scope := Recent
	if known != (Divergence{}) {
		scope = Whole
	} else if last := set.Get(name).audited.Load(); last != nil && time.Since(*last) < AuditPause {
		return set.ownedStore(ctx, name)
	}
	space := spill.New(set.env.Spill).OrMemory()
	defer space.Close()
	s, _, err := set.WouldOwnAudited(ctx, name, scope, space, func(Store, *Audit) error { return nil })
	return s, err
}

// WouldOwnAudited is [Set.WouldOwn] with a new audit, to which judge may add strangers.
func (set *Set) WouldOwnAudited(
	ctx context.Context, name string, scope Scope, space *spill.Space, judge func(Store, *Audit) error,
) (Store, *Audit, error) {
	s, err := set.ownedStore(ctx, name)
	if err != nil {
		return s, nil, err
	}
	a, err := set.Audit(ctx, name, s, scope, space)
	if err == nil {
		err = judge(s, a)
	}
	if err != nil {
		return s, nil, err
	}
	if id, key := a.FirstStranger(); id != "" {
		return s, nil, set.explain(s, Divergence{ID: id, Key: key})
	}
	return s, a, space.Err()
}

// ownedStore returns the store of a destination whose last record of an owner names this volume.
func (set *Set) ownedStore(ctx context.Context, name string) (Store, error) {
	s, err := set.WithoutFetches().marked(ctx, name)
	if err == nil {
		err = CheckOutside(set.env, s.String())
	}
	if err != nil {
		return s, err
	}
	owner, _, _, err := set.ownerAndKeys(ctx, s)
	generation, noteErr := set.dir.Generation()
	if err := env.First(err, noteErr); err != nil || uint64(owner.Fsid) == generation {
		return s, err
	}
	return s, set.explain(s, Divergence{Owner: owner.Fsid})
}
