// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"context"
	"slices"
	"syscall"
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/volume/coherence"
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

// These methods implement the part of [coherence.NameVolume] that checks names.

func (v *cachedVolume) IsUsed(ino format.Ino) bool { return v.refs.Used(ino) }

func (v *cachedVolume) LeadsTo(name coherence.Name, ino format.Ino, deadline time.Time) bool {
	return v.holds(name.Dir, deadline, func(o *op, lk *lock.Lock) bool {
		d, err := o.findName(lk, name.Dir, name.Name)
		return err == nil && d.Ino == ino
	})
}

func (v *cachedVolume) IsRemoved(ino format.Ino, deadline time.Time) bool {
	return v.holds(ino, deadline, func(o *op, lk *lock.Lock) bool {
		var in format.Inode
		err := o.readInode(lk, ino, &in)
		return err == syscall.ESTALE || err == nil && in.Nlink == 0
	})
}

func (v *cachedVolume) References(ino format.Ino) uint64 { return v.refs.Count(ino) }

func (v *cachedVolume) PathOf(dir format.Ino, deadline time.Time) (path []coherence.Name) {
	for seen := make(map[format.Ino]bool); dir != format.RootIno; dir = path[len(path)-1].Dir {
		addName := func(o *op, lk *lock.Lock) bool {
			_, parent, name, err := o.firstBackref(lk, dir, 0, 0)
			path = append(path, coherence.Name{Dir: parent, Name: string(name)})
			return err == nil
		}
		if seen[dir] || !v.holds(dir, deadline, addName) {
			return nil
		}
		seen[dir] = true
	}
	slices.Reverse(path)
	return path
}

// showNewName tells the rules for names where a rename has put an inode.
func (o *op) showNewName(s *inodeEdit, dir format.Ino, name string) {
	if isDir(&s.in) {
		o.v.names.RenamedDirectory(s.ino, coherence.Name{Dir: dir, Name: name})
	}
}

// holds tests a condition under the locks of a directory.
func (v *cachedVolume) holds(dir format.Ino, deadline time.Time, test func(*op, *lock.Lock) bool) bool {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	o := (*Volume)(v).start(&Caller{Cancel: ctx.Done()})
	defer o.end()
	lk, err := o.lockLookedUp(dir, true)
	if err != nil {
		return false
	}
	st := &v.stripes[stripeOf(dir)]
	st.RLock()
	defer st.RUnlock()
	return test(o, lk)
}
