// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
	"scoutfs/internal/base/text"
)

const originNote = "restoring_from"

// Origin is the state of an archive from which a restore has begun. A later restore into the same
// volume only adds what is missing, so it cannot bring the volume to another state.
type Origin struct {
	Fsid         uint64    `json:"fsid"` // 0 if a release up to 0.3 has begun the restore
	Dump         string    `json:"dump"`
	Seq          uint64    `json:"seq"`          // the Seq of the newest entry
	Seen         int64     `json:"seen"`         // the greatest Seen of all entries
	Destinations []string  `json:"destinations"` // the destinations that were read without a failure
	Began        time.Time `json:"began"`
}

// OriginOf returns the state of the catalog of a volume. r has the failures of its loading.
func (from *Destinations) OriginOf(c *catalog.Catalog, fsid uint64, began time.Time, r *env.Report) (Origin, error) {
	o := Origin{Fsid: fsid, Began: began}
	if r.Failed == 0 {
		o.Destinations = slices.Sorted(maps.Keys(from.Stores))
	}
	if c.Dump != nil {
		o.Dump = c.Dump.ID
	}
	for e := range c.Entries.All() {
		o.Seq = max(o.Seq, e.Seq)
		o.Seen = max(o.Seen, e.Seen)
	}
	return o, c.Err()
}

// Save notes the origin of a first restore.
func (o Origin) Save(dir *state.Dir) error { return dir.SetNote(originNote, o) }

// CheckRepeat fails unless a restore from o continues the one that the volume has begun.
func (o Origin) CheckRepeat(e *env.Env, dir *state.Dir) error {
	var first Origin
	if err := env.First(dir.Note("since", &first.Began), dir.Note(originNote, &first)); err != nil {
		return err
	}
	if o.Fsid == e.Volume.Fsid() || o.continues(first) { // the former after an interrupted take-over
		return nil
	}
	return fmt.Errorf("%s has the files of an earlier restore, and the archive has changed since: "+
		"restore into a new volume: %w", e.Volume.Dir(), text.Explained(unix.ENOTEMPTY))
}

func (o Origin) continues(first Origin) bool {
	if first.Fsid != 0 && (o.Fsid != first.Fsid || o.Dump != first.Dump) {
		return false
	}
	if o.Seq <= first.Seq && o.Seen <= first.Seen {
		return true
	}
	// Only the clocks can tell whether an entry is new that the first restore could not read.
	isAdded := func(name string) bool { return !slices.Contains(first.Destinations, name) }
	readsMore := first.Destinations == nil || slices.ContainsFunc(o.Destinations, isAdded)
	return readsMore && time.Unix(0, o.Seen).Before(first.Began)
}

var errOutdated = errors.New("an earlier restore has made it from an older record: remove it, or use a new volume")

// checkCurrent fails if an earlier run, which could read less, has made an inode in an older state.
func (b *rebuild) checkCurrent(ino format.Ino, e container.Entry) error {
	now, err := b.env.Volume.Attrs(ino)
	if err != nil {
		return err
	}
	if _, err := b.timeline.ChooseVersion(b.ctx, &e); err != nil {
		return err
	}
	if e.HasData() && now.Version < e.Version {
		return errOutdated
	}
	return nil
}
