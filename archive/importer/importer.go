// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package importer makes offline files for those of a source, and keeps the ledger of that source.
package importer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/archive/source"
	"scoutfs/archive/state"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// Report is the outcome of an import. Its counts of files count each hard link.
type Report struct {
	Time        time.Time `json:"time"` // when the import finished
	Source      string    `json:"source"`
	Files       int64     `json:"files"` // files that were added, replaced or marked
	Bytes       int64     `json:"bytes"`
	Directories int64     `json:"directories"` // directories that were added
	Replaced    int64     `json:"replaced"`
	Marked      int64     `json:"marked"`    // offline files that existed, and have got an origin
	Unchanged   int64     `json:"unchanged"` // files that have not changed at the source
	Skipped     int64     `json:"skipped"`   // the log names each, and the reason
	Failed      int64     `json:"failed"`
	Error       string    `json:"error,omitempty"` // the first failure

	Updated  int64 `json:"updated"`  // files that have kept their data, and have got new attributes
	Vanished int64 `json:"vanished"` // names that the source no longer shows, and that the volume still has
	Removed  int64 `json:"removed"`  // such names that were removed
	Excluded int64 `json:"excluded"` // the files and directories that options have left out
}

// Source is the source of an import.
type Source struct {
	source.Source
	Name  string
	Epoch string // see [ledger.Summary]
	IsNew bool   // no import has used the name yet
}

// Importer imports files as one worker.
type Importer struct {
	env    *env.Env
	state  *state.Dir
	worker *state.Worker
	inodes *inode.Table
}

// New returns an importer. A dry run and an audit need no worker.
func New(e *env.Env, dir *state.Dir, w *state.Worker, inodes *inode.Table) *Importer {
	return &Importer{e, dir, w, inodes}
}

// pass is one import. It lists the source, compares the listing with the ledger, deals with the
// names that have vanished, and then with those that are new or have changed.
type pass struct {
	*Importer
	*maker.Maker
	*listing.Lister
	from    Source
	result  Report
	project uint64 // the project of the top directory, which all inodes get

	book      *ledger.Ledger // nil until the top exists
	oldPrints *ledger.OldPrints
	moved     *spill.Map // inodes that lack the names in their receipts, by the places of these names
	partial   *spill.Map // the names whose inodes have not got all of their xattrs
	plan
	links

	listedDirs *spill.Map // tasks, by name
	foundDirs  *spill.Map // see [pass.dirOf]
	lastDir    foundDir
	lastSeen   foundDir // see [pass.existingDir]
	lastParent parentNote
	closes     ledger.Closes
}

// progressPause is the time between two lines of progress in the log.
const progressPause = 30 * time.Second

// Import makes the files of a source. q.Dir is a path from the root.
func (m *Importer) Import(ctx context.Context, from Source, q listing.Request) (Report, error) {
	var r env.Report
	space := spill.New(m.env.Spill)
	defer space.Close()
	b := &pass{
		Importer: m, Maker: maker.New(ctx, m.env, m.state, m.worker, m.inodes, &r, space.Err),
		from: from, result: Report{Source: from.Name},
		Lister: &listing.Lister{Request: q, Env: m.env, Source: from.Source, SourceName: from.Name, Space: space},
		plan:   newPlan(space), links: newLinks(space),
		moved: space.NewMap(), partial: space.NewMap(), listedDirs: space.NewMap(), foundDirs: space.NewMap(),
	}
	if b.Progress == nil {
		b.Progress = b.logProgress()
	}
	err := b.run()
	if b.book != nil {
		err = env.First(err, b.book.Flush())
	}
	b.result.Time = m.env.Now()
	b.result.Failed = r.Failed
	b.result.Error = r.Error
	return b.result, err
}

func (b *pass) run() error {
	began := b.env.Now()
	if err := b.findTop(); err != nil {
		return err
	}
	if err := b.Run(b.Ctx); err != nil {
		return err
	}
	if err := b.makeTop(); err != nil {
		return err
	}
	if err := b.compare(); err != nil {
		return err
	}
	// This remark outlasts a crash, so that the import of another list does not hide the failure.
	unfinished := b.AboutList("the import of the list with " + b.FirstName + " was interrupted")
	if b.FirstName != "" {
		b.put(unfinished)
	}
	b.settleVanished()
	b.doTasks()
	b.finishDirs()
	if err := b.Stopped(); err != nil || b.DryRun {
		return err
	}
	if b.FirstName != "" {
		b.book.Drop(unfinished)
	}
	return b.finish(began)
}

// openLedger loads a ledger, and stores that a run has begun.
func (b *pass) openLedger(top format.Ino, form ledger.Form) (_ *ledger.Ledger, wasFinished bool, _ error) {
	l, err := ledger.Open(b.env, b.state, ledger.ID{Source: b.SourceName, Top: top, Form: form})
	if err != nil {
		return nil, false, err
	}
	wasFinished = l.Epoch != "" && l.Epoch == b.from.Epoch
	// A run without the option would open all files to all users.
	b.Metadata = b.Metadata || l.HasMetadata
	l.HasMetadata = b.Metadata
	l.IsReadOnly = b.DryRun
	l.Epoch = ""
	l.IsGivenUp = false
	l.Dir = container.Name(b.Dir)
	if err := l.SaveSummary(); err != nil {
		return l, wasFinished, err
	}
	return l, wasFinished, l.Load(b.Ctx, b.Space)
}

