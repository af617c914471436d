// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/policy"
)

var errNotReadBack = fmt.Errorf("none of its copies was read back from tape yet, try again later: %w", unix.EBUSY)

// needsReadBack reports whether the release of a file depends on a read-back from tape. It follows
// objectSize, which opens the stores.
func (p *pass) needsReadBack(f *inode.File) bool {
	isVerified := func(c policy.Copy) bool { return !p.stores[c.To].Traits().VerifiesLater }
	return !slices.ContainsFunc(f.Rule.Copies, isVerified) && !p.dir.Policy().ReleasesBeforeReadBack()
}

// checkReadBack fails unless one of the required copies was read from its medium.
func (p *pass) checkReadBack(ctx context.Context, f *inode.File) error {
	if !p.needsReadBack(f) {
		return nil
	}
	for _, want := range f.Rule.Copies {
		c := f.CopyAt(want.To)
		isRead, err := p.readBacks.Of(ctx, p.stores[want.To], c)
		if env.Is(err, unix.ENOENT) { // the read-back has failed
			p.inodes.MarkDamaged(f, c, err)
		}
		if isRead || err != nil {
			return err
		}
	}
	return errNotReadBack
}
