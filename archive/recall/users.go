// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// NewRequestOf returns a name for a request of an ordinary user. Those of root have no dash.
func NewRequestOf(uid uint32) string { return prefixOf(uid) + env.RandomName() }

func prefixOf(uid uint32) string { return fmt.Sprintf("u%d-", uid) }

// IsRequestOf reports whether a user has made a request.
func IsRequestOf(uid uint32, request string) bool { return strings.HasPrefix(request, prefixOf(uid)) }

// Purpose says what the files are for if the agents have made a request themselves. It returns ""
// for the request of a command.
func Purpose(request string) string {
	return map[string]string{
		restGroup:          "that applications have read in part",
		orderedGroup:       "that applications have asked for",
		state.GatewayGroup: "that an S3 gateway has asked for",
	}[request]
}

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
	for part := range slices.Chunk(inos, env.MaxTogether) {
		var files []*inode.File
		for _, ino := range part {
			f, err := p.fileOf(uid, ino)
			isListed := slices.ContainsFunc(files, func(other *inode.File) bool { return other.Ino == ino })
			if err != nil {
				failures[ino] = err
			} else if f != nil && !isListed {
				files = append(files, f)
			}
		}
		p.release(ctx, files, func(i int, err error) { failures[files[i].Ino] = err })
	}
	return failures
}

var errNotOwner = fmt.Errorf("only its owner and root can release it: %w", unix.EPERM)

// fileOf returns a file that a user may ask to release, or nil if it has nothing to release.
func (p *pass) fileOf(uid uint32, ino format.Ino) (*inode.File, error) {
	// The answer must not tell whether another user has an inode with this number.
	if st, err := p.env.Volume.Stat(ino); err != nil || st.UID != uid {
		return nil, cmp.Or(env.IgnoreGone(err), errNotOwner)
	}
	f, err := p.inodes.Examine(ino, inode.Brief)
	switch {
	case f == nil:
		return nil, err
	case f.UID != uid:
		return nil, errNotOwner
	case f.Online == 0 || f.State() == inode.NoArchive || f.State() == inode.Pinned:
		return nil, nil
	case p.isWaitedFor(f):
		return nil, fmt.Errorf("an application waits for its data, try again later: %w", unix.EBUSY)
	}
	return f, nil
}
