// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

func TestContendedGroups(t *testing.T) {
	const dir, sibling, other = format.Ino(5 * format.LockGroup), format.Ino(5*format.LockGroup + 1),
		format.Ino(6 * format.LockGroup)
	replacing := func(c *contendedGroups) format.Ino {
		want, _ := c.of(dir)
		for ino := other; ; ino += format.LockGroup {
			if g, _ := c.of(ino); g == want {
				return ino
			}
		}
	}
	walk := func(c *contendedGroups, n int) {
		for range n {
			c.walked(sibling)
		}
	}
	for _, tc := range []struct {
		what  string
		event func(c *contendedGroups)
		keeps bool
	}{
		{"nothing", func(*contendedGroups) {}, false},
		{"another group is lost", func(c *contendedGroups) { c.lose(other) }, false},
		{"some paths lead through it", func(c *contendedGroups) { walk(c, maxWalks-1) }, false},
		{"many paths lead through it", func(c *contendedGroups) { walk(c, maxWalks) }, true},
		{"the lock stays", func(*contendedGroups) { time.Sleep(contendedTime) }, true},
		{"a name moves in", func(c *contendedGroups) { c.named(sibling) }, true},
		{"another group takes its place", func(c *contendedGroups) { c.lose(replacing(c)) }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := new(contendedGroups)
			if !c.lose(dir) || !c.mayKeep(dir) || !c.lose(dir) {
				t.Fatal("a group had no names before its second loss")
			}
			tc.event(c)
			if got := c.mayKeep(sibling); got != tc.keeps || !c.mayKeep(other) {
				t.Errorf("%s: keeps names %v, want %v", tc.what, got, tc.keeps)
			}
			if got := c.lose(dir); got != tc.keeps {
				t.Errorf("%s: the next loss drops names %v, want %v", tc.what, got, tc.keeps)
			}
		})
	}
}
