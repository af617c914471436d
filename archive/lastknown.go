// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/base/text"
	"scoutfs/format"
)

// LastKnown returns what the destinations at some addresses last knew of inodes of the volume fsid,
// which need not be mounted. exist are ascending, and known to exist. The inodes that mayExist
// accepts count only if no dump shows that they were deleted.
//
// The entry of a file has the newest version of which the destinations have a copy, and its xattrs
// include the marks of those copies. Its Seq is 0 if a newer version is known. It has no copies if
// the destinations have none. A last entry, of inode 0, has the notes that the archive's state
// directory cannot do without.
func LastKnown(
	ctx context.Context, addresses []string, fsid uint64, exist []format.Ino, mayExist func(format.Ino) bool, o Options,
) ([]*container.Entry, error) {
	keys, err := readKeyFile(o.KeyFile)
	if err != nil {
		return nil, err
	}
	e := env.New(nil, o.Log)
	e.Keys = keys
	return lastKnown(ctx, e, absolute(addresses), fsid, exist, mayExist)
}

func lastKnown(
	ctx context.Context, e *env.Env, addresses []string, fsid uint64, exist []format.Ino,
	mayExist func(format.Ino) bool,
) ([]*container.Entry, error) {
	a := &Archive{Env: e, Dir: new(state.Dir)}
	a.Destinations = destination.NewSet(e, a.Dir)
	from, err := a.openDestinations(ctx, addresses)
	if err != nil {
		return nil, err
	}
	notes := map[string]any{"id": from.ID}
	for name := range from.Stores {
		notes[destination.RegisterPrefix+name] = false
	}
	if from.Owner.IsVolume(fsid) && uint64(from.Owner.Generation) != fsid {
		fsid = uint64(from.Owner.Generation)
		notes[state.GenerationsNote] = []uint64{fsid}
	}
	var r env.Report
	s := catalog.NewTimeline(e, fsid, &r)
	defer s.Close()
	for _, name := range slices.Sorted(maps.Keys(from.Stores)) {
		if err := s.AddStore(ctx, name, from.Stores[name]); err != nil {
			return nil, err
		}
	}
	list, dump, err := s.LastKnown(ctx, exist, mayExist)
	switch {
	case err != nil:
		return nil, err
	case dump == nil && len(list) == 0 && uint64(from.Owner.Generation) != fsid:
		return nil, fmt.Errorf("the destinations belong to the volume %016x, and know nothing of this one: %w",
			uint64(from.Owner.Generation), text.Explained(unix.EINVAL))
	}
	for _, entry := range list {
		isOlder, err := s.ChooseVersion(ctx, entry)
		if errors.Is(err, catalog.ErrNotArchived) {
			entry.Copies = nil
		} else if err != nil {
			return nil, err
		} else if isOlder {
			entry.Seq = 0
		}
		entry.Xattrs = slices.DeleteFunc(entry.Xattrs, func(x container.Xattr) bool {
			return inode.IsMark(string(x.Name))
		})
		entry.Xattrs = append(entry.Xattrs, inode.MarksOf(entry.Copies)...)
	}
	if r.Failed > 0 { // the log names the objects, but a destination that is gone is an error
		if _, err := a.openDestinations(ctx, addresses); err != nil {
			return nil, err
		}
	}
	text, err := from.Policy(e, dump)
	if err != nil {
		return nil, err
	}
	xattrs := []container.Xattr{{Name: state.NotePrefix + "policy", Value: []byte(text)}}
	for _, name := range slices.Sorted(maps.Keys(notes)) {
		value, _ := json.Marshal(notes[name]) // it cannot fail
		xattrs = append(xattrs, container.Xattr{Name: container.Name(state.NotePrefix + name), Value: value})
	}
	return append(list, &container.Entry{Xattrs: xattrs}), nil
}
