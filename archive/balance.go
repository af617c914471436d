// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"path"
	"slices"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// A status compares a source and the volume anew only within these limits.
const (
	maxQuickEntries = 100_000
	maxQuickTime    = 10 * time.Second
)

// balance is the part of a reconciliation for one source.
type balance struct {
	*reconciliation
	status  SourceStatus
	epoch   string
	ledgers []*ledger.Ledger
	counts  map[ledger.Kind]int64
	lineage []string
}

// contains reports whether another source is the same storage or a part of it. Equal listings give
// it away where the addresses do not.
func (b *balance) contains(other *balance) bool {
	for _, l := range b.ledgers {
		isTwin := func(o *ledger.Ledger) bool { return o.Digest == l.Digest }
		if l.Digest.Objects > 0 && slices.ContainsFunc(other.ledgers, isTwin) {
			return true
		}
	}
	return len(b.lineage) > 0 && slices.Contains(other.lineage, b.lineage[0])
}

// isFree is the rule by which a source can be switched off, unless it shares its storage.
func (b *balance) isFree() bool { return b.seemsFree() && b.status.AsOf.IsZero() }

// seemsFree reports whether nothing that is known keeps the source.
func (b *balance) seemsFree() bool {
	for kind, n := range b.counts {
		if n > 0 && kind.IsObstacle() {
			return false
		}
	}
	return b.arrived() > 0 && b.status.Files == 0 && !b.status.IsEstimate
}

func (b *balance) arrived() int64 { return b.status.Arrived - b.counts[ledger.Deleted] }

func (b *balance) verdict() SourceStatus {
	s, n := b.status, b.counts
	s.CanSwitchOff = b.isFree() && s.SharesWith == ""
	s.IsUnchecked = b.seemsFree() && !b.isFree()
	s.Arrived = max(b.arrived(), 0)
	s.Differences = DifferenceCounts{
		Incomplete: n[ledger.Incomplete], Changed: n[ledger.Changed], Failed: n[ledger.Failed],
		Conflict: n[ledger.Conflict], Skipped: n[ledger.Skipped], Hidden: n[ledger.Hidden],
		Unlisted: n[ledger.Unlisted], Vanished: n[ledger.Vanished], Absent: n[ledger.Absent],
		Damaged: n[ledger.Damaged], Deleted: n[ledger.Deleted], Excluded: n[ledger.Excluded],
		Settled: n[ledger.Settled],
	}
	return s
}

func (b *balance) isThorough() bool {
	return b.found != nil && cmp.Or(b.options.Source, b.status.Name) == b.status.Name
}

func (b *balance) isFinished(l *ledger.Ledger) bool { return l.Epoch != "" && l.Epoch == b.epoch }

func (b *balance) judge(ctx context.Context) error {
	// The order matters: an import commits its files before it finishes its ledger.
	if err := env.First(b.openLedgers(), b.countDependants(source.Prefix+b.status.Name, &b.status)); err != nil {
		return err
	}
	if len(b.ledgers) == 0 {
		b.counts[ledger.Incomplete]++
		b.report(ledger.Incomplete, ".", "the volume has no record of an import, as after a restore")
	}
	var entries int64
	for _, l := range b.ledgers {
		entries += max(l.Digest.Objects, l.Files)
		b.add(l, 1)
		// An import that has never finished has no time, and a zero AsOf would mean "just now".
		if !l.Began.IsZero() && (b.status.AsOf.IsZero() || l.Began.Before(b.status.AsOf)) {
			b.status.AsOf = l.Began
		}
	}
	if !b.isThorough() && !b.seemsFree() {
		return nil
	}
	if err := b.findDamaged(); err != nil || !b.isThorough() && entries > maxQuickEntries {
		return err
	}
	if !b.isThorough() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, maxQuickTime)
		defer cancel()
	}
	isCurrent := true
	for _, l := range b.ledgers {
		b.add(l, -1)
		err := b.audit(ctx, l)
		isCompared := err == nil && b.relist(ctx, l)
		if err == nil {
			err = b.reportRun(l)
		}
		b.add(l, 1)
		if err != nil && (b.isThorough() || ctx.Err() == nil) {
			return err
		}
		isCurrent = isCurrent && isCompared
	}
	if isCurrent {
		b.status.AsOf = time.Time{}
	}
	return nil
}

// openLedgers finds the ledgers that count.
func (b *balance) openLedgers() error {
	var last lastImport
	all, err := ledger.OfSource(b.Env, b.Dir, b.status.Name)
	if err := env.First(err, b.Dir.Note(importNote(b.status.Name), &last)); err != nil {
		return err
	}
	b.epoch = last.Epoch
	b.status.IsImported = last.IsWhole
	b.status.Skipped = last.Skipped
	for _, l := range all {
		isGone := false
		if l.Top == format.RootIno {
			l.Dir = "."
		} else if l.Top != 0 {
			dir, err := b.Env.Volume.Path(l.Top)
			isGone = env.IsGone(err)
			l.Dir = cmp.Or(container.Name(dir), l.Dir)
		}
		isReplaced := slices.ContainsFunc(all, func(o *ledger.Ledger) bool {
			if l.Form == ledger.Coverage { // an import without a list answers for all objects
				return (o.Form == ledger.Objects || o.Form == ledger.Tars) && !o.IsGivenUp &&
					o.Counts[ledger.Excluded] == 0
			}
			return l.Form == ledger.Old && o.Form != ledger.Old && (o.Top == l.Top || isGone)
		})
		if !isReplaced {
			b.ledgers = append(b.ledgers, l)
		}
	}
	return nil
}

