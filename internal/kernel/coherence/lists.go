// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"time"
)

// unreadLists are the lists of names that the kernel may still be turning into cached names. It
// does that in the thread of the application, and sends no further request for the handle until
// then.
type unreadLists struct {
	mu       sync.Mutex
	byHandle map[uint64]unreadList // +checklocks:mu
}

type unreadList struct {
	group uint64
	sent  time.Time
	read  chan struct{} // closed when the list leaves the table; nil unless a revocation waits
}

// Listing records that a list with the names of n is about to be sent for a handle of a directory.
// [Cache.ListRead] must have been called for the request.
func (k *Cache) Listing(n Names, handle uint64) {
	k.Listed()
	if !n.keep {
		return
	}
	u := &k.lists
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byHandle == nil {
		u.byHandle = make(map[uint64]unreadList)
	}
	u.byHandle[handle] = unreadList{group: group(n.dir), sent: time.Now()}
}

// ListRead must be called for each request that lists or closes the handle of a directory, before
// it takes a lock.
func (k *Cache) ListRead(handle uint64) {
	u := &k.lists
	u.mu.Lock()
	defer u.mu.Unlock()
	if l := u.byHandle[handle]; l.read != nil {
		close(l.read)
	}
	delete(u.byHandle, handle)
}

// await waits until the kernel has read the lists that were sent for a group. An application need
// not make another request, so a list counts as read after ListTime.
func (u *unreadLists) await(tasks Tasks, grp uint64) {
	var unread []unreadList
	u.mu.Lock()
	for handle, l := range u.byHandle {
		switch {
		case time.Since(l.sent) >= ListTime && l.read == nil:
			delete(u.byHandle, handle)
		case l.group == grp:
			if l.read == nil {
				l.read = make(chan struct{})
				u.byHandle[handle] = l
			}
			unread = append(unread, l)
		}
	}
	u.mu.Unlock()
	for _, l := range unread {
		if left := ListTime - time.Since(l.sent); left > 0 {
			tasks.Wait(left, l.read, nil)
		}
	}
}
