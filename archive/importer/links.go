// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"scoutfs/archive/catalog"
	"scoutfs/archive/maker"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// links keeps one inode for each group of hard links, and one group for each inode.
type links struct {
	inodeOf *spill.Map // by group; 0 while the inode waits in a batch
	groupOf *spill.Map // by inode
	former  *spill.Map // each group with a known name, alone and with the inode of that name

	// These have the tasks of the unchanged names. Sorting them costs less than a search for each.
	byGroup, byInode *spill.Map
	orphans          *spill.Map // the inodes that have lost a name at the source
}

func newLinks(s *spill.Space) links {
	return links{s.NewMap(), s.NewMap(), s.NewMap(), s.NewMap(), s.NewMap(), s.NewMap()}
}

// group returns the key that the hard links of a file share. It includes the print, since a source
// may use the number of an inode again during the listing. A file with one name is its own group.
func (t *task) group() string {
	if t.Group == "" {
		return "/" + string(t.Name)
	}
	return spill.Key(uint64(len(t.Group))) + string(t.Group) + spill.Key(t.Print)
}

func inoIn(m *spill.Map, key string) format.Ino {
	if value, ok := m.Get(key); ok {
		return format.Ino(spill.Number(value, 0))
	}
	return 0
}

func (l *links) noteFormer(t *task) {
	if t.Group != "" {
		l.former.Put(t.group(), "")
		l.former.Put(t.group()+catalog.InoKey(t.known.Ino), "")
	}
}

func (l *links) isNewLink(t *task) bool {
	return t.Group != "" && t.known.Print == 0 && l.former.Has(t.group())
}

func (l *links) noteUnchanged(t *task) {
	if t.Group != "" && t.known.Ino != 0 {
		l.byInode.Put(catalog.InoKey(t.known.Ino)+string(t.Name), t.encode())
	}
}

// planLinks gives the inodes of unchanged names to their groups. A name becomes a task after all if
// its inode or its group is taken, or if the origin of its file may name an object that is gone.
func (b *pass) planLinks() {
	again := func(t *task) {
		b.result.Unchanged--
		b.schedule(t)
	}
	var first *task
	for _, value := range b.byInode.Scan("") {
		t := decodeTask(value)
		ino := catalog.InoKey(t.known.Ino)
		if first == nil || first.known.Ino != t.known.Ino {
			first = t
			b.groupOf.Put(ino, t.group())
		}
		if t.group() != first.group() || b.orphans.Has(ino) {
			again(t)
		} else {
			b.byGroup.Put(t.group()+ino+string(t.Name), value)
		}
	}
	b.byInode.Clear()
	first = nil
	for _, value := range b.byGroup.Scan("") {
		if t := decodeTask(value); first == nil || first.group() != t.group() {
			first = t
			b.inodeOf.Put(t.group(), catalog.InoKey(t.known.Ino))
		} else if t.known.Ino != first.known.Ino {
			again(t)
		}
	}
	b.byGroup.Clear()
}

// claim gives an inode to the group of a task.
func (l *links) claim(t *task, ino format.Ino) {
	l.groupOf.Put(catalog.InoKey(ino), t.group())
	if t.Group != "" {
		l.inodeOf.Put(t.group(), catalog.InoKey(ino))
	}
}

// isClaimed reports whether an inode stands for another file of the source.
func (l *links) isClaimed(t *task, ino format.Ino) bool {
	group, ok := l.groupOf.Get(catalog.InoKey(ino))
	return ok && group != t.group()
}

// firstOf returns the inode that another name of an item has, unless a user has changed its data.
func (b *pass) firstOf(t *task) (*holder, error) {
	if t.Group == "" {
		return nil, nil
	}
	h, err := b.living(inoIn(b.inodeOf, t.group()))
	if h == nil || !h.hasOnlyNewAccess(t.Item) || h.isLost() && b.takes(t.known.Name) {
		return nil, err
	}
	return h, nil
}

// link gives the name of an item to an inode. The receipt learns of it first.
func (b *pass) link(t *task, h *holder, at maker.Spot) error {
	if b.DryRun {
		return nil
	}
	if place := placeOf(b.SourceName, t.known.Name); !h.hasPlace(place) && len(h.others) < maxOtherPlaces {
		h.others = append(h.others, place)
		if err := b.setReceipt(h.Ino, h.receipt); err != nil {
			return err
		}
	}
	return b.env.Volume.Link(h.Ino, at.Dir.Ino, at.Name)
}
