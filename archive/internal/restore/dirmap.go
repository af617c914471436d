// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"iter"

	"scoutfs/archive/internal/catalog"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
)

// dirMap has the directories of a restore by their old numbers. A directory is nil while it waits
// for its parent.
type dirMap struct{ m *spill.Map }

func (m dirMap) set(old format.Ino, d *dir) {
	text := ""
	if d != nil {
		text = spill.Key(uint64(d.ino), uint64(d.depth)) + d.path
	}
	m.m.Put(catalog.InoKey(old), text)
}

func decodeDir(text string) *dir {
	if text == "" {
		return nil
	}
	return &dir{format.Ino(spill.Number(text, 0)), text[2*8:], int(spill.Number(text, 1))}
}

func (m dirMap) get(old format.Ino) (_ *dir, isKnown bool) {
	text, ok := m.m.Get(catalog.InoKey(old))
	return decodeDir(text), ok
}

func (m dirMap) all() iter.Seq2[format.Ino, *dir] {
	return func(yield func(format.Ino, *dir) bool) {
		for key, text := range m.m.Scan("") {
			if d := decodeDir(text); d != nil && !yield(format.Ino(spill.Number(key, 0)), d) {
				return
			}
		}
	}
}
