// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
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
func (l *Listing) add(it *Item) {
	key, place := nameKey(it.Name), ""
	if !l.Tar {
		l.serial++
		key += spill.Key(l.serial)
	}
	if it.HasData() {
		place = fmt.Sprintf("%s %016x", it.Copies[0].Object, it.Copies[0].Offset)
	} else if it.Type() != unix.S_IFDIR {
		place = "-"
	}
	l.byName.Put(key, place+"\n"+it.Encode())
	l.Progress()
}

// member returns the last member of a name, or nil.
func (l *Listing) member(name container.Name) *Item {
	value, ok := l.byName.Get(nameKey(name))
	if !ok {
		return nil
	}
	_, text, _ := strings.Cut(value, "\n")
	return Decode(text)
}

func (l *Listing) emitInOrder(ctx context.Context) error {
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

// codec writes an item, or reads one if in is set. JSON would cost as much as making the file.
type codec struct{ out, in []byte }

// Encode returns an item as the value of a temporary map.
func (it *Item) Encode() string {
	var c codec
	c.item(it)
	return string(c.out)
}

// Decode undoes [Item.Encode].
func Decode(text string) *Item {
	it := new(Item)
	(&codec{in: []byte(text)}).item(it)
	return it
}

func (c *codec) item(it *Item) {
	xattrs, copies, hasMtime := len(it.Xattrs), len(it.Copies), 0
	if it.HasMtime {
		hasMtime = 1
	}
	numbers(c, &xattrs, &copies, &hasMtime, &it.Line)
	numbers(c, &it.Mode, &it.UID, &it.GID)
	numbers(c, &it.Size, &it.Atime[0], &it.Atime[1], &it.Mtime[0], &it.Mtime[1])
	numbers(c, &it.Rdev, &it.Version, &it.Print, &it.DataVersion)
	texts(c, &it.Name, &it.Group, &it.Target)
	it.HasMtime = hasMtime == 1
	it.Xattrs = slices.Grow(it.Xattrs[:0], xattrs)[:xattrs]
	it.Copies = slices.Grow(it.Copies[:0], copies)[:copies]
	for i := range it.Xattrs {
		texts(c, &it.Xattrs[i].Name)
		texts(c, &it.Xattrs[i].Value)
	}
	for i := range it.Copies {
		o := &it.Copies[i]
		numbers(c, &o.Version)
		numbers(c, &o.Offset, &o.Size, &o.Stored, &o.Mtime[0], &o.Mtime[1])
		texts(c, &o.Destination, &o.Object, &o.SHA256)
	}
}

func numbers[N int | int64 | uint32 | uint64](c *codec, list ...*N) {
	for _, n := range list {
		if c.in == nil {
			c.out = binary.AppendUvarint(c.out, uint64(*n))
			continue
		}
		value, size := binary.Uvarint(c.in)
		*n = N(value)
		c.in = c.in[size:]
	}
}

func texts[T ~string | []byte](c *codec, list ...*T) {
	for _, t := range list {
		size := len(*t)
		numbers(c, &size)
		if c.in == nil {
			c.out = append(c.out, *t...)
			continue
		}
		*t = T(c.in[:size])
		c.in = c.in[size:]
	}
}
