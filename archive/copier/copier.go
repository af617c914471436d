// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package copier gives inodes the copies that their rules ask for.
//
//	meta_seq index -> scan -> job -> dispatch -> a job for each destination -> object -> read back -> marks
//
// Each destination has its own jobs and its own worker, so one that is slow or down delays no
// other.
package copier

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// Groups of copy jobs.
const (
	changedGroup = "changed" // files wait until an object is full
	dueGroup     = "due"     // they have waited
)

const (
	minBatch      = 256              // inodes
	maxEcho       = 32               // entries of the index that each scan may read again
	unstableBatch = 1 << 16          // entries of the index
	retryFile     = 10 * time.Minute // the pause after the failure of a file, or while its object is cold
)

// Copier does the copy jobs of one worker.
type Copier struct {
	env          *env.Env
	dir          *state.Dir
	worker       *state.Worker
	destinations *destination.Set
	inodes       *inode.Table

	locks sync.Map // see [Copier.sharedLock]

	scanning env.Lock
	scanned  uint64 // the checksum of the policy that [state.Dir.ScannedPolicy] has; guarded by scanning
}

// New returns the copier of a worker.
func New(e *env.Env, dir *state.Dir, w *state.Worker, destinations *destination.Set, inodes *inode.Table) *Copier {
	return &Copier{env: e, dir: dir, worker: w, destinations: destinations, inodes: inodes, scanning: env.NewLock(1)}
}

// Cursor is how far the index has been put into the queue.
type Cursor struct {
	Seq    uint64
	Ino    format.Ino
	MaxIno format.Ino // no file with a greater number has a copy
	Policy uint64     // checksum of its text: another one needs all files again
	// Watched says that the queue was marked as intact. A new cursor lacks it, as does one that
	// release 0.2 has stored.
	Watched bool `json:",omitempty"`
	// Announces says that the last scan was by a program that announces its objects. Cursors of
	// releases up to 0.4 lack it.
	Announces bool `json:",omitempty"`
	// Pass is set while Policy is 0.
	Pass Pass `json:",omitzero"`
}

// ReadCursor returns the cursor of an archive.
func ReadCursor(dir *state.Dir) (c Cursor, _ error) {
	err := dir.Note("cursor", &c)
	return c, err
}

// AnnouncesAll reports whether the registers have all objects of this volume. Those of a release
// up to 0.4 get their records only from the next audit.
func AnnouncesAll(e *env.Env, dir *state.Dir) (bool, error) {
	at, err := ReadCursor(dir)
	return at.Announces, err
}