// stateOf returns what is wrong with the last run of a ledger as a whole, or "".
func (b *balance) stateOf(l *ledger.Ledger) (_ ledger.Kind, why string) {
	switch {
	case l.IsGivenUp && b.epoch != "":
		return ledger.Settled, "this import was given up"
	case l.Form == ledger.Old || l.Epoch != "" && !b.isFinished(l):
		return ledger.Incomplete, "release 0.4 has not recorded what its import left out"
	case !b.isFinished(l):
		return ledger.Incomplete, "the import still runs, or was interrupted"
	case l.HasChanged:
		return ledger.Changed, "the source has changed since the import began"
	}
	return "", ""
}

// add adds the summary of a ledger to the counts, or takes it away if sign is -1.
func (b *balance) add(l *ledger.Ledger, sign int64) {
	if kind, _ := b.stateOf(l); kind != "" {
		b.counts[kind] += sign
	}
	for kind, n := range l.Counts {
		b.counts[kind] += sign * n
	}
	b.status.Arrived += sign * l.Files
}

// relist compares the source with the digest of a ledger, and reports whether that was possible.
func (b *balance) relist(ctx context.Context, l *ledger.Ledger) bool {
	if kind, _ := b.stateOf(l); kind != "" || l.Form == ledger.Lists {
		return true
	}
	from, err := b.Env.OpenSource(ctx, b.status.Address, objects.Options{})
	if err == nil {
		l.HasChanged, err = listing.HasChanged(ctx, from, l.Scope, l.Digest)
	}
	if l.HasChanged { // a later status may not be able to look
		_ = l.SaveChanged() // the mount may be read-only
	}
	if err != nil && b.isThorough() {
		b.Env.Log.Warn("cannot list a source, so changes since its last import are unknown: check its address",
			"source", b.status.Name, "err", err)
	}
	// If the import of a list could not list the source either, that is a difference of its own.
	return err == nil || l.Form == ledger.Coverage && l.Digest == (ledger.Digest{})
}

// reportRun reports and settles what is wrong with the last run of a ledger.
func (b *balance) reportRun(l *ledger.Ledger) error {
	kind, why := b.stateOf(l)
	if kind == "" || !b.report(kind, string(l.Dir), why) {
		return nil
	}
	l.IsGivenUp = true
	b.hasGivenUpRun = true
	return l.SaveSummary()
}

// audit reports and settles the records of a ledger, and counts the files that users have deleted.
func (b *balance) audit(ctx context.Context, l *ledger.Ledger) error {
	if l.Form == ledger.Old {
		return nil
	}
	space := spill.New(b.Env.Spill)
	defer space.Close()
	defer l.Unload()
	counted := l.End
	if err := l.Load(ctx, space); err != nil {
		return err
	}
	before, dir := b.settled, string(l.Dir)
	if l.End > counted && b.isFinished(l) && (b.options.Keep || b.options.GiveUp) {
		b.settled++ // an interrupted command has settled records, but has not saved their counts
	}
	err := importer.New(b.Env, b.Dir, nil, b.Inodes).Audit(ctx, l, dir, func(r ledger.Record) {
		if r.Kind == ledger.Deleted {
			b.counts[r.Kind]++
		}
		why := r.Why
		if r.IsSettled {
			why = cmp.Or(why, string(r.Kind))
		}
		// A name that has failed may lead upwards.
		if b.report(r.CountsAs(), path.Join(dir, path.Join("/", r.Name)), why) {
			r.IsSettled = true
			l.Put(r)
		}
	})
	if err != nil || b.settled == before {
		return err
	}
	return l.Save()
}

// findDamaged looks for the files of the source whose data cannot be read. A file that has dropped
// its origin counts for the sources that were imported into its directory.
func (b *balance) findDamaged() error {
	from := source.Prefix + b.status.Name
	return b.Env.Volume.Search(inode.StateMark(inode.Damaged), func(inos []format.Ino) error {
		for f, err := range b.Inodes.Each(inos, inode.Brief) {
			if err != nil {
				return err
			}
			isGood := func(c container.Copy) bool { return c.Version == f.Version && f.Trust(&c) != inode.Bad }
			isAbove := func(l *ledger.Ledger) bool { return inode.IsBelow(f.Path(), string(l.Dir)) }
			isOfSource := f.DependsOn(from) ||
				f.IsImported() && !f.HasOrigin() && slices.ContainsFunc(b.ledgers, isAbove)
			if isOfSource && f.Offline > 0 && !slices.ContainsFunc(f.Copies, isGood) {
				b.counts[ledger.Damaged]++
				b.report(ledger.Damaged, f.Path(), "it has no good copy")
			}
		}
		return nil
	})
}

// report passes on a difference if the options choose it, and returns whether they settle it.
func (b *balance) report(kind ledger.Kind, name, why string) (isSettled bool) {
	o := &b.options
	isChosen := len(b.tops) == 0 ||
		slices.ContainsFunc(b.tops, func(top string) bool { return inode.IsBelow(name, top) })
	if !b.isThorough() || !isChosen || o.Kind != "" && o.Kind != string(kind) {
		return false
	}
	switch kind {
	case ledger.Conflict, ledger.Vanished, ledger.Absent:
		isSettled = o.Keep
	case ledger.Failed, ledger.Skipped, ledger.Hidden, ledger.Unlisted:
		isSettled = o.GiveUp
	case ledger.Incomplete, ledger.Changed:
		isSettled = o.GiveUp && o.Kind != "" && b.epoch != "" && len(b.ledgers) > 0
	}
	if isSettled {
		b.settled++
		why = cmp.Or(why, string(kind))
		kind = ledger.Settled
	}
	b.found(Difference{b.status.Name, string(kind), path.Join(b.Env.Volume.Dir(), name), why})
	return isSettled
}
