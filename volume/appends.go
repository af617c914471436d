// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"

	"scoutfs/format"
	"scoutfs/txn"
)

// The record of appends tells the archiver that a copy is exact although its file has grown. An
// append keeps the record complete, and any other change removes it. A crash must not bring it
// back, so that removal counts as the loss of a checksum.

var appendsHash = format.XattrNameHash(format.AppendsName)

// appendsRecord is the xattr as a step has it.
type appendsRecord struct {
	changes format.Changes // nil if the file has no valid one
	key     format.Key
	isEnded bool

	room [32]byte
}

func (o *op) loadAppends(s *inodeEdit, r *appendsRecord, mayWait bool) error {
	x, val, err := o.seekXattr(s.lk, s.ino, format.AppendsName, mayWait)
	if err != nil && err != errNoAttr {
		return err
	}
	if c := format.Changes(val); !c.Reaches(s.in.DataVersion) || !c.IsEmpty() {
		o.v.versions.withoutAppends.add(s.ino)
		return nil
	}
	r.changes, r.key = append(r.room[:0], val...), format.KeyXattr(s.ino, appendsHash, x.id, 0)
	return nil
}

// storeAppends follows a change of the data.
func (o *op) storeAppends(s *inodeEdit, r *appendsRecord) error {
	switch {
	case r.changes == nil:
		return nil
	case r.isEnded:
		return o.storeHidden(s, format.AppendsName, nil)
	}
	r.changes.Reach(s.in.DataVersion)
	item := appendXattrHead(o.val[:0], format.AppendsName, len(r.changes))
	return o.tx.Update(s.lk, &r.key, append(item, r.changes...))
}

// beginAppends begins the record, unless another copy has done so. A block device gets none, since
// it overwrites its file without a new version.
func (o *op) beginAppends(s *inodeEdit) error {
	return o.changeSums(s, txn.Allocating, func(f *fileSums) error {
		var running appendsRecord
		err := cmp.Or(checkArchived(&s.in, s.in.DataVersion), o.loadAppends(s, &running, true))
		if err != nil || running.changes != nil || f.isAttached() {
			return err
		}
		o.v.versions.withoutAppends.remove(s.ino)
		return o.storeHidden(s, format.AppendsName, format.AppendChanges(nil, s.in.DataVersion))
	})
}
