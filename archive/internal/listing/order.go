// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/internal/base/spill"
)

// Items are sorted twice in temporary files: by name, to find the names that occur twice and to put
// directories first, and then by the place of their data.

// nameKey sorts the top first.
func nameKey(name container.Name) string {
	if name == "." {
		name = ""
	}
	return string(name) + "\x00"
}

// add keeps an item. As with tar, a member replaces an earlier one of its name.
func (l *Lister) add(it *Item) {
	key, place := nameKey(it.Name), ""
	if !l.Tar {
		l.serial++
		key += spill.Key(l.serial)
	}
	if it.HasData() {
		place = fmt.Sprintf("%s %016x", it.Copies[0].Object, it.Copies[0].Offset)
	} else if it.Type() != unix.S_IFDIR {
		place = "-" // before all data; only a directory has no place
	}
	l.byName.Put(key, place+"\n"+it.Encode())
	l.Progress()
}

// member returns the last member of a name, or nil.
func (l *Lister) member(name container.Name) *Item {
	value, ok := l.byName.Get(nameKey(name))
	if !ok {
		return nil
	}
	_, text, _ := strings.Cut(value, "\n")
	return Decode(text)
}

func (l *Lister) emitInOrder(ctx context.Context) error {
	byPlace, last := l.Space.NewMap(), "\x00"
	for key, value := range l.byName.Scan("") {
		name, _, _ := strings.Cut(key, "\x00")
		err := ctx.Err()
		switch place, text, _ := strings.Cut(value, "\n"); {
		case name == last:
			l.Fail(Decode(text).Label(), errors.New("an earlier entry has the same path"))
		case place == "":
			err = l.Emit(Decode(text))
		default:
			l.serial++
			byPlace.Put(place+spill.Key(l.serial), text)
		}
		if err != nil {
			return err
		}
		last = name
	}
	l.byName.Clear()
	for _, text := range byPlace.Scan("") {
		if err := l.Emit(Decode(text)); err != nil {
			return err
		}
	}
	return l.Space.Err()
}
