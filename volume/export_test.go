// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"

	"scoutfs/format"
	"scoutfs/txn"
)

// OverwriteInPlace switches the relocation off for the next writes to a file.
func (v *Volume) OverwriteInPlace(ino format.Ino) { v.versions.create(ino, v.engine.Seq()) }

// GiveChecksums makes the mount act as if the volume had an archive.
func (v *Volume) GiveChecksums() { v.archive.exists.Store(true) }

// MakeBusy makes the next removal of a checksum from a file begin an open run.
func (v *Volume) MakeBusy(ino format.Ino) {
	for range format.ExactChanges {
		v.busy.note(ino, false)
	}
}

// ActAsOlder stores what another program would: fn changes the inode, and sets hidden xattrs.
func (v *Volume) ActAsOlder(ino format.Ino, fn func(in *format.Inode, set func(name string, val []byte))) error {
	o := v.start(&Caller{})
	defer o.end()
	s, err := o.lockInode(ino)
	if err != nil {
		return err
	}
	return o.change(txn.Allocating, func() (err error) {
		fn(&s.in, func(name string, val []byte) { err = errors.Join(err, o.storeHidden(s, name, val)) })
		v.versions.withoutSums.remove(ino)
		v.versions.expose(s, o.tx.Seq(), true)
		return errors.Join(err, o.writeInode(s))
	})
}
