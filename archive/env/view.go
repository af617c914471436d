// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import "scoutfs/btree/view"

// ViewKind says what a caller needs of a view.
type ViewKind int

const (
	// Glance is what the device has now. It costs the mount nothing, and may not last long.
	Glance ViewKind = iota
	// Snapshot has all changes of this mount, and is pinned if the leader can do that.
	Snapshot
)

// View returns the committed state of the volume, and the function that closes it. It returns nil
// if this process cannot read the metadata device. The caller then asks the mount for each inode.
func (e *Env) View(kind ViewKind) (v *view.View, close func()) {
	v, close, err := e.OpenView(kind)
	if hadNone := e.hasNoView.Swap(err != nil); err == nil {
		return v, close
	} else if !hadNone {
		e.Log.Warn("reading inodes through the mount, which is slower: see doc/guide/archive.md#set-up-an-archive",
			"err", err)
	}
	return nil, func() {}
}
