// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"testing"

	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

// TestListingEnds renames all that a listing finds, on the mount that lists and on another one. The
// listing has each entry once that was there when it began, and a new one has the new names.
func TestListingEnds(t *testing.T) {
	testenv.Slow(t)
	w := newWorld(t, 2)
	m, other := w.mount(mountOptions{}), w.mount(mountOptions{})
	const files = 500 // more than one batch
	for i := range files {
		must[volume.Attr](t)(m.v().Create(root, rootIno, fmt.Sprint(i), 0o600))
	}
	seen := map[string]int{}
	calls := 0
	c := &volume.Caller{Listing: new(volume.Listing)}
	// list reads on from pos, at most so many entries a call, and returns where it ended.
	list := func(pos uint64, change func(name string)) uint64 {
		for {
			var names []string
			ok(t, m.v().ReadDir(c, rootIno, pos, func(e *volume.DirEntry) bool {
				if len(names) == 50 {
					return false
				}
				names, pos = append(names, string(e.Name)), e.Pos+1
				return true
			}))
			if len(names) == 0 {
				return pos
			}
			for _, name := range names {
				seen[name]++
				if name != "." && name != ".." {
					change(name)
				}
			}
			if calls++; calls > 10*files {
				t.Fatal("the listing does not end")
			}
		}
	}
	end := list(0, func(name string) {
		by := m
		if len(seen)%2 == 0 {
			by = other
		}
		ok(t, by.v().Rename(root, rootIno, name, rootIno, "new"+name, 0))
	})
	for i := range files {
		if n := seen[fmt.Sprint(i)]; n != 1 {
			t.Errorf("%d is listed %d times", i, n)
		}
	}
	if len(seen) != files+2 {
		t.Errorf("%d names are listed, want %d", len(seen), files+2)
	}
	clear(seen)
	list(end, func(string) {})
	if len(seen) != 0 {
		t.Errorf("%d names behind the end", len(seen))
	}
	list(0, func(string) {})
	if len(seen) != files+2 || seen["new7"] != 1 {
		t.Errorf("%d names from the start on, want %d", len(seen), files+2)
	}
	m.close()
	other.close()
	w.check()
}
