// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/invariants"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// fragments is how many free extents the tests below make. EXTENTS= changes it.
func fragments(t *testing.T) int {
	if n, err := strconv.Atoi(os.Getenv("EXTENTS")); err == nil {
		return n
	}
	if invariants.Enabled {
		return 5000
	}
	return 100_000
}

// commits logs how long fn took and how many commits the server made meanwhile.
func commits(t *testing.T, s *server.Server, what string, fn func()) {
	t.Helper()
	before, began := s.Metrics().Commits, time.Now()
	fn()
	t.Logf("%s: %d commits in %v", what, s.Metrics().Commits-before, time.Since(began).Round(time.Millisecond))
}

// TestEverySecondDataBlock frees every second of many data blocks. These go from the
// mount to the server, which has long extents as well, and when those are used up to
// other mounts, in as many commits as that takes.
func TestEverySecondDataBlock(t *testing.T) {
	testenv.Slow(t)
	const handedOut = 1 << 20 // blocks that a mount gets at once
	n := fragments(t)
	v := newVolumeOf(t, 1, 8*metaBlocks, int64(2*n+64+2*handedOut))
	s := v.start()
	m := v.mount(s, 7, 0, nil)
	for left := 2 * n; left > 0; {
		commits(t, s, "open", func() { must(t, m.open(t.Context())) })
		for ; left > 0; left-- {
			if avail, freed := m.pair.Room(); min(avail, freed) < 500 {
				break
			}
			start, _, err := m.data.Alloc(m.tx, 1)
			if errors.Is(err, alloc.ErrAgain) {
				break
			}
			must(t, err)
			if start%2 == 0 {
				must(t, m.data.Free(m.tx, start, 1))
			} else {
				m.own(start, 1)
			}
		}
		must(t, m.commit(t.Context(), 1))
	}
	commits(t, s, "drain", func() { must(t, m.open(t.Context())) })
	must(t, m.commit(t.Context(), 1))
	commits(t, s, "farewell", func() { must(t, m.l.Farewell(t.Context())) })
	for rid := format.Rid(8); v.readSuper().DataAlloc.TotalLen > 0; rid++ {
		m := v.mount(s, rid, 0, nil)
		commits(t, s, "refill", func() { must(t, m.open(t.Context())) })
		t.Logf("%d blocks", m.lt.DataAvail.TotalLen)
		if m.lt.DataAvail.TotalLen < min(uint64(n)/2, 131072) {
			t.Errorf("data space %+v", m.lt.DataAvail)
		}
		m.use(1000)
		must(t, m.commit(t.Context(), 1))
	}
	v.audit()
}

// TestEverySecondMetaBlock has only single free metadata blocks, and hardly any but
// those of a tree that lists them.
func TestEverySecondMetaBlock(t *testing.T) {
	testenv.Slow(t)
	n := fragments(t)
	v := newVolumeOf(t, 1, int64(2*n+70000), 1<<20)
	s := v.start()
	m := v.mount(s, 7, 0, nil)
	var taken []format.Blkno
	for len(taken) < 2*n {
		must(t, m.open(t.Context()))
		taken = append(taken, m.takeMeta(2*n-len(taken))...)
		must(t, m.commit(t.Context(), 1))
	}
	slices.Sort(taken)
	var free, rest []format.Blkno
	for i, b := range taken {
		if i%2 == 0 {
			free = append(free, b)
		} else {
			rest = append(rest, b)
		}
	}
	giveBack := func(blocks []format.Blkno) {
		for len(blocks) > 0 {
			must(t, m.open(t.Context()))
			blocks = m.freeMeta(blocks)
			must(t, m.commit(t.Context(), 1))
		}
	}
	commits(t, s, "free every second", func() { giveBack(free) })
	other := v.mount(s, 8, 0, nil)
	commits(t, s, "use and free them", func() {
		for range n/4000 + 3 {
			must(t, other.open(t.Context()))
			some := other.takeMeta(4000)
			must(t, other.commit(t.Context(), 1))
			must(t, other.open(t.Context()))
			if left := other.freeMeta(some); len(left) > 0 {
				t.Fatalf("no room to free %d blocks", len(left))
			}
			must(t, other.commit(t.Context(), 1))
		}
	})
	must(t, other.l.Farewell(t.Context()))
	commits(t, s, "free the others", func() { giveBack(rest) })
	v.audit()
}
