// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// An application that streams its file probably wants the rest, and the rest of a copy that is
// slow to reach is cheaper now than later.

const (
	// restGroup has the jobs that finish the files of which applications have needed only a part.
	restGroup = "rest"
	// restDelay keeps such a job out of the way of an application that reads a few more places.
	restDelay = 5 * time.Second
	// restRepeat is how long a worker queues no second such job for a file.
	restRepeat = time.Minute
)

// queueRest needs no result: without the job, the next access stages what it needs.
func (p *pieceRecall) queueRest(ctx context.Context) {
	ino := p.file.Ino
	if _, was := p.queued.LoadOrStore(ino, nil); was {
		return
	}
	time.AfterFunc(restRepeat, func() { p.queued.Delete(ino) })
	spec := state.JobSpec{Kind: state.RecallJob, Group: restGroup, Due: p.env.Now().Add(restDelay),
		Destination: p.copy.Destination, User: activity.CauseOf(ctx).User}
	_ = p.worker.Add(spec, []format.Ino{ino})
}

// recallRest does a job of restGroup. If an application waits for the file again, its recall would
// read the same pieces, so the job starts anew later. Recalls from a bucket share their ranges.
func (j *job) recallRest(ctx context.Context, files []*inode.File) error {
	defer j.acquire()()
	var again []format.Ino
	for _, f := range files {
		if f.Online == 0 { // it was released again
			continue
		}
		from := BestPlace(j.inodes, f).Destination
		yield := j.yielding(ctx, j.Job, j.slotsOf(from))
		isOvertaken := false
		pace := func(n int) error {
			if _, isWaitedFor := j.active.Load(f.Ino); isWaitedFor && !j.destinations.Traits(from).HasRanges {
				isOvertaken = true
			}
			if isOvertaken {
				return errGivesWay
			}
			return yield(n)
		}
		_ = j.prefetch(ctx, []*inode.File{f}, options{kind: forRest, pace: pace}, func(*recall) {})
		if isOvertaken {
			again = append(again, f.Ino)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	spec := j.JobSpec
	spec.Due = j.env.Now().Add(restDelay)
	return j.worker.Renew(j.Job, spec, again)
}

// isSlow reports whether a later read of the copy may have to wait for a fetch or a tape again.
func (p *pieceRecall) isSlow(ctx context.Context) bool {
	s, err := p.from.Destinations().Store(ctx, p.copy.Destination)
	return err == nil && (s.Traits().IsSlow || s.Traits().IsSerial) || p.fetches.wasCold(destination.PlaceOf(p.copy))
}

// behind returns about how many pieces an application has read in a row before piece i, up to
// maxWindow. It goes by the extents, since a slow application outlasts many recalls. One piece in
// the middle of the file does not count: a single read can touch two.
func (p *pieceRecall) behind(i int) (n int) {
	for try := min(i, 2); try > 0 && try <= min(i, maxWindow); try *= 2 {
		if first, err := p.nextOffline(i-try, i); err != nil || first < i {
			break
		}
		n = try
	}
	return n
}
