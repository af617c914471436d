// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/text"
	"scoutfs/format"
)

// Version is contents that a file has had, and that an undelete can bring back.
type Version struct {
	Time         time.Time  // since when the archive has known these contents at Path
	Path         string     // the path on the host at that time
	Size         int64      // bytes
	Modified     time.Time  // mtime
	Ino          format.Ino // the file that had these contents
	DataVersion  uint64
	Destinations []string // the destinations that have a copy
	IsCurrent    bool     // the file at the path has them now
	IsMixed      bool     // they come from a mixed copy
}

type versionID struct {
	ino     format.Ino
	version uint64
}

// sighting is the entry by which a version is listed.
type sighting struct {
	*container.Entry
	link     container.Link
	isAtPath bool
}

// isBetter prefers an entry with the path, and then the first one.
func (s sighting) isBetter(other sighting) bool {
	if s.isAtPath != other.isAtPath {
		return s.isAtPath
	}
	return catalog.NewestFirst(s.Entry, other.Entry) > 0
}

// Versions returns the contents of the regular files that have had a path from the root, and those
// that the file at the path had under other names. The oldest come first. The restorer need not be
// a worker.
func (m *Restorer) Versions(ctx context.Context, q Request, r *env.Report) (list []Version, _ error) {
	v, top := m.env.Volume, q.Path
	mount := q.User.mountOf(v)
	now, err := inode.Resolve(v, top)
	switch {
	case env.Is(err, unix.ENOENT, unix.ENOTDIR, unix.ESTALE):
		now.Ino = 0
	case err != nil:
		return nil, env.Wrap(err, "%s", filepath.Join(mount, top))
	case now.Type() == unix.S_IFDIR:
		return nil, fmt.Errorf("%s is a directory: name a file, or list a tree with 'scoutfs archive undelete -n "+
			"--at TIME --to DIR': %w", filepath.Join(mount, top), text.Explained(unix.EISDIR))
	}
	branches, err := catalog.Branches(m.state, m.destinations)
	if err != nil {
		return nil, err
	}
	failures, finish := q.User.timelineReport(m.env, r)
	defer finish()
	for _, branch := range branches {
		found, err := m.versionsIn(ctx, branch, q, now.Ino, failures)
		if err != nil {
			return nil, err
		}
		list = append(list, slices.DeleteFunc(found, func(x Version) bool {
			return slices.ContainsFunc(list, x.hasSameContents) // branches share what is before the fork
		})...)
	}
	if len(branches) > 1 { // only the clocks order different branches
		slices.SortStableFunc(list, func(x, y Version) int { return x.Time.Compare(y.Time) })
	}
	return list, nil
}

func (x Version) hasSameContents(y Version) bool {
	return x.DataVersion == y.DataVersion && x.Size == y.Size && x.Modified.Equal(y.Modified)
}

// versionsIn returns the versions that one branch has. now is the file at the path, or 0.
func (m *Restorer) versionsIn(
	ctx context.Context, branch catalog.Branch, q Request, now format.Ino, failures *env.Report,
) (list []Version, _ error) {
	v := m.env.Volume
	timeline, err := m.openTimeline(ctx, branch, failures)
	if err != nil {
		return nil, err
	}
	defer timeline.Close()
	timeline.DatesByObjects = true
	t, err := newLocator(v, q.Path, timeline)
	if err != nil {
		return nil, err
	}
	if timeline.IsAbandoned() {
		now = 0
	}
	var first map[versionID]sighting
	var known *catalog.Entries
	err = timeline.Search(ctx, func() (err error) {
		first, known, err = findVersions(ctx, timeline, t, now, q.User)
		return err
	})
	if err != nil {
		return nil, err
	}
	attrs, _ := v.Attrs(now) // without them, no version is the current one
	oldestFirst := func(x, y sighting) int { return catalog.NewestFirst(y.Entry, x.Entry) }
	for _, s := range slices.SortedFunc(maps.Values(first), oldestFirst) {
		if all := known.Get(s.Ino); all != nil {
			s.Copies, s.Xattrs = all.Copies, all.Xattrs // the newest marks say which copies dissent
		}
		s.Copies = slices.DeleteFunc(s.Copies, func(c container.Copy) bool { return c.Version != s.Version })
		if _, err := timeline.ChooseVersion(ctx, s.Entry); err != nil {
			continue
		}
		x := s.describe(q.User.mountOf(v), timeline.KnownFrom(s.Entry))
		x.IsCurrent = s.Ino == now && s.Size == attrs.Size && (s.Size == 0 || s.Version == attrs.Version)
		list = append(list, x)
	}
	return list, timeline.Err()
}

func findVersions(
	ctx context.Context, timeline *catalog.Timeline, t *locator, now format.Ino, user *User,
) (map[versionID]sighting, *catalog.Entries, error) {
	t.begin(timeline.Directories(ctx, t.isGone))
	q, _, err := t.descend(true)
	if err != nil {
		return nil, nil, err
	}
	isAtPath := func(l container.Link) bool {
		return string(l.Path) == t.topPath || q.Has(l) && t.of(l).path == t.topPath
	}
	inodes := timeline.NewInodes()
	if now != 0 {
		inodes.Add(now)
	}
	timeline.Files(ctx, q, func(e *container.Entry) bool {
		if slices.ContainsFunc(e.Links, isAtPath) {
			inodes.Add(e.Ino)
		}
		return false
	}, nil)
	first, known := make(map[versionID]sighting), timeline.NewSet()
	timeline.EntriesOf(ctx, inodes, func(e *container.Entry) {
		if e.Type() != unix.S_IFREG || len(e.Links) == 0 {
			return
		}
		i := slices.IndexFunc(e.Links, isAtPath)
		s, id := sighting{new(*e), e.Links[max(i, 0)], i >= 0}, versionID{e.Ino, e.Version}
		s.Links, s.Xattrs, s.Copies = nil, nil, nil
		if old, ok := first[id]; user.owns(e) && (s.isAtPath || e.Ino == now) && (!ok || s.isBetter(old)) {
			first[id] = s
		}
		known.Add(e)
	})
	view := user.sightOf(t, func(format.Ino) bool { return false })
	maps.DeleteFunc(first, func(_ versionID, s sighting) bool { return view.hides(s.link) })
	return first, known, nil
}

func (s sighting) describe(mount string, from time.Time) Version {
	x := Version{
		Time: from, Path: filepath.Join(mount, string(s.link.Path)), Size: s.Size,
		Modified: time.Unix(s.Mtime[0], s.Mtime[1]), Ino: s.Ino, DataVersion: s.Version,
		IsMixed: inode.IsMixed(s.Entry),
	}
	for _, c := range s.Copies {
		x.Destinations = append(x.Destinations, c.Destination)
	}
	slices.Sort(x.Destinations)
	x.Destinations = slices.Compact(x.Destinations)
	return x
}
