// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/listing"
	"scoutfs/archive/internal/source"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
)

// ImportReport is the outcome of an import. Its counts of files count each hard link.
type ImportReport struct {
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
}

// importer is one import.
type importer struct {
	*builder
	listing.Request
	result  ImportReport
	ledger  ledger
	project uint64 // the project of the top directory, which all inodes get

	listedDirs *spill.Map // items, by name
	foundDirs  *spill.Map // see [importer.dirOf]
	lastDir    foundDir
	firstNames *spill.Map // the first name of each group of hard links
}

// progressPause is the time between two lines of progress in the log.
const progressPause = 30 * time.Second

// Import makes the files of the source with a name. q.Dir is a path from the root. For a dry run
// the restorer need not be a worker.
func (m *Restorer) Import(
	ctx context.Context, name string, from source.Source, q listing.Request,
) (ImportReport, error) {
	var r env.Report
	// The builder is that of a restore, and needs a timeline. An import reads no dump, so its
	// timeline is empty.
	none := catalog.NewTimeline(m.env, 0, &r)
	defer none.Close()
	newMap := none.Space.NewMap
	b := &importer{
		builder: m.newBuilder(ctx, none, &r), Request: q, ledger: ledger{Restorer: m, prints: newMap()},
		listedDirs: newMap(), foundDirs: newMap(), firstNames: newMap(), result: ImportReport{Source: name},
	}
	if b.Progress == nil {
		b.Progress = b.logProgress()
	}
	l := listing.Lister{
		Request: b.Request, Env: m.env, Source: from, SourceName: name, Space: none.Space,
		Fail: b.refuse, Skip: b.skip, Emit: b.take,
	}
	err := b.findTop()
	if err == nil {
		err = l.Run(ctx)
	}
	if err == nil {
		b.flush()
		b.finishDirs()
	}
	b.result.Time = m.env.Now()
	b.result.Failed = r.Failed
	b.result.Error = r.Error
	return b.result, env.First(err, b.stopped(), b.ledger.flush())
}

func (b *importer) logProgress() func() {
	last, entries := time.Now(), 0
	return func() {
		entries++
		if time.Since(last) >= progressPause {
			last = time.Now()
			b.env.Log.Info("importing", "steps", entries, "files", b.result.Files, "bytes", b.result.Bytes)
		}
	}
}

func (b *importer) refuse(what string, why error) {
	if b.stopped() != nil {
		return
	}
	b.env.Log.Error("cannot import a file: fix the cause and repeat the import", "name", what, "err", why)
	b.env.Add(b.report, env.Report{Failed: 1, Error: fmt.Sprintf("%.1000s: %.1000s", what, why)})
	if env.Is(why, unix.ENOSPC, unix.ENOTCONN, unix.EROFS) {
		b.fatal = why
	}
}

func (b *importer) skip(what string, why error) {
	b.env.Log.Warn("the import skips a file", "name", what, "why", why)
	b.result.Skipped++
}

// conclude notes an item that the volume has now, or says why it has not.
func (b *importer) conclude(it *listing.Item, err error) {
	switch {
	case err == errUsers:
		b.skip(it.Label(), err)
	case err != nil:
		b.refuse(it.Label(), err)
	case !b.DryRun && b.fatal == nil && b.ledger.get(it.Name) != it.Print:
		b.fatal = b.ledger.add(it.Name, it.Print)
	}
}

func (b *importer) countFile(it *listing.Item) {
	b.result.Files++
	b.result.Bytes = env.SumOf(b.result.Bytes, it.Size)
}

