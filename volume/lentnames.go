// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"syscall"
	"time"

	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
	"scoutfs/lock"
)

// These methods implement the part of [coherence.NameVolume] that checks lent names.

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
