// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/destination"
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

// askerOf returns the same name for all requests of one user, and an empty one for root.
func askerOf(j *state.Job) string {
	if user, _, ok := strings.Cut(j.Group, "-"); ok || j.Group == state.GatewayGroup {
		return user
	}
	return ""
}

// turns remembers in which order a member has served users.
type turns struct {
	mu    sync.Mutex
	count uint64
	last  map[[2]string]uint64 // +checklocks:mu; by destination and user
}

// take returns the index of the first job of the user whose last turn is longest ago.
func (t *turns) take(jobs []*state.Job) (best int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := func(i int) [2]string { return [2]string{jobs[i].Destination, askerOf(jobs[i])} }
	for i := range jobs {
		if t.last[key(i)] < t.last[key(best)] {
			best = i
		}
	}
	if t.last == nil {
		t.last = make(map[[2]string]uint64)
	}
	t.count++
	t.last[key(best)] = t.count
	return best
}

// workInTurn is [state.Worker.Work] for one recall job. Users take turns.
func (r *Recaller) workInTurn(wanted func(*state.Job) bool, fn func([]*state.Job, []format.Ino) error) (bool, error) {
	jobs, err := r.worker.Queued(state.RecallJob)
	if err != nil {
		return false, err
	}
	for jobs = slices.DeleteFunc(jobs, func(j *state.Job) bool { return !wanted(j) }); len(jobs) > 0; {
		i := r.turns.take(jobs)
		isMine, err := r.worker.Claim(jobs[i])
		if err != nil {
			return false, err
		}
		if isMine {
			return true, r.worker.Do(jobs[i:i+1], fn)
		}
		jobs = slices.Delete(jobs, i, i+1)
	}
	return false, nil
}

// PlaceOf returns where a [Batch] has a file.
func PlaceOf(inodes *inode.Table, f *inode.File) destination.Place { return bestPlace(inodes, f) }

// FilesLeft returns how many files of a request are in the queue.
func (r *Recaller) FilesLeft(ctx context.Context, request string) (int64, error) {
	return r.filesLeft(ctx, request)
}

// ReleaseOf is [Releaser.Release] for the files that a user owns. It returns the failures by
// inode, and logs none.
func (r *Releaser) ReleaseOf(ctx context.Context, uid uint32, inos []format.Ino) (env.Report, map[format.Ino]error,
	error) {
	p := r.newPass(r.destinations.Hasty())
	failures := make(map[format.Ino]error)
	for _, ino := range inos {
		if err := p.releaseOf(ctx, uid, ino); err != nil {
			failures[ino] = err
		}
	}
	if p.report.Files == 0 {
		return p.report, failures, nil
	}
	return p.report, failures, r.env.Volume.Commit()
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
	case f.State() != inode.Releasable:
		return fmt.Errorf("it is %v, see 'scoutfs archive ls': %w", f.State(), unix.EBUSY)
	case p.isWaitedFor(f):
		return fmt.Errorf("an application waits for its data, try again later: %w", unix.EBUSY)
	}
	return p.releaseOne(ctx, p.inodes, f)
}