// finish stores that the ledgers describe the source.
func (b *pass) finish(began time.Time) (err error) {
	// A status that finds the summary must also find the files that depend on the source.
	if err := b.env.Volume.Commit(); err != nil {
		return err
	}
	whole := b.book // the ledger that speaks for all objects
	if b.List != nil {
		if whole, _, err = b.openLedger(0, ledger.Coverage); err != nil {
			return err
		}
		if err := b.Cover(b.Ctx, whole); err != nil {
			return err
		}
	}
	// Only two listings that agree show that the source was at rest.
	whole.HasChanged = false
	if b.Digest != whole.Digest && b.Digest.Objects > 0 {
		if whole.HasChanged, err = listing.HasChanged(b.Ctx, b.Source, b.Scope(), b.Digest); err != nil {
			return env.Wrap(err, "list the source again")
		}
	}
	if err := whole.SaveChanged(); err != nil {
		return err
	}
	whole.Scope = b.Scope()
	whole.Digest = b.Digest
	for _, l := range slices.Compact([]*ledger.Ledger{whole, b.book}) {
		l.Epoch = b.from.Epoch
		l.Began = began
		if err := l.Save(); err != nil {
			return err
		}
	}
	return b.dropReplacedLedgers()
}

// dropReplacedLedgers removes the ledgers of earlier imports of the same form into directories that
// were deleted since. This import has brought the same files again.
func (b *pass) dropReplacedLedgers() error {
	if b.List != nil {
		return nil
	}
	all, err := ledger.OfSource(b.env, b.state, b.SourceName)
	for _, l := range all {
		if l.Form == b.Form() && err == nil {
			if err = checkExists(b.env.Volume, l.Top); env.IsGone(err) {
				err = l.Remove()
			}
		}
	}
	return err
}

func (b *pass) logProgress() func() {
	last, entries := time.Now(), 0
	return func() {
		entries++
		if time.Since(last) >= progressPause {
			last = time.Now()
			b.env.Log.Info("importing", "steps", entries, "files", b.result.Files, "bytes", b.result.Bytes)
		}
	}
}

// put changes the ledger. Its failure stops the import.
func (b *pass) put(r ledger.Record) {
	b.book.Put(r)
	b.Fatal = cmp.Or(b.Fatal, b.book.Err())
}

// note records and reports a difference between the source and the volume. old is the record that
// the entry had before this run.
func (b *pass) note(r, old ledger.Record, label string) {
	r.IsSettled = old.IsSettled && old.Kind == r.Kind && old.About == r.About
	if r != old || old.HasArrived() { // see [pass.announce]
		b.put(r)
	}
	switch {
	case r.IsSettled:
	case r.Kind == ledger.Excluded:
		b.result.Excluded++
	case r.Kind == ledger.Vanished, r.Kind == ledger.Absent:
		b.env.Log.Warn("a name that the source no longer shows stays on the volume", "name", label, "why", r.Why)
		b.result.Vanished++
	case r.Kind == ledger.Failed, r.Kind == ledger.Hidden && !b.Tar && r.Why != hiddenByList:
		b.env.Log.Error("cannot import a file: fix the cause and repeat the import", "name", label, "err", r.Why)
		b.env.Add(b.Report, env.Report{Failed: 1, Error: fmt.Sprintf("%.1000s: %s", label, r.Why)})
	default:
		b.env.Log.Warn("the import skips a file", "name", label, "why", r.Why)
		b.result.Skipped++
	}
}

// arrival returns the record of an item that the volume has.
func (b *pass) arrival(it *listing.Item, ino format.Ino) ledger.Record {
	r := ledger.Record{
		Name: string(it.Name), Kind: ledger.Arrived, Object: it.Key, IsDir: maker.IsDir(&it.Entry),
		Ino: ino, Print: it.Print, Data: it.Data,
	}
	// Other names of a list may never have been objects, so they cannot vanish.
	if b.List == nil || it.Class == listing.WholeObject && it.HasData() {
		r.Mount = b.MountOf(&r)
	}
	return r
}

// conclude records the inode that has the item of a task now, or why none has.
func (b *pass) conclude(t *task, ino format.Ino, err error) {
	r := b.arrival(t.Item, ino)
	if err == nil {
		if b.partial.Has(r.Name) {
			r.Kind = ledger.Failed
			r.About = t.Print
			r.Why = "the volume has refused one of its xattrs"
		}
		b.put(r)
		return
	}
	if b.Stopped() != nil {
		return
	}
	r.Kind = ledger.Failed
	if env.Is(err, errUsers, errOlderMember, errOtherTar) {
		r.Kind = ledger.Conflict
	}
	if t.known.Print != 0 {
		r.Object = t.known.Object
	}
	r.Ino = t.known.Ino
	r.Print = t.known.Print
	r.Data = t.known.Data
	r.About = t.Print
	r.Why = fmt.Sprintf("%.1000s", err)
	b.note(r, t.known, t.Label())
	if env.Is(err, unix.ENOSPC, unix.ENOTCONN, unix.EROFS) {
		b.Fatal = err
	}
}
