// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"iter"

	"scoutfs/archive/catalog"
	"scoutfs/archive/maker"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// dirMap has the directories of a restore by their old numbers. A directory is nil while it waits
// for its parent.
type dirMap struct{ m *spill.Map }

func (m dirMap) set(old format.Ino, d *maker.Dir) {
	m.m.Put(catalog.InoKey(old), d.Encode())
}

func (m dirMap) get(old format.Ino) (_ *maker.Dir, isKnown bool) {
	text, ok := m.m.Get(catalog.InoKey(old))
	return maker.DecodeDir(text), ok
}

func (m dirMap) all() iter.Seq2[format.Ino, *maker.Dir] {
	return func(yield func(format.Ino, *maker.Dir) bool) {
		for key, text := range m.m.Scan("") {
			if d := maker.DecodeDir(text); d != nil && !yield(format.Ino(spill.Number(key, 0)), d) {
				return
			}
		}
	}
}
