// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"sync/atomic"

	"scoutfs/format"
)

// modePredictor predicts the mode that a mount needs next. It records the locks under which
// the mount changed items when it had them last. Most changes begin with a read, such as the
// look-up of a name before its creation. Requesting W at once avoids the upgrade, which
// revokes the locks of other mounts twice. A mount that only read the last time requests R
// again. Locks share entries; a wrong prediction only costs time.
type modePredictor [1 << predictorBits]atomic.Uint32

const predictorBits = 10

// entry returns the place of a lock's entry, and the tag that identifies the lock there.
func (p *modePredictor) entry(lk *Lock) (at *atomic.Uint32, tag uint32) {
	x := lk.r.hash()
	return &p[x>>(64-predictorBits)], uint32(x) | 1
}

// record records whether items were changed under the lock, when a mode that could read
// ends. The caller holds lk.mu.
func (p *modePredictor) record(lk *Lock) {
	at, tag := p.entry(lk)
	if lk.lastDirty.Load() > lk.cleanSeq {
		at.Store(tag)
	} else {
		at.CompareAndSwap(tag, 0)
	}
}

// IgnoreChanges keeps what a user has changed in transaction transSeq out of the prediction: the
// mount goes on reading, and must not request W for that. The user calls it before Release.
func (l *Lock) IgnoreChanges(transSeq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastDirty.Load() <= l.cleanSeq { // otherwise other changes count
		l.cleanSeq = max(l.cleanSeq, transSeq)
	}
}

// predict returns the mode to request for a user that needs want, while the mount has the
// lock in mode now.
func (p *modePredictor) predict(lk *Lock, now, want format.LockMode) format.LockMode {
	if now == format.LockNull && want == format.LockRead {
		if at, tag := p.entry(lk); at.Load() == tag {
			return format.LockWrite
		}
	}
	return want
}
