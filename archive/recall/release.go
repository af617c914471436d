// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// Releaser frees the space of files whose copies are all there.
type Releaser struct {
	env          *env.Env
	dir          *state.Dir
	destinations *destination.Set
	inodes       *inode.Table

	staging sync.Map // inodes that are being recalled in pieces
}

// NewReleaser returns the releaser of an archive.
func NewReleaser(e *env.Env, dir *state.Dir, destinations *destination.Set, inodes *inode.Table) *Releaser {
	return &Releaser{env: e, dir: dir, destinations: destinations, inodes: inodes}
}

// pass is the release of some files. It asks once for each destination and each object.
type pass struct {
	*Releaser
	from   *destination.Set // may be hasty
	report env.Report
	meter  *activity.Meter // nil unless the release is the command
	stores map[string]destination.Store
	errs   map[string]error // why a destination cannot be used, keyed by its name

	objects       map[destination.Place]objects.Info
	readBacks     destination.ReadBacks
	hasLostDevice *bool // nil until it matters

	isDry     bool  // the pass only reports what it would release, and records nothing
	unchecked int64 // see [env.Preview]
}

func (r *Releaser) newPass(from *destination.Set) *pass {
	return &pass{Releaser: r, from: from, stores: map[string]destination.Store{}, errs: map[string]error{},
		objects: map[destination.Place]objects.Info{}, readBacks: destination.ReadBacks{}}
}

// releaseBytes is how many bytes of files are released together at most, unless one file has more.
// Reading their copies first must not delay the free space for long.
const releaseBytes = 64 << 20

// release releases files with few requests, and tells failed about those that it cannot release.
func (p *pass) release(ctx context.Context, files []*inode.File, failed func(i int, _ error)) {
	refusals := p.check(ctx, files)
	inode.Together(p.inodes, files, func(t *inode.Table, i int, f *inode.File) {
		err := refusals[i]
		if err == nil {
			err = p.freeChecked(ctx, t, f)
		}
		if err != nil {
			failed(i, err)
		}
	})
}

// freeChecked frees the data of a file that has passed [pass.check].
func (p *pass) freeChecked(ctx context.Context, t *inode.Table, f *inode.File) error {
	if p.isDry {
		p.count(f)
		return nil
	}
	if err := t.ClearStaleFlags(f); err != nil {
		return err
	}
	if err := t.Volume().Release(f.Ino, f.DataVersion, f.Size); err != nil {
		return err
	}
	p.count(f)
	p.env.Record(ctx, f.Event(activity.Release, min(f.Online, f.Size)))
	f.Online, f.Offline = 0, f.Offline+f.Online
	return t.Update(f)
}

func (p *pass) count(f *inode.File) {
	p.env.Count(&p.report, f.Online)
	p.meter.Finish(f.Ino, f.Size, f.Online)
}

// Release frees the space of the files at and below the paths. Those that their rule keeps online
// are left out; those that lack a verified copy count as failed.
func (r *Releaser) Release(ctx context.Context, paths []string) (env.Report, error) {
	p := r.newPass(r.destinations)
	err := p.releaseTrees(activity.WithCause(ctx, activity.Command(0)), paths)
	return p.report, env.First(err, r.env.Volume.Commit())
}

// Preview is the dry run of [Releaser.Release].
func (r *Releaser) Preview(ctx context.Context, paths []string) (env.Preview, error) {
	p := r.newPass(r.destinations)
	p.isDry = true
	err := p.releaseTrees(ctx, paths)
	return env.Preview{Report: p.report, Unchecked: p.unchecked}, err
}

