// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/inode"
	"scoutfs/base/spill"
)

// Items are sorted by name in temporary files. That finds the names that occur twice, and gives
// them the order of a ledger.

// add keeps an item that comes from the object with a key.
func (l *Lister) add(it *Item, key string) {
	l.Progress()
	if top := Match(l.Exclude, string(it.Name)); top != "" {
		l.exclude(top, errPattern)
		return
	}
	it.Key = key
	if key == string(it.Name) {
		it.Key = ""
	}
	l.serial++
	l.byName.Put(ledger.KeyOf(string(it.Name))+"\x00\x00"+spill.Key(l.serial), it.Encode())
}

// Place returns a text by which directories sort first, and files in the order of their data.
func (l *Lister) Place(it *Item) string {
	switch {
	case it.Type() == unix.S_IFDIR, l.Form() == ledger.Objects && l.IsTree(): // a tree has no better order
		return ""
	case !it.HasData():
		return "-"
	}
	return fmt.Sprintf("%s %016x", it.Copies[0].Object, it.Copies[0].Offset)
}

// mayBeMarker reports whether an item is an empty object, by which some clients mark a directory.
func (l *Lister) mayBeMarker(it *Item) bool {
	return it.Type() == unix.S_IFREG && it.Size == 0 && !l.Tar && (l.List != nil || !l.IsTree())
}

func (it *Item) becomeDir() {
	it.Mode = unix.S_IFDIR | it.Mode&0o777 | it.Mode&0o444>>2
	it.Print = Print(&it.Entry, "")
	it.Data = 0
}

// choose returns the one of two items that gets their name. As with tar, that is the later member.
func (l *Lister) choose(first, second *Item) *Item {
	why := "an earlier entry has the same path"
	if l.Tar || l.mayBeMarker(first) && second.Type() == unix.S_IFDIR {
		first, second = second, first
		why = fmt.Sprintf("a later member, of %s, hides that of %s", first.Key, second.Key)
	}
	isSameDir := first.Type() == unix.S_IFDIR && (second.Type() == unix.S_IFDIR || l.mayBeMarker(second))
	if !isSameDir && !(l.Tar && first.Data == second.Data) {
		if second.Line > 0 {
			why = fmt.Sprintf("line %d: %s", second.Line, why)
		}
		l.Hide(string(second.Name), second.Key, second.Data, why)
	}
	return first
}

// Hide notes that another entry has got the name of the one with a key and an [Item.Data].
func (l *Lister) Hide(name, key string, data uint64, why string) {
	l.Remark(ledger.Record{Name: name, Tag: spill.Key(data), Kind: ledger.Hidden, Object: key, About: data, Why: why})
}

// Items returns one item for each name and for each directory above one, with their keys in a
// ledger and in their order. The first one is the top.
func (l *Lister) Items(yield func(string, *Item) bool) {
	implied := func(name, key string) *Item {
		return &Item{Entry: container.Entry{Mode: unix.S_IFDIR}, Name: container.Name(name), Key: key}
	}
	emit := func(it *Item) bool {
		if it.IsImplied() {
			l.noteNamed(namedDir, string(it.Name))
		} else {
			l.noteNamed(namedData, spill.Key(it.Data))
		}
		return yield(ledger.KeyOf(string(it.Name)), it)
	}
	held := implied(".", "")
	for _, value := range l.byName.Scan("") {
		it := Decode(value)
		name, last := string(it.Name), string(held.Name)
		if name == last {
			if !held.IsImplied() {
				it = l.choose(held, it)
			}
			held = it
			continue
		}
		if inode.IsBelow(name, last) && l.mayBeMarker(held) {
			held.becomeDir()
		}
		if !emit(held) {
			return
		}
		for i := range len(name) {
			if name[i] == '/' && !inode.IsBelow(last, name[:i]) && !emit(implied(name[:i], it.Key)) {
				return
			}
		}
		held = it
	}
	emit(held)
}
