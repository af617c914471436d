// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// The first copy of an imported file is in no job, since jobs have no order. An import makes the
// inodes in the order of the source, and one worker goes through them by their numbers. The other
// destinations then copy from that first copy, so the source is read once.

// A pass asks for so much cold data at most, and leaves the rest to a later one.
const maxColdFiles, maxColdBytes = 100_000, 1 << 40

// retryDamaged is how often an agent looks whether changed or vanished files are back.
const retryDamaged = 24 * time.Hour

// searchPauses is how many times as long as its search a drain rests if it has found nothing to do.
const searchPauses = 50

// Drain gives their first copies to the files of one source, so that the source can be switched off
// in the end.
type Drain struct {
	*Copier
	from    string    // the source as origins name it: [source.Prefix] and its name
	anyAge  bool      // the drain is part of `run --now`, for which a cold file is a failure
	retried time.Time // when a pass has last tried the damaged origins
	next    time.Time // when the next pass is due
}

// NewDrain returns the drain of a source, which is an element of [destination.Set.Sources].
func (c *Copier) NewDrain(from string) *Drain { return &Drain{Copier: c, from: from} }

// drainPass goes through the files once.
type drainPass struct {
	*Drain
	report       *env.Report
	triesDamaged bool

	waiting    map[string][]format.Ino // the files to copy at the next flush, keyed by destination
	files      int                     // the number of files in waiting
	last       source.Locator          // where the source has the file that was added last
	cold       env.Report              // counts the files that the source has been asked to fetch
	failure    error                   // a failure that counts against the source, and not against one file
	copying    time.Duration           // the time spent on copying, as opposed to searching
	isRequired bool                    // some file has only the source
}

// awaitsDrain reports whether a [Drain] will find a file.
func (c *Copier) awaitsDrain(f *inode.File) bool {
	o := f.Origin()
	return o != nil && c.dir.Policy().Sources()[source.Name(o.Destination)] != ""
}

// drainAll does a pass for each source.
func (c *Copier) drainAll(ctx context.Context, anyAge bool, r *env.Report) error {
	for _, from := range c.destinations.Sources() {
		if err := c.worker.CatchUp(ctx); err != nil { // a search finds only what is committed
			return err
		}
		p := drainPass{Drain: &Drain{Copier: c, from: from, anyAge: anyAge}, report: r, triesDamaged: anyAge}
		if err := p.run(ctx); err != nil {
			return err
		}
	}
	return nil
}

// RunIfDue does a pass of an agent.
func (d *Drain) RunIfDue(ctx context.Context) error {
	// Nothing is written to a source. Its Writes has the backoff of the drain, apart from that of
	// recalls in Reads.
	start, health := time.Now(), d.destinations.Get(d.from)
	if start.Before(d.next) || health.Writes.Pause() > 0 || !slices.Contains(d.destinations.Sources(), d.from) {
		return nil
	}
	p := drainPass{Drain: d, report: new(env.Report), triesDamaged: start.Sub(d.retried) > retryDamaged}
	err := p.run(ctx)
	health.Writes.Note(p.failure)
	// If no file needs the source, no recall will succeed there and clear an old failure.
	if err == nil && !p.isRequired {
		health.Reads.Note(nil)
	}
	if errors.Is(p.failure, destination.ErrSourceDown) { // readers may find files missing meanwhile
		d.retried = time.Time{}
	} else if p.triesDamaged {
		d.retried = start
	}
	pause := searchPauses * (time.Since(start) - p.copying)
	if p.report.Files > 0 {
		pause = 0
		d.env.Log.Info("copied", "source", source.Name(d.from), "files", p.report.Files, "bytes", p.report.Bytes)
	} else if p.cold.Files > 0 || p.report.Failed > 0 && p.failure == nil {
		pause = time.Minute + min(10*time.Since(start), time.Hour)
	}
	d.next = time.Now().Add(min(pause, time.Hour))
	return err
}

func (p *drainPass) run(ctx context.Context) error {
	p.waiting = make(map[string][]format.Ino)
	err := p.env.Volume.Search(inode.OriginMark(p.from), func(inos []format.Ino) error {
		// Only one agent drains a source, since several would not read it in order.
		if p.worker.Defers(p.from) {
			p.isRequired = true
			return fs.SkipAll
		}
		for f, err := range p.inodes.Each(inos, inode.Brief) {
			if err != nil {
				p.inodes.Report(p.report, f.Ino, err)
			} else if err := p.add(ctx, f); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
	if err == nil {
		err = p.flush(ctx)
	}
	return env.Ignore(err, fs.SkipAll)
}

// add keeps a file for the next flush, if only the source has its data and its rule asks for a
// copy.
func (p *drainPass) add(ctx context.Context, f *inode.File) error {
	o, wanted := f.Origin(), WantedCopies(p.dir.Policy(), f)
	if o == nil || o.Destination != p.from {
		return nil
	}
	p.isRequired = true
	if len(wanted) == 0 || o.Damaged && !p.triesDamaged {
		return nil
	}
	at := source.Locate(o.Object)
	if p.files >= p.batch() || at.Medium() != p.last.Medium() {
		if err := p.flush(ctx); err != nil {
			return err
		}
	}
	// The first copy goes to the first destination of the rule that works, or to the first one if
	// none does.
	works := func(c policy.Copy) bool { return !p.destinations.Get(c.To).Writes.IsSuspect() }
	to := wanted[max(slices.IndexFunc(wanted, works), 0)].To
	p.waiting[to] = append(p.waiting[to], f.Ino)
	p.files++
	p.last = at
	return nil
}

// flush copies the files that wait. It returns [fs.SkipAll] if the pass should not go on.
func (p *drainPass) flush(ctx context.Context) error {
	defer func(start time.Time) { p.copying += time.Since(start) }(time.Now())
	for to, inos := range p.waiting {
		for len(inos) > 0 {
			r := p.newRound(firstCopy{pass: p}, to, p.report)
			inos = r.gather(ctx, inos)
			if err := r.run(ctx); err != nil {
				return err
			}
			if errors.Is(p.failure, destination.ErrSourceDown) {
				p.env.Fail(p.report, "cannot copy the files of a source", source.Name(p.from), p.failure)
				return fs.SkipAll
			}
			if p.cold.Files >= maxColdFiles || p.cold.Bytes >= maxColdBytes {
				return fs.SkipAll
			}
		}
	}
	clear(p.waiting)
	p.files = 0
	return nil
}

// failed deals with an item that cannot be copied from the source. A later pass tries it again.
func (p *drainPass) failed(it *item) {
	_, isFetch := errors.AsType[*destination.FetchError](it.err)
	switch {
	case errors.Is(it.err, destination.ErrSourceDown): // a missing mount must not damage all files
		p.failure = it.err
		return
	case errors.Is(it.err, objects.ErrCold):
		p.env.Count(&p.cold, it.Size)
		if !p.anyAge {
			return
		}
	case destination.IsLost(it.err):
		p.inodes.MarkDamaged(it.File, it.input, it.err)
	case isFetch:
		p.failure = cmp.Or(p.failure, it.err)
	}
	p.env.Fail(p.report, "cannot copy a file from its source", it.Path(), it.err)
}
