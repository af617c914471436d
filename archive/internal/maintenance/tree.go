// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"fmt"
	"maps"

	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/copier"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/traits"
	"scoutfs/archive/objects"
)

// treeNote is what the volume knows of the tree object of a destination.
type treeNote struct {
	ID    string
	Size  int64
	IsDue bool `json:",omitempty"` // objects were deleted since it was written
}

func treeNoteName(destination string) string { return "tree." + destination }

// listTrees puts the tree objects into a summary, so that an agent of release 0.2 keeps them.
func (m *Tasks) listTrees(sum *catalog.Summary) error {
	for _, name := range m.dir.Policy().Names() {
		var note treeNote
		if err := m.dir.Note(treeNoteName(name), &note); err != nil {
			return err
		}
		if note.ID == "" {
			continue
		}
		if sum.Live[name] == nil {
			sum.Live[name] = make(map[string]int64)
		}
		sum.Live[name][note.ID] = note.Size
	}
	return nil
}

// prepareTree must precede the deletion of objects. They may have the only members of symbolic
// links, empty files, directories and new names, so it writes a new tree object. If the destination
// is full, it leaves that to [repacker.catchUpTree].
func (p *repacker) prepareTree(ctx context.Context, d *doomed) error {
	maps.DeleteFunc(d.objects, func(id string, _ objects.Info) bool { return copier.IsTree(id) })
	if len(d.objects) == 0 {
		return nil
	}
	if p.isStored {
		if err := p.replaceTree(ctx); !isFull(err) {
			return err
		}
	}
	var note treeNote
	if err := p.dir.Note(treeNoteName(p.name), &note); err != nil {
		return err
	}
	note.IsDue = true
	return p.dir.SetNote(treeNoteName(p.name), &note)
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
	list, err := p.store.List(ctx, destination.ObjectsPrefix)
	if err != nil {
		return err
	}
	id, err := p.copier.WriteTree(ctx, p.store, p.name)
	if err != nil {
		return fmt.Errorf("write the object with all names for tar: %w", err)
	}
	info, err := p.store.Stat(ctx, destination.ObjectKey(id))
	if err != nil {
		return err
	}
	if info.Size == destination.UnknownSize {
		info.Size = 1 // it only has to count as used
	}
	for _, o := range list {
		if old := destination.ObjectID(o.Key); !copier.IsTree(old) || destination.ObjectKey(old) != o.Key {
			continue
		}
		if err := p.mayDelete(ctx); err != nil {
			return err
		}
		if err := p.store.Delete(ctx, o.Key); env.Ignore(err, traits.ErrLocked) != nil {
			return err
		}
	}
	return p.dir.SetNote(treeNoteName(p.name), &treeNote{ID: id, Size: info.Size})
}
