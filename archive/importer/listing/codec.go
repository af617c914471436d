// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"encoding/binary"
	"slices"
)

// codec writes an item, or reads one if in is set. JSON would cost as much as making the file.
type codec struct{ out, in []byte }

// Encode returns an item as the value of a temporary map.
func (it *Item) Encode() string {
	c := codec{out: make([]byte, 0, 256)}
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
	lacksMode := 0
	if it.LacksMode {
		lacksMode = 1
	}
	numbers(c, &xattrs, &copies, &hasMtime, &lacksMode, &it.Line)
	numbers(c, &it.Mode, &it.UID, &it.GID)
	numbers(c, &it.Size, &it.Atime[0], &it.Atime[1], &it.Mtime[0], &it.Mtime[1])
	numbers(c, &it.Rdev, &it.Version, &it.Print, &it.DataVersion, &it.Data, &it.Class)
	texts(c, &it.Key)
	texts(c, &it.Name, &it.Group, &it.Target)
	it.HasMtime = hasMtime == 1
	it.LacksMode = lacksMode == 1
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
