// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "scoutfs/format"

// namesAtOnce is how many names of an inode [Volume.EachName] reads under its lock.
const namesAtOnce = 100

// EachName calls fn, without any lock, for each name of the inodes that the kernel refers to.
// EINTR if the caller is interrupted.
func (v *Volume) EachName(c *Caller, fn func(dir format.Ino, name string)) error {
	for _, grp := range v.refs.Groups() {
		for _, ino := range v.refs.List(grp) {
			if err := v.eachNameOf(c, ino, fn); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *Volume) eachNameOf(c *Caller, ino format.Ino, fn func(dir format.Ino, name string)) error {
	var at Referring
	for {
		list, err := v.ReferringEntries(c, ino, at.DirIno, at.DirPos, namesAtOnce)
		for _, at = range list {
			fn(at.DirIno, at.Name)
		}
		if err != nil || len(list) == 0 || at.Last {
			return err
		}
		at.DirPos++ // no position is the greatest number
	}
}