// Scan queues the inodes that have changed. It does a full pass first after a change of the
// policy, and after another program has emptied the queue.
func (c *Copier) Scan(ctx context.Context) error {
	defer c.scanning.Acquire()()
	stable, err := c.env.Volume.StableSeq()
	if err != nil {
		return err
	}
	at, err := c.startOfScan(ctx)
	if err != nil {
		return err
	}
	for at.Seq <= stable && ctx.Err() == nil {
		list, err := c.env.Volume.Changed(format.IocWalkEntry{Major: at.Seq, Ino: at.Ino}, stable, c.batch())
		if err != nil {
			return fmt.Errorf("read the index: %w", err)
		}
		at.Seq, at.Ino = stable+1, 0
		var inos []format.Ino
		for _, e := range list {
			inos, at.Seq, at.Ino, at.MaxIno = append(inos, e.Ino), e.Major, e.Ino+1, max(at.MaxIno, e.Ino)
		}
		if c.isEcho(inos) {
			continue
		}
		if err := c.Queue(inos); err != nil {
			return err
		}
		if err := c.dir.SetNote("cursor", &at); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// isEcho reports whether a part of the index has only the changes that scans and their jobs make.
// Storing a job or the cursor for it would be the next such change, and the volume would never
// rest.
func (c *Copier) isEcho(inos []format.Ino) bool {
	if len(inos) > maxEcho || !c.worker.AreOwn(inos) {
		return false
	}
	stored, err := ReadCursor(c.dir)
	return err == nil && stored.Watched && stored.Announces
}

// ScanAll is Scan that also queues the inodes whose last change is not stable yet. Each change
// moves an inode to the end of the index, so Scan may never see a file that does not rest.
func (c *Copier) ScanAll(ctx context.Context) error {
	stable, err := c.env.Volume.StableSeq()
	if err != nil {
		return err
	}
	if err := c.Scan(ctx); err != nil {
		return err
	}
	found := make(map[format.Ino]bool)
	for range 2 { // one walk may miss an inode that another mount takes over
		// A short batch is the end. Otherwise the walk would follow a busy file for ever.
		for next, isFull := (format.IocWalkEntry{Major: stable + 1}), true; isFull && ctx.Err() == nil; {
			list, err := c.env.Volume.Unstable(next, unstableBatch)
			if err != nil {
				return fmt.Errorf("read the index: %w", err)
			}
			for _, e := range list {
				found[e.Ino], next.Major, next.Ino = true, e.Major, e.Ino+1
			}
			isFull = len(list) == unstableBatch
		}
	}
	return cmp.Or(c.Queue(slices.Sorted(maps.Keys(found))), ctx.Err())
}

// startOfScan returns a cursor that needs no full pass.
func (c *Copier) startOfScan(ctx context.Context) (Cursor, error) {
	for ctx.Err() == nil {
		p := c.dir.Policy()
		at, err := c.cursorFor(policySum(p))
		if err == nil && at.Pass != (Pass{}) {
			err = c.passAll(ctx, &at, p)
		}
		if err == errOutdated {
			continue
		}
		if err != nil {
			return at, err
		}
		if c.scanned != at.Policy {
			if err := c.dir.SetScannedPolicy(p); err != nil {
				return at, err
			}
			c.scanned = at.Policy
		}
		return at, nil
	}
	return Cursor{}, ctx.Err()
}

// cursorFor reads the cursor, and gives it a pass if the policy with a checksum needs one.
func (c *Copier) cursorFor(sum uint64) (Cursor, error) {
	isIntact, err := c.worker.IsIntact()
	if err != nil {
		return Cursor{}, err
	}
	at, err := ReadCursor(c.dir)
	if err != nil {
		return at, err
	}
	if isLost := at.Watched && !isIntact; isLost || at.Policy != sum && at.Pass.Policy != sum {
		if at.Pass = (Pass{ID: env.RandomName(), Policy: sum}); !isLost {
			at.Pass.Base = at.Policy
		}
		at.Policy = 0
		if err := c.dir.SetNote("cursor", &at); err != nil {
			return at, err
		}
	}
	at.Announces = true
	if at.Watched = true; !isIntact {
		err = c.worker.MarkIntact()
	}
	return at, err
}

// Queue has inodes examined.
func (c *Copier) Queue(inos []format.Ino) error {
	return c.worker.Add(state.JobSpec{Kind: state.CopyJob, Group: changedGroup, Due: c.env.Now()}, inos)
}

// batch is how many inodes are taken from the queue at once.
func (c *Copier) batch() int { return max(c.dir.Policy().Objects.Files, minBatch) }

// isDue also accepts jobs that a wrong clock has put further off than any rule can.
func (c *Copier) isDue(j *state.Job) bool {
	ahead := -c.env.Since(j.Due)
	return ahead <= 0 || j.Group == changedGroup || ahead > horizon(c.dir.Policy())
}

// isForDispatch reports whether a job is for no destination, or for one that the policy has lost.
func (c *Copier) isForDispatch(j *state.Job) bool {
	return c.dir.Policy().Destinations[j.Destination] == ""
}

// DispatchDue divides the inodes of the jobs that are due among the destinations.
func (c *Copier) DispatchDue(ctx context.Context) error {
	for ctx.Err() == nil {
		wanted := func(j *state.Job) bool { return c.isForDispatch(j) && c.isDue(j) }
		more, err := c.worker.Work(state.CopyJob, c.batch(), wanted, func(jobs []*state.Job, inos []format.Ino) error {
			d := dispatch{Copier: c, report: new(env.Report), group: groupOf(jobs)}
			held, err := d.run(ctx, inos)
			return env.First(err, c.worker.Publish(held...))
		})
		if !more || err != nil {
			return err
		}
	}
	return ctx.Err()
}

func groupOf(jobs []*state.Job) string {
	for _, j := range jobs {
		if j.Group == dueGroup {
			return dueGroup
		}
	}
	return changedGroup
}

// CopyDue does the jobs of one destination that are due. While the destination fails they stay
// queued.
func (c *Copier) CopyDue(ctx context.Context, to string) error {
	var busy busyInodes
	return c.overlap(ctx, to, func(startNext func()) (bool, error) {
		if c.destinations.Get(to).Writes.Pause() != 0 {
			return false, nil
		}
		var report env.Report
		files, wait := c.limitsFor(to).files, c.dir.Policy().Objects.Wait
		wanted := func(j *state.Job) bool { return j.Destination == to && c.isDue(j) }
		more, err := c.worker.Work(state.CopyJob, files, wanted,
			func(jobs []*state.Job, inos []format.Ino) error {
				if err := c.dir.LoadPolicy(); err != nil { // see fullpass.go
					return err
				}
				if err := c.dir.CheckWitness(); err != nil {
					return err
				}
				r := c.newRound(dueCopy{}, to, &report)
				// Files wait only once. If there are enough inodes for an object and some need no
				// work, waiting would not fill the object either.
				r.awaitsFull = wait.Duration != 0 && groupOf(jobs) != dueGroup && len(inos) < files
				free, err := r.leaveToBackups(inos)
				if err != nil {
					return err
				}
				rest, done := busy.gather(ctx, r, free)
				defer done()
				r.awaitsFull = r.awaitsFull || len(rest) == 0 && len(inos) < files && r.sparesLoad(jobs)
				spec := state.JobSpec{Kind: state.CopyJob, Group: dueGroup, Due: jobs[0].Due, Destination: to}
				if err := c.worker.Add(spec, rest); err != nil {
					return err
				}
				if len(rest) > 0 || len(inos) >= files {
					r.startNext = startNext
				}
				return r.run(ctx) // a file that has changed comes again through the index
			})
		if report.Objects > 0 {
			c.env.Log.Info("copied", "destination", to, "files", report.Files, "bytes", report.Bytes,
				"objects", report.Objects)
		}
		return more, err
	})
}

// Rewrite gives new copies in a destination to those of the files for which wanted is true.
// With isOnce it reports the files whose objects are cold, which otherwise wait for a repack.
func (c *Copier) Rewrite(ctx context.Context, to string, inos []format.Ino, wanted func(*inode.File) bool,
	isOnce bool, report *env.Report) error {
	return c.copyNow(ctx, to, inos, report, func(int) purpose { return repackCopy{wanted, isOnce} })
}

// maxTries is how often a command reads a file that changes, or whose copy is found damaged.
const maxTries = 3

var errBusy = fmt.Errorf("it has changed during each attempt: try again when it rests: %w", unix.EBUSY)

// copyNow does all work that inodes need in one destination, without waiting for objects to fill.
func (c *Copier) copyNow(ctx context.Context, to string, inos []format.Ino, report *env.Report,
	purposeOf func(try int) purpose) error {
	for try := 1; len(inos) > 0 && try <= maxTries; try++ {
		var again []format.Ino
		lists := env.NewLock(1) // guards inos and again
		err := c.overlap(ctx, to, func(startNext func()) (bool, error) {
			if err := c.dir.CheckWitness(); err != nil {
				return false, err
			}
			r := c.newRound(purposeOf(try), to, report)
			release := lists.Acquire()
			inos = r.gather(ctx, inos)
			if len(inos) > 0 {
				r.startNext = startNext
			}
			release()
			err := r.run(ctx)
			defer lists.Acquire()()
			for _, it := range r.again {
				again = append(again, it.Ino)
			}
			return len(inos) > 0, err
		})
		if err != nil {
			return err
		}
		inos = again
	}
	return nil
}
