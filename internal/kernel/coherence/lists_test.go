// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

func TestWaitForUnreadLists(t *testing.T) {
	const dir, elsewhere, handle = format.RootIno, format.Ino(5 * format.LockGroup), 7
	for name, c := range map[string]struct {
		names             Names
		before, readAfter time.Duration
		want              time.Duration
	}{
		"read soon":        {Names{dir: dir, keep: true}, 0, time.Millisecond, time.Millisecond},
		"no next request":  {Names{dir: dir, keep: true}, ListTime / 4, time.Hour, ListTime * 3 / 4},
		"sent long ago":    {Names{dir: dir, keep: true}, ListTime, time.Hour, 0},
		"another group":    {Names{dir: elsewhere, keep: true}, 0, time.Hour, 0},
		"no names to keep": {Names{dir: dir}, 0, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var k Cache
			k.Listing(c.names, handle)
			time.Sleep(c.before)
			start := time.Now()
			time.AfterFunc(c.readAfter, func() { k.ListRead(handle) })
			k.lists.await(Goroutines{}, group(dir))
			if got := time.Since(start); got != c.want {
				t.Errorf("%s: the revocation waits for %v, want %v", name, got, c.want)
			}
			time.Sleep(2 * time.Hour)
			if len(k.lists.byHandle) != 0 {
				t.Errorf("%s: the list stays in the table", name)
			}
		})
	}
}
