// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination/ownership"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/spill"
	"scoutfs/client"
	"scoutfs/format"
)

// maxNamed is how many files a take-over names.
const maxNamed = 1000

// checkNothingIsLost fails if the strangers may have a change that the volume lacks.
func (t *takeOver) checkNothingIsLost(ctx context.Context) error {
	own, err := catalog.OwnBranch(t.dir, t.destinations)
	if err != nil {
		return err
	}
	l := &lacking{env: t.env}
	for _, generation := range slices.Sorted(maps.Keys(t.branches)) {
		if err := l.search(ctx, t.stores, own.Beside(t.branches[generation])); err != nil {
			return err
		}
	}
	var what string
	switch {
	case l.Files > 0:
		what = fmt.Sprintf("files that this volume lacks, or has with other contents (%d with %d bytes, such as %q)",
			l.Files, l.Bytes, l.example)
	case l.Failed > 0:
		what = "changes that cannot be read"
	case t.hasLaterObjects():
		what = "later changes of names or attributes, or files that were deleted again"
	default:
		return nil
	}
	return fmt.Errorf("the destinations have %s: restore them into a new volume, or give them up with "+
		"'scoutfs archive init --take-over --abandon %s': %w", what, t.env.Volume.Dir(), ownership.ErrDiverged)
}

// hasLaterObjects reports whether a destination of which the volume knows a part has strangers with
// entries. A destination that the restore has not read has only strangers, which need not be later.
func (t *takeOver) hasLaterObjects() bool {
	for _, a := range t.audits {
		if a.Fork() == "" {
			continue
		}
		for id := range a.Strangers.Scan("") {
			if a.Objects.Has(id) && !copier.HasEmptyIndex(id) {
				return true
			}
		}
	}
	return false
}

// lacking counts and names the files that a restore of a branch would give, and the volume lacks.
type lacking struct {
	env.Report
	env     *env.Env
	example string

	tree *catalog.Tree
	dirs *spill.Map // the directories of the volume, keyed by those of the tree; 0 for none
}

func (l *lacking) search(ctx context.Context, from stores, b catalog.Branch) error {
	c, err := catalog.LoadBranch(ctx, l.env, from, b, catalog.Scope{}, &l.Report)
	if err != nil {
		return err
	}
	defer c.Close()
	l.tree, l.dirs = c, c.Space.NewMap()
	return c.EachFile(ctx, func(e *container.Entry) error {
		if c.IsShared(e) || len(e.Links) == 0 {
			return nil
		}
		if _, err := c.ChooseVersion(ctx, e); err != nil {
			return env.Ignore(err, catalog.ErrNotArchived)
		}
		// A file that cannot be compared counts as lacking.
		if st, err := l.lookUp(e.Links[0]); err == nil && st.Type() == e.Type() && st.Mtime == e.Mtime &&
			(!e.HasData() || st.Size == e.Size) {
			return nil
		}
		l.example = cmp.Or(l.example, e.Path())
		if l.env.Count(&l.Report, e.Size); l.Files <= maxNamed {
			l.env.Log.Warn("a take-over would give up a file", "path", e.Path(), "bytes", e.Size)
		}
		return nil
	})
}

// lookUp finds a link in the volume. It follows the directories of the tree and not the link's
// path, since a directory may have moved after that path was recorded.
func (l *lacking) lookUp(link container.Link) (client.Stat, error) {
	key := catalog.InoKey(link.Dir)
	dir, isKnown := l.dirs.Get(key)
	if !isKnown {
		e := l.tree.Entries.Get(link.Dir)
		if e == nil || len(e.Links) == 0 {
			return inode.Resolve(l.env.Volume, string(link.Path))
		}
		l.dirs.Put(key, catalog.InoKey(0)) // entries of different times may form a loop
		st, err := l.lookUp(e.Links[0])
		if err != nil {
			return st, err
		}
		dir = catalog.InoKey(st.Ino)
		l.dirs.Put(key, dir)
	}
	if dir == catalog.InoKey(0) {
		return client.Stat{}, unix.ENOENT
	}
	return l.env.Volume.Lookup(format.Ino(spill.Number(dir, 0)), catalog.NameOf(link).Base)
}
