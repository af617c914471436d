// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"path"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/base/spill"
	"scoutfs/client"
	"scoutfs/format"
)

// A ledger lacks names after a crash, after a restore and after an import of release 0.4. This file
// finds these names by the receipts of the inodes below the top.

// recoverLedger adds a record for each imported name that the ledger lacks.
func (b *pass) recoverLedger() error {
	found := b.Space.NewMap()
	defer found.Clear()
	level := b.Space.NewMap()
	level.Put(".", catalog.InoKey(b.book.Top))
	for isLast := false; !isLast; {
		isLast = true
		below := b.Space.NewMap()
		for name, ino := range level.Scan("") {
			isLast = false
			if err := b.readReceipts(name, format.Ino(spill.Number(ino, 0)), found, below); err != nil {
				return env.Wrap(err, "read %s", path.Join(b.Dir, name))
			}
		}
		level.Clear()
		level = below
	}
	records := func(yield func(string, *ledger.Record) bool) {
		for key, value := range found.Scan("") {
			if r, _ := ledger.Decode(value); !yield(key, &r) {
				return
			}
		}
	}
	return ledger.Join(b.book, records, func(r *ledger.Record, known ledger.Record) error {
		if r != nil && (known.Kind == "" || known.HasArrived() && !r.IsDir && known.Ino != r.Ino) {
			b.put(*r)
		}
		return b.Stopped()
	})
}

// readReceipts adds the imported names of a directory to found, and its directories to below.
func (b *pass) readReceipts(dir string, ino format.Ino, found, below *spill.Map) error {
	var batch []client.DirEntry
	flush := func() (failure error) {
		values := make([][]byte, len(batch))
		env.Together(b.env.Volume, batch, func(v env.Volume, i int, e client.DirEntry) {
			var err error
			values[i], err = v.GetXattr(e.Ino, inode.ImportXattr)
			failure = cmp.Or(failure, env.Ignore(err, unix.ENODATA, unix.ENOENT, unix.ESTALE))
		})
		for i, e := range batch {
			b.takeReceipt(path.Join(dir, e.Name), e, decodeReceipt(values[i]), found)
		}
		batch = batch[:0]
		return env.First(failure, b.Stopped())
	}
	err := b.env.Volume.ReadDir(ino, func(e client.DirEntry) error {
		b.Progress()
		if e.Type == unix.S_IFDIR && e.Ino != b.state.Ino() && len(dir) < listing.MaxPath {
			below.Put(path.Join(dir, e.Name), catalog.InoKey(e.Ino))
		}
		batch = append(batch, e)
		if len(batch) < env.MaxTogether {
			return nil
		}
		return flush()
	})
	return env.First(env.IgnoreGone(err), flush())
}

func (b *pass) takeReceipt(name string, e client.DirEntry, r receipt, found *spill.Map) {
	switch {
	case r.place == 0:
	case r.class != 0 && r.class != b.class() && (b.List == nil || r.class != listing.Described):
	case r.hasPlace(placeOf(b.SourceName, name)), r.print != 0 && r.print == b.oldPrints.Get(name):
		record := ledger.Record{Name: name, Kind: ledger.Arrived, IsDir: e.Type == unix.S_IFDIR, Ino: e.Ino}
		if !record.IsDir { // a directory may still lack its times
			record.Print = r.print
		}
		found.Put(record.Key(), record.Encode())
	default:
		b.moved.Put(spill.Key(r.place), catalog.InoKey(e.Ino))
	}
}

// recoverRecord gives a task without a record what is known of its renamed or removed file.
func (b *pass) recoverRecord(t *task) {
	t.known.Ino = inoIn(b.moved, spill.Key(placeOf(b.SourceName, t.known.Name)))
	t.known.Print = b.oldPrints.Get(t.known.Name)
	if t.known.Print != 0 {
		t.known.Kind = ledger.Arrived
	}
}
