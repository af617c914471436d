// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/format"
	"scoutfs/txn"
)

// A hold is the retention flag on each inode of a tree, so all mounts honour it. An xattr says
// which holds have set the flag. See doc/reference/semantics.md#holds.

func isRetained(in *format.Inode) bool { return in.Flags&format.InodeRetention != 0 }

// holdsOf returns the holds on an inode, which are empty if it has none.
func (o *op) holdsOf(s *inodeEdit) (format.Holds, error) {
	value, err := o.valueOf(s, format.HeldName)
	return format.Holds(value), err
}

// changeHolds sets or removes [format.HeldName], and changes the flag in the same step.
func (o *op) changeHolds(s *inodeEdit, x *xattrChange) error {
	if o.v.vers < 2 {
		return syscall.EOPNOTSUPP
	}
	adds := len(x.val) > 0 && x.val[0] == '+'
	if !adds {
		return o.change(txn.Freeing, func() error { return o.changeHoldsIn(s, *x) })
	}
	if o.v.rules.IsMappable(s.ino) { // earlier stores belong to the file that is held
		defer o.closePages()()
	}
	return o.changeTruncated(txn.Allocating, func() error {
		if err := o.marks.check(s); err != nil {
			return err
		}
		return o.changeHoldsIn(s, *x)
	})
}

func (o *op) changeHoldsIn(s *inodeEdit, x xattrChange) error {
	old, err := o.holdsOf(s)
	if err != nil {
		return err
	}
	var now format.Holds
	if x.val != nil {
		var ok bool
		now, ok = old.Change(string(x.val), isRetained(&s.in))
		if !ok {
			return syscall.EINVAL
		}
	}
	x.val, x.flags, x.expected = []byte(now), 0, nil
	switch {
	case now == old && (now == "" || isRetained(&s.in)):
		return nil
	case now != "":
		s.in.Flags |= format.InodeRetention
	case old.HasOwnRetention():
		x.val = nil
	default:
		x.val = nil
		s.in.Flags &^= format.InodeRetention
	}
	return o.setXattrIn(s, &x)
}

// checkNotHeld refuses what the flag alone allows to an administrator.
func (o *op) checkNotHeld(s *inodeEdit) error {
	if !isRetained(&s.in) {
		return nil
	}
	holds, err := o.holdsOf(s)
	if err == nil && holds != "" {
		return syscall.EPERM
	}
	return err
}