// take makes an item, at the latest in the next flush.
func (b *importer) take(it *listing.Item) error {
	b.Progress()
	it.Crtime = source.TimeOf(b.env.Now())
	it.Project = b.project
	known := b.ledger.get(it.Name)
	if err := b.stopped(); err != nil {
		return err
	}
	switch isDone := known == it.Print && !b.Again; {
	case isDir(&it.Entry):
		b.takeDir(it, isDone)
	case isDone:
		b.result.Unchanged++
	case known != 0 || !b.importSoon(it):
		if it.HasData() || it.Group != "" { // the numbers of the inodes keep the order of the source
			b.flush()
		}
		b.conclude(it, b.importAlone(it))
	}
	if it.Group != "" && !b.firstNames.Has(string(it.Group)) {
		b.firstNames.Put(string(it.Group), string(it.Name))
	}
	return b.stopped()
}

// itemShortcut returns nil for an item that cannot be made with a single call of the volume.
func (b *importer) itemShortcut(it *listing.Item, at spot) *queued {
	if b.DryRun || !isPlain(&it.Entry) || b.isFirstWithData(&it.Entry) {
		return nil
	}
	q := newQueued(&it.Entry, at)
	if q == nil || !q.whole.AddXattr(inode.ImportXattr, []byte(b.receiptOf(it, stateOf(it.Entry)).String()), false) {
		return nil
	}
	return q
}

// importSoon queues a new item for a batch, which makes many inodes with one request. It returns
// false if the item needs [importer.importAlone].
func (b *importer) importSoon(it *listing.Item) bool {
	at, err := b.spotOf(it.Name)
	if err != nil || it.Group != "" && b.firstNames.Has(string(it.Group)) {
		return false
	}
	q := b.itemShortcut(it, at)
	if q == nil {
		return false
	}
	b.enqueue(q, func(*queued) {
		b.countFile(it)
		b.conclude(it, nil)
	}, func() { b.conclude(it, b.importAlone(it)) })
	return true
}

// importAlone makes an item that is no directory outside of a batch, and deals with a file that has
// its name already.
func (b *importer) importAlone(it *listing.Item) error {
	at, err := b.spotOf(it.Name)
	if err != nil {
		return err
	}
	old, err := b.holderOf(it, at)
	switch {
	case err != nil:
		return err
	case old == nil:
	case isDir(&old.Entry) && old.receipt != (receipt{}):
		return errors.New("an imported directory has its name")
	case old.print == it.Print && !(b.Again && old.hasOtherOrigin(it)):
		b.result.Unchanged++
		return nil
	case b.List != nil && old.receipt == (receipt{}) && old.Offline > 0 && it.HasData():
		return b.adopt(it, old.File)
	case b.Tar && b.isReplaceable(it, old) && it.Mtime[0] < old.Mtime[0]: // a later tar file is missing or cold
		b.skip(it.Label(), errors.New("an earlier import has found a newer member of this name"))
		return nil
	default:
		if err := b.removeOld(it, at, old); err != nil {
			return err
		}
		b.result.Replaced++
	}
	if first := b.firstOf(it); first != 0 {
		err = b.env.Volume.Link(first, at.dir.ino, at.name)
	} else {
		_, err = b.makeItem(it, at)
	}
	if err == nil {
		b.countFile(it)
	}
	return err
}

// firstOf returns the inode that an earlier name of an item has got, unless a user has changed it.
func (b *importer) firstOf(it *listing.Item) format.Ino {
	name, ok := b.firstNames.Get(string(it.Group))
	if !ok || b.DryRun {
		return 0
	}
	if st, err := inode.Resolve(b.env.Volume, path.Join(b.Dir, name)); err == nil {
		if h, _ := b.examine(st.Ino); h != nil && h.print == it.Print && h.isUntouched() {
			return h.Ino
		}
	}
	b.firstNames.Put(string(it.Group), string(it.Name))
	return 0
}

// makeItem makes an inode with its receipt. It never replaces another.
func (b *importer) makeItem(it *listing.Item, at spot) (format.Ino, error) {
	if b.DryRun {
		return 0, nil
	}
	if q := b.itemShortcut(it, at); q != nil {
		b.recreate([]*queued{q})
		if q.ino != 0 {
			return q.ino, nil
		}
	}
	return b.create(&it.Entry, at, func(ino format.Ino) error { return b.sign(it, ino) })
}
