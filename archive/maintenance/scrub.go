// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/format"
)

const (
	positionNote = "scrub-position"
	savePosition = time.Minute

	retryHeal  = 10 * time.Minute
	maxRetries = 100_000 // files whose next try an agent remembers
)

// pacer returns a function that waits until n more bytes, at most 1 MiB, may be read. A rate of 0
// is no limit.
func pacer(ctx context.Context, bytesPerSecond int64) func(n int) error {
	limiter := rate.NewLimiter(cmp.Or(rate.Limit(bytesPerSecond), rate.Inf), 1<<20)
	return func(n int) error { return limiter.WaitN(ctx, n) }
}

// position is how far a scrub of all files has come.
type position struct {
	Next   format.Ino
	Report env.Report
}

// scrub compares online files with the checksums of their copies, and heals those that differ. The
// report has the files that were compared, and as objects those that were healed.
func (m *Tasks) scrub(ctx context.Context, o Options, resume bool, r *env.Report) error {
	if err := m.NoticeLoss(ctx); err != nil {
		return err
	}
	perSecond := cmp.Or(o.Rate, m.scrubRate())
	s := &scrubber{
		Tasks: m, pace: pacer(ctx, perSecond), report: r, afterLoss: o.AfterLoss,
		limit: min(cmp.Or(perSecond, inode.ReadAhead), inode.ReadAhead), passed: func(*inode.File) error { return nil },
	}
	defer m.countBeside(ctx, o.Paths, func(meter *activity.Meter, f *inode.File) {
		if m.canScrub(f) {
			meter.Expect("", f.Ino, min(f.Online, f.DataBytes()))
		}
	})()
	defer func() { m.warnOfUnchecked(s.unchecked, r) }()
	visit := func(f *inode.File) error { return s.add(ctx, f) }
	if len(o.Paths) > 0 {
		return env.First(m.eachFile(ctx, o.Paths, r, visit), s.flush(ctx))
	}
	var at position
	if resume {
		if err := m.dir.Note(positionNote, &at); err != nil {
			return err
		}
		*r = at.Report
	}
	saved := time.Now()
	s.passed = func(f *inode.File) error {
		if at = (position{f.Ino + 1, *r}); !resume || time.Since(saved) < savePosition {
			return nil
		}
		saved = time.Now()
		return m.dir.SetNote(positionNote, &at)
	}
	err := env.First(walk{Tasks: m, first: at.Next, report: r, visit: visit}.run(ctx), s.flush(ctx))
	if err == nil {
		at = position{}
	} else if !resume {
		return err
	}
	return env.First(err, m.dir.SetNote(positionNote, &at))
}

// scrubber scrubs files in their order. It reads the small files of a batch first, and together.
type scrubber struct {
	*Tasks
	pace      func(int) error
	report    *env.Report
	afterLoss bool
	limit     int64                   // the bytes that end a batch, which the rate allows within a second
	passed    func(*inode.File) error // is called after each file

	batch     []*inode.File
	bytes     int64
	unchecked int // files that may be lost, and have no copy of their present data
}

func (s *scrubber) add(ctx context.Context, f *inode.File) error {
	s.batch = append(s.batch, f)
	s.bytes = env.SumOf(s.bytes, min(f.Online, f.Size)+int64(f.Weight()))
	if len(s.batch) < env.MaxTogether && s.bytes < s.limit {
		return nil
	}
	return s.flush(ctx)
}

