// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/client"
	"scoutfs/format"
)

// A tree object has members for all names at and below some directories. It has no data and an
// empty index, so only tar takes notice of it.
//
// Its hard links need earlier objects, and so do those of renamed files. Such links never share an
// object with data. A repack therefore deletes them as soon as the oldest dump covers them, and
// until then it keeps the objects that they need: a dump refers to these, or does not cover them
// either.

// treeSuffix ends the name of a tree object that has the whole volume.
const treeSuffix = "-tree"

// movedSuffix ends the name of a tree object that has only the directories that have moved.
const movedSuffix = "-moved"

// HasEmptyIndex reports whether an object is only for tar, so that a restore need not read it.
func HasEmptyIndex(id string) bool { return IsTree(id) || strings.HasSuffix(id, movedSuffix) }

// IsTree reports whether an object is from [Copier.WriteTree].
func IsTree(id string) bool { return strings.HasSuffix(id, treeSuffix) }

// WriteTree writes tree objects of the whole volume to the destination to.
func (c *Copier) WriteTree(ctx context.Context, s destination.Store, to string) (Tree, error) {
	generation, err := c.dir.Generation()
	if err != nil {
		return Tree{}, err
	}
	return c.newObjectTree(to, generation).writeTree(ctx, s, treeSuffix, []format.Ino{format.RootIno})
}

// followMoves writes a tree object of the directories that have moved, since the objects with their
// files have the old paths. After a failure, the next object with one of them tries again.
func (l *objectTree) followMoves(ctx context.Context, s destination.Store, r *env.Report) {
	if len(l.moved) == 0 {
		return
	}
	moved := maps.Clone(l.moved)
	isMoved := make(map[string]bool)
	for _, p := range moved {
		isMoved[p] = true
	}
	tops := slices.DeleteFunc(slices.Sorted(maps.Keys(moved)), func(dir format.Ino) bool {
		p := path.Dir(moved[dir])
		for p != "." && !isMoved[p] {
			p = path.Dir(p)
		}
		return p != "."
	})
	tree, err := l.writeTree(ctx, s, movedSuffix, tops)
	if err != nil {
		if ctx.Err() == nil {
			l.env.Rare.Warn("moved",
				"cannot write the new paths of a renamed directory: tar uses the old ones; check the destination",
				"destination", l.to, "path", moved[tops[0]], "err", err)
		}
		return
	}
	l.env.Add(r, env.Report{Objects: int64(tree.Parts)})
	for _, dir := range tops {
		l.Directory(dir, moved[dir]) // a path in a note must count as used
		l.setNote(pathNote(l.to, dir), pathSum(moved[dir]))
	}
}

func (l *objectTree) writeTree(
	ctx context.Context, s destination.Store, suffix string, tops []format.Ino,
) (_ Tree, err error) {
	w := &treeWriter{objectTree: l, store: s, tree: Tree{ID: l.env.NewID() + partName(0) + suffix}}
	err = w.begin(ctx)
	for _, top := range tops {
		if err == nil {
			err = l.walk(ctx, w, top)
		}
	}
	if err = w.finish(ctx, err); err != nil {
		w.discard(ctx)
	}
	return w.tree, err
}

// walk writes the members of a directory and of all below it. It keeps only the numbers of the
// directories that are still to do. What moves meanwhile gets members in another object.
func (l *objectTree) walk(ctx context.Context, w *treeWriter, top format.Ino) error {
	for todo := []format.Ino{top}; len(todo) > 0; {
		dir := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		batch := []format.Ino{dir}
		var failure error // a failure of the whole object
		err := l.env.Volume.ReadDir(dir, func(e client.DirEntry) error {
			if e.Type != unix.S_IFDIR {
				batch = append(batch, e.Ino)
			} else if e.Ino != l.dir.Ino() {
				todo = append(todo, e.Ino)
			}
			if len(batch) >= minBatch {
				batch, failure = nil, l.addNames(ctx, w, batch)
			}
			return failure
		})
		if failure != nil {
			return failure
		}
		if err := l.skipDamaged(env.IgnoreGone(err), dir); err != nil {
			return err
		}
		if err := l.addNames(ctx, w, batch); err != nil {
			return err
		}
		if dir == top {
			continue
		}
		if p, ok := l.moved[dir]; ok && top != format.RootIno {
			l.setNote(pathNote(l.to, dir), pathSum(p))
		}
		delete(l.moved, dir)
	}
	return nil
}

func (l *objectTree) addNames(ctx context.Context, w *treeWriter, inos []format.Ino) error {
	isHere := func(c policy.Copy) bool { return c.To == l.to }
	for f, err := range l.inodes.Each(inos, inode.Whole) {
		if err != nil {
			if err := l.skipDamaged(err, f.Ino); err != nil {
				return err
			}
		} else if f.HasData() || slices.ContainsFunc(WantedCopies(l.dir.Policy(), f), isHere) {
			if err := w.add(ctx, &f.Entry); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// skipDamaged lets a walk go on after an inode that is damaged. A repack keeps the objects that
// describe it.
func (l *objectTree) skipDamaged(err error, ino format.Ino) error {
	if err = env.Wrap(err, "read inode %d", ino); !env.Is(err, unix.EIO, unix.EUCLEAN, unix.EBADMSG, unix.ELOOP) {
		return err
	}
	l.warn(err)
	return nil
}

// hasAnchor reports whether tar can give new names to the data that a destination has of a file.
func hasAnchor(f *inode.File, to string) bool {
	return slices.ContainsFunc(f.Copies, func(c container.Copy) bool {
		return c.Destination == to && c.Version == f.Version && c.Anchor != ""
	})
}

// maxCopiedAgain is the size up to which an online file without an anchor is copied again when its
// names or attributes change.
const maxCopiedAgain = 64 << 20

func needsAnchor(f *inode.File, to string) bool {
	return f.HasData() && !hasAnchor(f, to) && f.Offline == 0 && f.Size <= maxCopiedAgain
}
