// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"

	"scoutfs/format"
)

// Readahead fails where it meets offline data. Linux leaves the pages of such a READ in its cache
// without contents, and later asks for each of them alone, also when the data is back. It reads
// ahead only for pages that it does not have. So when the first of these pages has arrived, the
// others are dropped, and Linux reads them again in large requests. Those that are still offline
// stay, or they would make these requests fail too.
//
// No invariant depends on this. If a range is forgotten, its pages are read one by one.

const (
	maxFailed     = 16           // ranges that a shard remembers
	minFailedDrop = 4 * pageSize // less is not worth a notification
)

// failedPages is pages of a file whose readahead has failed.
type failedPages struct {
	ino format.Ino
	byteRange
}

// FailedOffline notes that the READ t fails because it has met offline data.
func (t *Transfer) FailedOffline() {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addFailedLocked(failedPages{t.ino, byteRange{t.from, t.to}})
}

func (s *transferShard) addFailedLocked(added failedPages) {
	if added.from >= added.to {
		return
	}
	joined := added
	s.failed = slices.DeleteFunc(s.failed, func(f failedPages) bool {
		touches := f.ino == added.ino && f.from <= added.to && added.from <= f.to
		if touches {
			joined.extend(f.byteRange)
		}
		return touches
	})
	if len(s.failed) == maxFailed {
		s.failed = slices.Delete(s.failed, 0, 1)
	}
	s.failed = append(s.failed, joined)
}

// DropFailedPages precedes the reply to t, a READ of one page that has its data. If the readahead
// of that page has failed, it drops the failed pages among the online bytes around it. Those before
// it count too, since memcpy may read a mapping backwards. The caller must not use a cluster lock.
func (k *Cache) DropFailedPages(t *Transfer, onlineFrom, onlineTo int64) {
	before, after := t.takeFailed(byteRange{onlineFrom, onlineTo})
	for _, x := range []byteRange{before, after} {
		if x.to-x.from >= minFailedDrop {
			k.tryInvalidate(t.ino, x)
		}
	}
}

// takeFailed removes the page of t from its range, and the online pages around it. It returns the
// latter.
func (t *Transfer) takeFailed(online byteRange) (before, after byteRange) {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.failed, func(f failedPages) bool {
		return f.ino == t.ino && f.from <= t.from && t.from < f.to
	})
	if i < 0 {
		return before, after
	}
	all := s.failed[i]
	before = byteRange{max(all.from, online.from), t.from}
	after = byteRange{t.to, min(all.to, online.to)}
	s.failed = slices.Delete(s.failed, i, i+1)
	s.addFailedLocked(failedPages{t.ino, byteRange{all.from, before.from}})
	s.addFailedLocked(failedPages{t.ino, byteRange{after.to, all.to}})
	return before, after
}