func (s *scrubber) flush(ctx context.Context) error {
	batch := s.batch
	s.batch, s.bytes = nil, 0
	isRight := s.inodes.CompareSmall(ctx, slices.DeleteFunc(slices.Clone(batch), func(f *inode.File) bool {
		return !s.canScrub(f) || f.Differs() || s.afterLoss && s.lacksProof(f)
	}), s.pace)
	for _, f := range batch {
		if err := s.noteDoubt(f); err != nil {
			return err
		}
		var err error
		if isRight[f] {
			err = s.conclude(ctx, f, s.markRight(f), s.report)
		} else {
			err = s.scrubFile(ctx, f, s.pace, s.report)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if err := s.passed(f); err != nil {
			return err
		}
	}
	return nil
}

// lacksProof reports whether a file may have lost data without a scrub noticing that.
func (s *scrubber) lacksProof(f *inode.File) bool {
	return mayBeLost(f) && !f.NeedsDecision() && !s.inodes.CanCompareAll(f)
}

// noteDoubt counts a file that lacks a proof, or marks it as damaged after a loss.
func (s *scrubber) noteDoubt(f *inode.File) error {
	switch {
	case !s.lacksProof(f):
	case s.afterLoss:
		return s.inodes.Distrust(f)
	case len(s.inodes.ComparableCopies(f)) == 0:
		s.unchecked++
	}
	return nil
}

// warnOfUnchecked tells the administrator that the damage may have hit more files than it shows.
func (m *Tasks) warnOfUnchecked(files int, r *env.Report) {
	if files > 0 && r.Objects+r.Failed > 0 {
		m.env.Log.Warn("the scrub could not check files that have no copy of their present data: if the device has "+
			"lost much, list them and hold their copies back with 'scoutfs archive scrub --after-loss'", "files", files)
	}
}

// canScrub reports whether a file has online data, and checksums or copies to compare it with.
func (m *Tasks) canScrub(f *inode.File) bool {
	hasParts := f.Online > 0 && (f.HasSums() || f.KeepsSums() || f.Differs())
	return f.HasData() && (f.Offline == 0 || hasParts) && len(m.inodes.Healing(f).Copies) > 0
}

// healFile compares a file, heals it if it has to, and removes its mark of damage.
func (m *Tasks) healFile(ctx context.Context, f *inode.File, pace func(int) error, r *env.Report) error {
	if !m.canScrub(f) {
		return inode.ErrUndecided
	}
	// Known damage may lie in a chunk without a read checksum, which only a copy can show.
	err := error(unix.EIO)
	if !f.Differs() || m.inodes.CanCompareAll(f) {
		err = m.inodes.Compare(ctx, f, pace)
	}
	if errors.Is(err, unix.EIO) && ctx.Err() == nil { // the data differs, or the device cannot read it
		// The mark keeps the file from being released, and has an agent continue after a kill.
		if err = m.markDiffers(f, true); err == nil {
			err = m.heal(ctx, f, pace, r)
		}
	}
	if err != nil {
		return err
	}
	return m.markRight(f)
}

// markRight updates the marks of a file whose data has its checksums.
func (m *Tasks) markRight(f *inode.File) error {
	switch {
	case f.NeedsDecision():
		return inode.ErrUndecided
	case f.LacksSums() && !f.Differs(): // the comparison has added them
		return m.inodes.Settle(f)
	}
	return m.markDiffers(f, false)
}

// scrubFile reports what is wrong with a file. It returns only the error of ctx.
func (m *Tasks) scrubFile(ctx context.Context, f *inode.File, pace func(int) error, r *env.Report) error {
	if !m.canScrub(f) && !f.Differs() {
		return nil
	}
	return m.conclude(ctx, f, m.healFile(ctx, f, pace, r), r)
}

// conclude reports the result for a file. It returns only the error of ctx.
func (m *Tasks) conclude(ctx context.Context, f *inode.File, err error, r *env.Report) error {
	if err != nil && err != unix.ESTALE && f.Differs() {
		m.settleFailure(r)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil && f.Offline > 0:
		m.env.Done(ctx, r, f.Ino, min(f.Online, f.Size), min(f.Online, f.DataBytes()))
	case err == nil:
		m.env.Done(ctx, r, f.Ino, f.Size, f.DataBytes())
	case err == unix.ESTALE: // the file has another version by now, or is released or deleted
	case err == inode.ErrUndecided:
		m.env.Fail(r, "a file cannot be checked", f.Path(), err)
	case errors.Is(err, objects.ErrCold):
		m.env.Fail(r, "a damaged file is healed when the store has fetched its copy", f.Path(), err)
	default:
		m.env.Fail(r, "cannot scrub a file", f.Path(), err)
	}
	return nil
}

// heal has a damaged file recalled, and reads it again.
func (m *Tasks) heal(ctx context.Context, f *inode.File, pace func(int) error, r *env.Report) error {
	if err := m.env.FlushPages(); err != nil { // stores to a mapping make a new version
		return err
	}
	hasReplaced, err := m.recaller.Heal(ctx, f, pace)
	if err == nil {
		err = m.inodes.Compare(ctx, f, pace)
	}
	if errors.Is(err, unix.EIO) {
		err = cmp.Or(m.inodes.MarkUnhealable(f), err)
	}
	if err == nil && hasReplaced {
		m.env.Add(r, env.Report{Objects: 1})
	}
	return err
}

// markDiffers also sets the state of the file, by which agents find it.
func (m *Tasks) markDiffers(f *inode.File, differs bool) error {
	if differs == f.Differs() {
		return nil
	}
	if err := m.inodes.MarkDiffers(f, differs); err != nil {
		return err
	}
	return m.inodes.Settle(f)
}

// HealMarked scrubs the files whose online data was found to differ from their copies, unless the
// policy switches scrubs off. One goroutine may call it.
func (m *Tasks) HealMarked(ctx context.Context) error {
	if err := m.recaller.ForgetFindings(); err != nil || interval(m.dir.Policy(), "scrub") == 0 {
		return err
	}
	ctx = activity.WithCause(ctx, activity.Cause{Name: "scrub", IsAside: true})
	pace, retries := pacer(ctx, m.scrubRate()), make(map[format.Ino]time.Time)
	defer func() { m.retries = retries }()
	return m.env.Volume.Search(inode.StateMark(inode.Damaged), func(inos []format.Ino) error {
		for f, err := range m.inodes.Each(inos, inode.Brief) {
			if err != nil || !f.Differs() || f.NeedsDecision() { // the dump reports inodes that cannot be read
				continue
			}
			next := m.retries[f.Ino]
			if start := time.Now(); !start.Before(next) {
				if err := m.scrubFile(ctx, f, pace, new(env.Report)); err != nil {
					return err
				}
				next = time.Now().Add(max(retryHeal, 10*time.Since(start)))
			}
			if f.Differs() && len(retries) < maxRetries {
				retries[f.Ino] = next
			}
		}
		return ctx.Err()
	})
}
