// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"fmt"

	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// treeNote is what the volume knows of the tree objects of a destination.
type treeNote struct {
	copier.Tree
	IsDue bool `json:",omitempty"` // objects were deleted since it was written
}

func treeNoteName(destination string) string { return "tree." + destination }

// listTrees puts the tree objects into a summary, so that their locks are extended, and their loss
// is noticed.
func (m *Tasks) listTrees(live *usage) error {
	for _, name := range m.dir.Policy().Names() {
		var note treeNote
		if err := m.dir.Note(treeNoteName(name), &note); err != nil {
			return err
		}
		for id := range note.IDs {
			live.add(destination.Place{Destination: name, Object: id}, use{bytes: note.Size, end: 1})
		}
	}
	return nil
}

func isTree(o objects.Info) bool {
	id := destination.ObjectID(o.Key)
	return copier.IsTree(id) && destination.ObjectKey(id) == o.Key
}

// prepareTree must precede the deletion of objects. They may have the only members of symbolic
// links, empty files, directories and new names, so it writes a new tree object. If the destination
// is full, it leaves that to [repacker.catchUpTree].
func (p *repacker) prepareTree(ctx context.Context, d *doomed) error {
	d.objects = d.objects.Where(func(o objects.Info) bool { return !isTree(o) })
	if d.objects.IsEmpty() {
		return nil
	}
	if p.isStored {
		if err := p.replaceTree(ctx); !isFull(err) {
			return err
		}
	}
	return p.requestTree(p.name)
}

// requestTree makes the next [repacker.catchUpTree] of a destination write a tree object.
func (m *Tasks) requestTree(name string) error {
	var note treeNote
	if err := m.dir.Note(treeNoteName(name), &note); err != nil {
		return err
	}
	note.IsDue = true
	return m.dir.SetNote(treeNoteName(name), &note)
}

// catchUpTree writes the tree object for which this repack or an earlier one had no room.
func (p *repacker) catchUpTree(ctx context.Context) error {
	var note treeNote
	if err := p.dir.Note(treeNoteName(p.name), &note); err != nil || !note.IsDue {
		return err
	}
	return p.replaceTree(ctx)
}

// replaceTree writes a tree object and deletes the others, whose links may soon lead nowhere.
func (p *repacker) replaceTree(ctx context.Context) error {
	if err := p.mayDelete(ctx); err != nil {
		return err
	}
	var trees []objects.Info
	err := p.store.Each(ctx, destination.ObjectsPrefix, func(o objects.Info) {
		if isTree(o) {
			trees = append(trees, o)
		}
	})
	if err != nil {
		return err
	}
	tree, err := p.copier.WriteTree(ctx, p.store, p.name)
	if err != nil {
		return fmt.Errorf("write the objects with all names for tar: %w", err)
	}
	for _, o := range trees {
		if err := p.mayDelete(ctx); err != nil {
			return err
		}
		if err := p.store.Delete(ctx, o.Key); err == nil {
			p.noteDeleted(o)
		} else if !env.Is(err, objects.ErrLocked) {
			return err
		}
	}
	return p.dir.SetNote(treeNoteName(p.name), &treeNote{Tree: tree})
}