func (p *pass) releaseTrees(ctx context.Context, paths []string) error {
	p.meter = p.env.Meter
	// A file that is below several of the paths is still online when a dry run meets it again.
	counted := make(map[format.Ino]bool)
	mayRepeat := p.isDry && len(paths) > 1
	var files []*inode.File
	var names []string
	bytes := int64(0)
	flush := func() {
		p.release(ctx, files, func(i int, err error) { p.env.Fail(&p.report, "cannot release a file", names[i], err) })
		files, names, bytes = nil, nil, 0
	}
	err := p.inodes.Walk(ctx, paths, inode.Brief, &p.report, func(path string, f *inode.File) error {
		isListed := slices.ContainsFunc(files, func(other *inode.File) bool { return other.Ino == f.Ino })
		staysOnline := f.State() == inode.NoArchive || f.State() == inode.Pinned
		if f.Online > 0 && !staysOnline && !isListed && !counted[f.Ino] {
			if mayRepeat {
				counted[f.Ino] = true
			}
			files, names = append(files, f), append(names, path)
			bytes = env.SumOf(bytes+int64(f.Weight()), f.Online)
		}
		if len(files) >= env.MaxTogether || bytes >= releaseBytes {
			flush()
		}
		return nil
	})
	if ctx.Err() == nil {
		flush()
	}
	p.report.Time = p.env.Now()
	return cmp.Or(err, ctx.Err())
}

// ToWatermark releases down to the low watermark if the high one is reached. It reports whether
// there were enough files.
func (r *Releaser) ToWatermark(ctx context.Context) (enough bool, _ error) {
	marks := r.dir.Policy().Release
	space, err := r.env.Volume.Space()
	if err != nil || float64(space.Used) < marks.High/100*float64(space.Total) {
		return true, err
	}
	isNearlyFull := func() bool {
		now, err := r.env.Volume.Space()
		return err != nil || float64(now.Used) >= (marks.High+100)/200*float64(now.Total)
	}
	ctx = activity.WithCause(ctx, activity.Cause{Name: "watermark"})
	return r.freeAll(ctx, space.Used-int64(marks.Low/100*float64(space.Total)), nil, isNearlyFull)
}

// ForWriters releases a hundredth of the volume if programs of this mount wait for space, whatever
// the watermarks say, and if necessary before min_age. It reports whether there were enough files.
func (r *Releaser) ForWriters(ctx context.Context) (enough bool, _ error) {
	writers, err := r.env.Volume.SpaceWaiters()
	if writers == 0 {
		return true, err
	}
	ctx = activity.WithCause(ctx, activity.Cause{Name: "space"})
	_, live := r.env.Show(ctx, activity.Write, format.RootIno, activity.Amount{Files: int64(writers)})
	live.Wait(activity.ForSpace)
	defer live.Postpone(activity.ForSpace, state.QueuePoll)
	space, err := r.env.Volume.Space()
	if err != nil {
		return true, err
	}
	return r.freeAll(ctx, space.Total/100, r.isNotWritten, func() bool {
		n, err := r.env.Volume.SpaceWaiters()
		return err != nil || n > 0
	})
}

// isNotWritten reports whether no program of this mount has a file open for writing. Such a program
// would have to recall the file, and then lack space again.
func (r *Releaser) isNotWritten(f *inode.File) bool {
	isOpen, err := r.env.Volume.IsOpenForWriting(f.Ino)
	return err == nil && !isOpen
}

// freeAll releases excess bytes. If no file is as old as min_age and the space is still urgent, it
// takes the younger files that early accepts. early may be nil.
func (r *Releaser) freeAll(ctx context.Context, excess int64, early func(*inode.File) bool,
	isUrgent func() bool) (enough bool, _ error) {
	for excess > 0 {
		report, err := r.free(ctx, r.destinations, excess, nil, isUrgent)
		if err == nil && report.Files == 0 && early != nil && isUrgent() {
			report, err = r.free(ctx, r.destinations, excess, early, isUrgent)
		}
		if err != nil {
			return false, err
		}
		if report.Files == 0 {
			r.env.Rare.Warn("watermark",
				"the volume is above its watermark, and no file can be released: see 'scoutfs archive status'",
				"excess_bytes", excess)
			return false, nil
		}
		r.env.Log.Info("released", "files", report.Files, "bytes", report.Bytes)
		excess -= report.Bytes
	}
	return true, nil
}

// isRecent reports whether a time lies within the policy's min_age. One from a clock that was far
// ahead does not.
func (r *Releaser) isRecent(t time.Time) bool {
	return r.env.Since(t).Abs() < r.dir.Policy().Release.MinAge.Duration
}

func (r *Releaser) isWaitedFor(f *inode.File) bool {
	if f.Offline == 0 {
		return false
	}
	if _, ok := r.staging.Load(f.Ino); ok {
		return true
	}
	inos, err := r.env.Volume.Waiting()
	return err != nil || slices.Contains(inos, f.Ino)
}
