// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"syscall"

	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
)

// namesAtOnce is how many names of an inode [Volume.EachName] reads under its lock.
const namesAtOnce = 100

// EachName calls fn, without any lock, for each name of the inodes that the kernel refers to. It
// goes on after damage, and returns the first error. EINTR if the caller is interrupted.
func (v *Volume) EachName(c *Caller, fn func(dir format.Ino, name string)) (first error) {
	for _, grp := range v.refs.Groups() {
		for _, ino := range v.refs.List(grp) {
			select {
			case <-c.Cancel:
				return syscall.EINTR
			default:
			}
			first = cmp.Or(first, v.eachNameOf(c, ino, fn))
		}
	}
	return first
}

func (v *Volume) eachNameOf(c *Caller, ino format.Ino, fn func(dir format.Ino, name string)) error {
	var at Referring
	for {
		list, err := v.namesFrom(c, ino, at)
		for _, at = range list {
			fn(at.DirIno, at.Name)
		}
		if err != nil || len(list) == 0 || at.Last {
			return err
		}
		at.DirPos++ // no position is the greatest number
	}
}

// namesFrom is served during a revocation too, which may be waiting for the names to expire.
func (v *Volume) namesFrom(c *Caller, ino format.Ino, at Referring) ([]Referring, error) {
	if !c.Has(CapDacReadSearch) {
		return nil, syscall.EPERM
	}
	o := v.start(c)
	defer o.end()
	lk, err := o.acquirePage(ino, format.LockRead)
	if err != nil {
		return nil, err
	}
	return o.referring(lk, ino, at.DirIno, at.DirPos, namesAtOnce)
}

// EachName implements [coherence.NameVolume].
func (v *cachedVolume) EachName(fn func(coherence.Name)) error {
	v.naming.Lock()
	defer v.naming.Unlock()
	return (*Volume)(v).EachName(&Caller{Cancel: v.stopped}, func(dir format.Ino, name string) {
		fn(coherence.Name{Dir: dir, Name: name})
	})
}
