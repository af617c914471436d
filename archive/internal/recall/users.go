// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/activity"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
)

// NewRequestOf returns a name for a request of an ordinary user. Those of root have no dash.
func NewRequestOf(uid uint32) string { return prefixOf(uid) + env.RandomName() }

func prefixOf(uid uint32) string { return fmt.Sprintf("u%d-", uid) }

// IsRequestOf reports whether a user has made a request.
func IsRequestOf(uid uint32, request string) bool { return strings.HasPrefix(request, prefixOf(uid)) }

// isAgentsOwn reports whether an agent has made a job without a request.
func isAgentsOwn(j *state.Job) bool { return j.Group == restGroup || j.Group == orderedGroup }

// askerOf returns the same name for all requests of one user, and an empty one for root.
func askerOf(j *state.Job) string {
	if user, _, ok := strings.Cut(j.Group, "-"); ok || j.Group == state.GatewayGroup || isAgentsOwn(j) {
		return user
	}
	return ""
}

// ReleaseOf is [Releaser.Release] for the files that a user owns. It returns the failures by
// inode, and logs none.
func (r *Releaser) ReleaseOf(ctx context.Context, uid uint32, inos []format.Ino) (env.Report, map[format.Ino]error,
	error) {
	p := r.newPass(r.destinations.Hasty())
	failures := p.releaseAllOf(activity.WithCause(ctx, activity.Command(uid)), uid, inos)
	if p.report.Files == 0 {
		return p.report, failures, nil
	}
	return p.report, failures, r.env.Volume.Commit()
}

// PreviewOf is the dry run of [Releaser.ReleaseOf].
func (r *Releaser) PreviewOf(ctx context.Context, uid uint32, inos []format.Ino) (env.Preview, map[format.Ino]error) {
	p := r.newPass(r.destinations.Hasty())
	p.isDry = true
	failures := p.releaseAllOf(ctx, uid, inos)
	return env.Preview{Report: p.report, Unchecked: p.unchecked}, failures
}

func (p *pass) releaseAllOf(ctx context.Context, uid uint32, inos []format.Ino) map[format.Ino]error {
	failures := make(map[format.Ino]error)
	for _, ino := range inos {
		if err := p.releaseOf(ctx, uid, ino); err != nil {
			failures[ino] = err
		}
	}
	return failures
}

var errNotOwner = fmt.Errorf("only its owner and root can release it: %w", unix.EPERM)

func (p *pass) releaseOf(ctx context.Context, uid uint32, ino format.Ino) error {
	// The answer must not tell whether another user has an inode with this number.
	if st, err := p.env.Volume.Stat(ino); err != nil || st.UID != uid {
		return env.First(env.IgnoreGone(err), errNotOwner)
	}
	f, err := p.inodes.Examine(ino, inode.Brief)
	switch {
	case f == nil:
		return err
	case f.UID != uid:
		return errNotOwner
	case f.Online == 0 || f.State() == inode.NoArchive || f.State() == inode.Pinned:
		return nil
	case f.StateOfCopies() != inode.Releasable:
		return fmt.Errorf("it is %v, see 'scoutfs archive ls': %w", f.State(), unix.EBUSY)
	case p.isWaitedFor(f):
		return fmt.Errorf("an application waits for its data, try again later: %w", unix.EBUSY)
	}
	return p.releaseOne(ctx, p.inodes, f)
}
