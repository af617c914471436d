// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
)

// stageAt returns a rule without the copies whose keep has passed at a time.
func (f *File) stageAt(r *policy.Rule, t time.Time) *policy.Rule {
	for _, s := range slices.Backward(r.Stages()) {
		if f.HasData() && max(t.Sub(f.Changed()), 0) >= s.Age {
			return s.Rule
		}
	}
	return r
}

func (f *File) isExpired(c *container.Copy) bool {
	return f.Rule != nil && c.Version <= f.Version && slices.ContainsFunc(f.Rule.Stages(), func(s policy.Stage) bool {
		return s.Rule == f.Rule && slices.Contains(s.Expired, c.Destination)
	})
}

// Expired returns the copies that the rule of the file does not keep any longer.
func (f *File) Expired() (list []*container.Copy) {
	for i := range f.Copies {
		if c := &f.Copies[i]; f.isExpired(c) {
			list = append(list, c)
		}
	}
	return list
}

// MayDropExpired reports whether the file has expired copies, and records all others as verified.
// If copies dissent, only the administrator knows which one is right.
func (f *File) MayDropExpired() bool {
	return len(f.Expired()) > 0 && slices.Contains([]State{Releasable, Pinned, Released}, f.State()) &&
		!slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return Dissents(&f.Entry, &c) })
}

// IsLeaving reports whether a process may remove the record of a copy at any moment. c may be nil.
func (f *File) IsLeaving(c *container.Copy) bool {
	return c != nil && slices.Contains(f.leaving, copyName(c))
}

// DropExpired removes the records of the expired copies. The caller has checked the other copies
// that f has. ESTALE if these do not count any more.
//
// A process may pause here until the file has another rule, under which another process drops the
// opposite copy. So each marks its copies as leaving, and then looks for the marks of the other.
// They cannot both go on, because a mark stays as long as its copy.
func (t *Table) DropExpired(f *File) error {
	for _, c := range f.Expired() {
		if err := t.set(f.Ino, leavingMark+copyName(c), "", 0); err != nil {
			return err
		}
	}
	for range 2 { // one reading may see a copy before its removal, and miss its mark afterwards
		if err := t.checkRemaining(f); err != nil {
			return err
		}
	}
	for _, c := range f.Expired() {
		if err := t.remove(f.Ino, copyMark+copyName(c)); err != nil {
			return err
		}
	}
	return t.Settle(f)
}

func (t *Table) checkRemaining(f *File) error {
	now := File{Entry: container.Entry{Ino: f.Ino, Version: f.Version}}
	if err := t.readXattrs(&now, 0); err != nil {
		return err
	}
	for _, want := range f.Rule.Copies {
		c := now.CopyAt(want.To)
		if now.Trust(c) != Verified || now.IsLeaving(c) || c.Object != f.CopyAt(want.To).Object {
			return unix.ESTALE
		}
	}
	return nil
}
