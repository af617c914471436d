// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"scoutfs/format"
	"scoutfs/txn"
)

// Totals returns up to limit totals in the order of their names, from a name on,
// as they were committed by all mounts at a moment in the last 5 s. It asks for no
// permission. See doc/reference/semantics.md#totl.
func (v *Volume) Totals(from [3]uint64, limit int) ([]format.IocXattrTotal, error) {
	items := make([]txn.WeakItem, limit)
	first, last := format.KeyTotl(from[0], from[1], from[2]), format.Key{Zone: format.ZoneTotl + 1}.Dec()
	v.prepareWeakRead()
	n, err := v.weak.Read(&first, &last, items)
	out := make([]format.IocXattrTotal, n)
	for i := range out {
		it := &items[i]
		out[i] = format.IocXattrTotal{
			Name: [3]uint64{it.Key.First, it.Key.Second, it.Key.Third}, Total: it.Totl.Total, Count: it.Totl.Count,
		}
	}
	v.m.TotlReadCopied.Add(int64(n))
	return out, err
}

// XattrIndex returns up to limit places of inodes in the xattr index, from first to
// last, in order and each once; only none at all means that no more follow. Else it is
// as [Volume.Totals].
// See doc/reference/semantics.md#indx.
func (v *Volume) XattrIndex(first, last *format.IocXattrIndexEntry, limit int) ([]format.IocXattrIndexEntry, error) {
	from := format.KeyXattrIndex(first.Major, first.Minor, first.Ino, 0)
	to := format.KeyXattrIndex(last.Major, last.Minor, last.Ino, format.MaxKeyU64)
	items := make([]txn.WeakItem, limit)
	v.prepareWeakRead()
	n, err := v.weak.Read(&from, &to, items)
	out := make([]format.IocXattrIndexEntry, 0, n)
	for i := range items[:n] {
		var e format.IocXattrIndexEntry
		e.Major, e.Minor, e.Ino, _ = items[i].Key.XattrIndex()
		if len(out) == 0 || out[len(out)-1] != e {
			out = append(out, e)
		}
	}
	return out, err
}

// DropWeak makes the next reads of totals and the xattr index see all that was
// durable before.
func (v *Volume) DropWeak() {
	v.tryCommits()
	v.weak.Drop()
}
