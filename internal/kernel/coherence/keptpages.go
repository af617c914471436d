// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"time"

	"scoutfs/format"
)

// In old kernels a reader that waits for the lock of a page keeps that page, even if it is dropped
// meanwhile. If an append returns before the reader has continued, it copies the zeros behind the
// old end. The rules in this file apply only where [Conn.KeepsDropped] says so.

// MayKeepAttributes reports whether the kernel may cache the attributes in a reply. An append waits
// only for readers that have asked for the size, so each read at the end of a log has to ask.
func (k *Cache) MayKeepAttributes(ino format.Ino) bool {
	return !k.conn.KeepsDropped() || !k.appended.get(ino)
}

// maxOtherDrop is how long a write waits for the drops of other tasks, which may wait for it.
const maxOtherDrop = 100 * time.Millisecond

// awaitSleepers waits for readers that still slept on a page after the caller's drop. Another drop
// or another reader had the lock of that page, and only wakes them when it continues.
func (k *Cache) awaitSleepers(ino format.Ino) {
	for began := time.Now(); k.dropping[stripeOf(ino)].Load() > 0 && time.Since(began) < maxOtherDrop; {
		k.tasks.Wait(changePause, nil, nil)
	}
	k.threads.AwaitReaders(ino)
}
