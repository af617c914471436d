// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

var campaign = flag.Bool("campaign", false, "also search the larger worlds")

// A page has two cells. Mount A has the caches that matter, and mount B is the other mount.
var scenarios = []scenario{
	{
		name: "tail follows appends", size: 1,
		before:  []program{onA(openToWrite, read(0))},
		threads: []program{onA(appendCells(1, 2)), onA(stat, read(1)), onA(read(0))},
	},
	{
		name: "read while a new file is overwritten", size: 2,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(writeNew(0, 1, 2), read(0)), onA(read(0))},
	},
	{
		name: "tail follows a new file", size: 1, long: true,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(writeNew(1, 1, 2)), onA(stat, read(1)), onA(read(0))},
	},
	{
		name: "new file gets back the size that another mount has cut", size: 2,
		before:  []program{onA(openToWrite), onB(openToWrite, truncate(1))},
		threads: []program{onA(writeNew(1, 1, 2), read(0)), onA(read(0))},
	},
	{
		name: "write brings back the size that another mount has cut", size: 2,
		before:  []program{onA(openToWrite), onB(openToWrite, truncate(1))},
		threads: []program{onA(write(1, 1, 2), read(0)), onA(read(0))},
	},
	{
		name: "write to a new file returns after another mount's truncation", size: 2, long: true, lateWriters: true,
		before:  []program{onA(openToWrite), onB(openToWrite)},
		threads: []program{onA(writeNew(1, 1, 2)), onB(truncate(1), moveTo(0), read(0))},
	},
	{
		name: "write returns after another mount's truncation", size: 2, long: true, lateWriters: true,
		racingWrites: true,
		before:       []program{onB(openToWrite), onA(openToWrite, read(0))},
		threads:      []program{onA(write(1, 1, 2)), onB(truncate(1), moveTo(0), read(0))},
	},
	{
		name: "read during truncate and write", size: 4,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(truncate(1), write(1, 1, 2)), onA(read(1))},
	},
	{
		name: "read while another mount truncates and writes", size: 4,
		before:  []program{onB(openToWrite)},
		threads: []program{onB(truncate(1), write(1, 1, 2)), onA(read(1), read(2))},
	},
	{
		name: "stat and mmap while an earlier release appends", size: 2, noAnnouncements: true,
		before:  []program{onB(openToWrite)},
		threads: []program{onB(appendCells(2, 2), appendCells(2, 3)), onA(statAndLoad)},
	},
	{
		name: "stat and mmap beside an append", size: 1,
		before:  []program{onA(openToWrite, read(0))},
		threads: []program{onA(appendCells(1, 2)), onA(statAndLoad), onA(read(0))},
	},
	{
		name: "stat and mmap beside an extending write", size: 2,
		before:  []program{onA(openToWrite, write(0, 2, 2))},
		threads: []program{onA(write(2, 2, 3)), onA(statAndLoad)},
	},
	{
		name: "mmap of an append behind that of an earlier release", size: 1, noAnnouncements: true,
		before:  []program{onA(openToWrite, read(0)), onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(appendCells(1, 3), load(2), load(1))},
	},
	{
		name: "truncation beside a stat that raises the size", size: 2, noAnnouncements: true,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(2, 2))},
		threads: []program{onA(stat), onA(truncate(1), read(0), read(1))},
	},
	{
		name: "truncation overtakes the size of a write", size: 1, long: true,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(writeNew(1, 1, 2), truncate(1)), onA(askSize), onA(read(1))},
	},
	{
		name: "truncation to a size that the kernel does not have yet", size: 1, noAnnouncements: true,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(3, 2))},
		threads: []program{onA(truncate(3)), onA(read(2))},
	},
	{
		name: "writes to a shut inode", size: 2,
		before:  []program{onB(openToWrite), onA(openToWrite)},
		threads: []program{onA(write(0, 2, 2), write(0, 2, 3), write(0, 2, 4)), onB(write(1, 1, 5))},
	},
	{
		name: "mmap after another mount's append", size: 1,
		before:  []program{onB(openToWrite), onA(read(0))},
		threads: []program{onB(appendCells(2, 2)), onA(load(2), load(1))},
	},
	{
		name: "read while another mount appends", size: 1,
		before:  []program{onB(openToWrite), onA(read(0))},
		threads: []program{onB(appendCells(1, 2), appendCells(1, 3)), onA(read(1), read(2))},
	},
	{
		name: "stores and truncations in a loop", size: 2,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(store(2), truncate(2)).again(), onB(read(0))},
	},
	{
		name: "writes in a loop", size: 2,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(write(0, 2, 2), write(0, 2, 3)).again(), onB(read(0))},
	},
	{
		name: "overwrite beside a revocation", size: 2, long: true,
		before:  []program{onA(openToWrite, read(0))},
		threads: []program{onA(write(0, 1, 2)), onA(read(0)), onB(read(1))},
	},
	{
		name: "stores on both mounts", size: 2, long: true,
		before:  []program{onB(openToWrite), onA(openToWrite)},
		threads: []program{onA(store(2), load(1)), onB(write(1, 1, 3), load(0))},
	},
	{
		name: "partial write waits for an upgrade", size: 2,
		before:  []program{onB(openToWrite), onA(openToWrite, write(0, 2, 4)), onB(stat)},
		threads: []program{onA(write(0, 1, 2)), onB(write(1, 1, 3))},
	},
	{
		name: "appends on both mounts", size: 1,
		before:  []program{onA(openToWrite), onB(openToWrite)},
		threads: []program{onA(appendCells(1, 2), read(1)), onB(appendCells(1, 3))},
	},
	{
		name: "lookup while another mount unlinks", size: 1, hasNames: true,
		threads: []program{onA(lookUp, lookUp), onB(unlink)},
	},
	{
		name: "list while another mount unlinks", size: 1, hasNames: true,
		threads: []program{onA(list, lookUp, rest, lookUp), onB(unlink)},
	},
	{
		name: "first lookup while another mount truncates", size: 2, hasNames: true, unopened: true,
		threads: []program{onA(open, stat, closeFile), onB(truncate(1))},
	},
	{
		name: "store while another mount reads", size: 2,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(store(2), store(3)), onB(read(0))},
	},
	{
		name: "stores and real truncations in a loop", size: 2, long: true,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(store(2), truncate(1), truncate(2)).again(), onB(read(0))},
	},
	{
		name: "late write on a busy host", size: 2, long: true,
		before:  []program{onA(openToWrite, read(0), rest)},
		threads: []program{onA(write(0, 2, 2)), onA(read(0), stall), onB(stat)},
	},
	{
		name: "late append on a busy host", size: 1,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(appendCells(1, 2)), onA(read(0), stall, read(1))},
	},
	{
		name: "late write after the drop of one page", size: 2,
		before:  []program{onA(openToWrite, read(0), rest)},
		threads: []program{onA(write(0, 2, 2)), onA(dropFirstPage, read(0), stall)},
	},
	{
		name: "two followers of another mount's appends", size: 1, long: true,
		before:  []program{onB(openToWrite), onA(read(0))},
		threads: []program{onB(appendCells(1, 2), appendCells(1, 3)), onA(read(1), read(2)), onA(statAndLoad)},
	},
	{
		name: "stat and mmap beside extending writes", size: 2, long: true,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(write(2, 2, 2), write(4, 1, 3)), onA(statAndLoad), onA(read(2))},
	},
	{
		name: "two readers during truncate and write", size: 4, long: true,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(truncate(1), write(1, 1, 2)), onA(read(1)), onA(read(2))},
	},
	{
		name: "append after another mount has truncated", size: 4, long: true,
		before:  []program{onA(openToWrite), onB(openToWrite, truncate(1))},
		threads: []program{onA(appendCells(1, 2)), onA(read(2))},
	},
	{
		name: "truncation beside another mount's append", size: 3,
		before:  []program{onB(openToWrite), onA(openToWrite)},
		threads: []program{onA(truncate(2), load(2)), onB(appendCells(1, 2))},
	},
	{
		name: "slow stat beside appends", size: 2, preemptedStats: true,
		before:  []program{onA(openToWrite, write(0, 2, 2))},
		threads: []program{onA(appendCells(1, 3), appendCells(1, 4), read(3)), onA(stat)},
	},
	{
		name: "slow read beside appends", size: 2, preemptedStats: true,
		before:  []program{onA(openToWrite, write(0, 2, 2))},
		threads: []program{onA(appendCells(1, 3), appendCells(1, 4), read(3)), onA(read(4))},
	},
	{
		name: "slow lookup beside appends", size: 2, preemptedStats: true, hasNames: true,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(appendCells(1, 2), appendCells(1, 3), read(3)), onA(lookUp)},
	},
	{
		name: "slow lookup after another mount's append", size: 2,
		preemptedStats: true, hasNames: true, noAnnouncements: true,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(appendCells(1, 3), read(3)), onA(lookUp)},
	},
	{
		name: "slow stat after another mount's truncation", size: 4, preemptedStats: true,
		before:  []program{onA(openToWrite), onB(openToWrite, truncate(1))},
		threads: []program{onA(stat), onA(write(1, 1, 2), read(0), read(1))},
	},
	{
		name: "slow stat beside the write of a page", size: 4, preemptedStats: true,
		before:  []program{onA(openToWrite, write(0, 2, 3)), onB(openToWrite, truncate(1))},
		threads: []program{onA(stat), onA(write(0, 2, 2))},
	},
	{
		name: "slow stat of the daemon while another mount appends", size: 4, preemptedStats: true,
		before:  []program{onB(openToWrite, truncate(1))},
		threads: []program{onA(read(0), read(1), read(1)), onB(appendCells(1, 2))},
	},
	{
		name: "seek to the end after a truncation, while the lock moves", size: 4,
		before:  []program{onB(openToWrite, truncate(1))},
		threads: []program{onA(seekEnd), onA(stat), onB(touchNeighbour)},
	},
	{
		name: "file lock after a truncation and a new mode", size: 4,
		before:  []program{onA(openToWrite), onB(openToWrite, truncate(1), chmod(1))},
		threads: []program{onA(lockFile, trustSize, trustMode), onB(touchNeighbour)},
	},
	{
		name: "file lock after an append inside of the page", size: 1,
		before:  []program{onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(lockFile, trustSize), onA(read(0)), onB(touchNeighbour)},
	},
	{
		name: "new mode and size, while the lock moves", size: 1,
		before:  []program{onB(openToWrite, appendCells(1, 2), chmod(1))},
		threads: []program{onA(checkPermission, trustMode, trustSize), onA(stat), onB(touchNeighbour)},
	},
	{
		name: "new mode beside a write", size: 2,
		before:  []program{onA(openToWrite), onB(chmod(1))},
		threads: []program{onA(checkPermission), onA(writeNew(0, 1, 2))},
	},
	{
		name: "mode is changed back", size: 1,
		before:  []program{onB(touchNeighbour), onA(chmod(1)), onB(chmod(0))},
		threads: []program{onA(checkPermission), onA(stat), onB(touchNeighbour)},
	},
	{
		name: "stat while both mounts truncate", size: 4,
		before:  []program{onB(truncate(3))},
		threads: []program{onA(stat), onA(truncate(1)), onB(truncate(2))},
	},
	{
		name: "write during another mount's truncation", size: 4, preemptedStats: true, racingWrites: true,
		before:  []program{onA(openToWrite, write(0, 2, 2))},
		threads: []program{onA(askSize), onA(write(0, 2, 3)), onB(truncate(1))},
	},
	{
		name: "store beside a write past the pages", size: 2,
		before:  []program{onA(openToWrite)},
		threads: []program{onA(store(2)), onA(writeNew(1, 1, 3))},
	},
	{
		name: "stores after another mount's append inside of the page", size: 1,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(store(3), syncMapping, stat, store(4), syncMapping), onB(touchNeighbour)},
	},
	{
		name: "fallocate after such an append", size: 1,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(read(0), allocate(3), read(1)), onA(read(0))},
	},
	{
		name: "ftruncate after such an append", size: 1,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(store(3), truncate(3)), onA(read(0))},
	},
	{
		name: "read of such an append beside fallocate", size: 1,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(allocate(3), read(1)), onA(read(0))},
	},
	{
		name: "store beside an ftruncate that keeps such bytes", size: 1, noAnnouncements: true,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(2, 2))},
		threads: []program{onA(truncate(2)), onA(store(3))},
	},
	{
		name: "read of such an append beside a truncation", size: 1,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(read(0), read(1)), onA(truncate(1), read(1))},
	},
	{
		name: "stat beside a mapping while another mount cuts and appends", size: 2,
		before:  []program{onA(openToMap), onB(openToWrite, truncate(1))},
		threads: []program{onA(askSize), onA(store(3)), onB(appendCells(1, 2))},
	},
	{
		name: "lookup beside a mapping while another mount cuts and appends", size: 2, hasNames: true,
		before:  []program{onA(openToMap), onB(openToWrite, truncate(1))},
		threads: []program{onA(lookUp), onA(store(3)), onB(appendCells(1, 2))},
	},
	{
		name: "store beside a write whose page is dropped", size: 2,
		before:  []program{onA(openToMap, read(0))},
		threads: []program{onA(write(1, 1, 3)), onA(dropFirstPage, store(2))},
	},
	{
		name: "store beside a write during a revocation", size: 2, long: true,
		before:  []program{onA(openToMap, read(0))},
		threads: []program{onA(write(1, 1, 3)), onA(store(2)), onB(askSize)},
	},
	{
		name: "store beside a punch", size: 2,
		before:  []program{onA(openToMap)},
		threads: []program{onA(punch(1), read(1)), onA(store(2)), onB(askSize)},
	},
	{
		name: "msync beside an extending write", size: 1,
		before:  []program{onA(openToMap, store(2))},
		threads: []program{onA(write(1, 1, 3), read(1)), onA(syncMapping, store(4), syncMapping)},
	},
	{
		name: "first store beside an extending write", size: 1, preemptedWrites: true,
		before:  []program{onA(openToMap)},
		threads: []program{onA(write(1, 1, 3), read(1)), onA(store(4), syncMapping, store(5))},
	},
	{
		name: "records of both mounts", size: 1, yields: true,
		before:  []program{onA(openToWrite), onB(openToWrite)},
		threads: []program{onA(appendRecord(2)), onB(appendRecord(3))},
	},
	{
		name: "records beside a stat of another mount", size: 1, yields: true,
		before:  []program{onB(openToWrite), onA(openToWrite)},
		threads: []program{onA(appendRecord(2), appendRecord(3)), onB(stat, appendCells(1, 4))},
	},
	{
		name: "open while another mount overwrites", size: 2, keepsPages: true,
		before:  []program{onB(openToWrite), onA(openHandle, read(0), closeHandle)},
		threads: []program{onA(openHandle, read(0), closeHandle, openHandle, read(0)), onB(write(0, 2, 2))},
	},
	{
		name: "two opens of a changed file", size: 2, keepsPages: true,
		before:  []program{onA(openHandle, read(0), closeHandle), onB(openToWrite, write(0, 2, 2))},
		threads: []program{onA(openHandle, read(0)), onA(openHandle, read(0)), onB(touchNeighbour)},
	},
	{
		name: "kept pages are used, and then overwritten", size: 2, keepsPages: true,
		before:  []program{onA(openHandle, read(0), closeHandle), onB(openToWrite), onA(hasPage)},
		threads: []program{onA(openHandle, read(0), read(0)), onB(write(0, 2, 2))},
	},
	{
		name: "kept pages outlast several grants", size: 3, keepsPages: true,
		before:  []program{onA(openHandle, read(0), closeHandle), onB(openToWrite, truncate(1))},
		threads: []program{onA(stat, openHandle, read(1)), onB(write(1, 1, 2), touchNeighbour)},
	},
}

// TestEveryOrder searches all orders of events in each scenario.
func TestEveryOrder(t *testing.T) {
	testenv.Slow(t)
	states := 0
	for _, sc := range scenarios {
		if sc.long && !*campaign {
			continue
		}
		// Beside a loop, tasks that have lost their CPU could pile up without end.
		sc.preemptedDaemon = *campaign && !sc.long && !sc.threads[0].loops
		t.Run(sc.name, func(t *testing.T) {
			r := searchInFakeTime(t, sc)
			if r.wrong != "" {
				t.Fatalf("%s:\n%s", r.wrong, r.trace)
			}
			t.Logf("%d states", r.states)
			states += r.states
		})
	}
	t.Logf("campaign: %d states", states)
}

func searchInFakeTime(t *testing.T, sc scenario) (r result) {
	synctest.Test(t, func(*testing.T) { r = search(&sc) })
	return r
}

func named(t *testing.T, name string) scenario {
	i := slices.IndexFunc(scenarios, func(sc scenario) bool { return sc.name == name })
	if i < 0 {
		t.Fatalf("there is no scenario %q", name)
	}
	return scenarios[i]
}

// wantViolation searches a scenario, and logs the events that lead to the violation.
func wantViolation(t *testing.T, sc scenario, want string) {
	r := searchInFakeTime(t, sc)
	if !strings.Contains(r.wrong, want) {
		t.Fatalf("%d states: found %q, want %q:\n%s", r.states, r.wrong, want, r.trace)
	}
	t.Logf("%s, found after %d states:\n%s", r.wrong, r.states, r.trace)
}

// Kernels that leave out one thing that the rules ask for.
type (
	neverCorrects   struct{ Kernel }
	neverGrows      struct{ Kernel }
	neverCovers     struct{ Kernel }
	keepsPages      struct{ Kernel }
	trustsWrites    struct{ Kernel }
	dropsAllPages   struct{ Kernel }
	claimsAllInodes struct{ Kernel }
	overtakesStats  struct{ Kernel }
	ignoresAppends  struct{ Kernel }
)

func (neverCorrects) Correct(Correction) Corrected { return Corrected{} }

func (neverGrows) GrowPending(*PendingSize)        {}
func (neverGrows) GrowUnlocked(format.Ino, uint64) {}

func (neverCovers) Cover(format.Ino, int32, uint64) uint64 { return 0 }

func (trustsWrites) LoseLock(format.Ino, uint64) {}

func (ignoresAppends) FinishAppends(format.Ino, <-chan struct{}) func() { return nil }

func (k keepsPages) InvalidateInode(ino format.Ino, _ bool) bool {
	return k.Kernel.InvalidateInode(ino, false)
}

func (k dropsAllPages) InvalidateInode(ino format.Ino, _ bool) bool {
	return k.Kernel.InvalidateInode(ino, true)
}

func (k claimsAllInodes) InvalidateInode(ino format.Ino, pages bool) bool {
	k.Kernel.InvalidateInode(ino, pages)
	return true
}

func (k overtakesStats) InvalidateInode(ino format.Ino, pages bool) bool {
	return k.Kernel.(caches).invalidateInode(ino, pages)
}

func wrapped[K interface {
	~struct{ Kernel }
	Kernel
}]() plant {
	return plant{options: func(o *Options) { o.Kernel = K{o.Kernel} }}
}

// TestSearchFindsPlantedFaults takes one rule away at a time. With -v it prints the events that
// show why the rule is needed.
func TestSearchFindsPlantedFaults(t *testing.T) {
	for _, c := range []struct {
		fault, scenario string
		plant           plant
		want            string
	}{
		{
			"stat gives the size of an append", "tail follows appends",
			plant{unguardedStat: true, options: wrapped[neverGrows]().options}, "zeros",
		},
		{"stat overtakes an append", "slow stat beside appends", wrapped[neverGrows](), "zeros"},
		{"a read does", "slow read beside appends", wrapped[neverGrows](), "zeros"},
		{"a lookup does", "slow lookup beside appends", plant{unguardedEntry: true}, "zeros"},
		{"a lookup raises the size", "slow lookup after another mount's append", plant{unguardedEntry: true}, "zeros"},
		{"a program lowers the size", "slow stat after another mount's truncation", wrapped[neverCorrects](), "zeros"},
		{"so does lseek", "seek to the end after a truncation, while the lock moves", wrapped[neverCorrects](), "size"},
		{"a file lock tells no size", "file lock after an append inside of the page", wrapped[neverGrows](), "size"},
		{"a program brings the mode", "new mode and size, while the lock moves", wrapped[neverCorrects](), "mode"},
		{
			"a revocation overtakes the daemon's stat", "slow stat of the daemon while another mount appends",
			plant{deliversCleared: true, options: wrapped[overtakesStats]().options}, "zeros",
		},
		{
			"writeback clears what a READ has brought", "stores after another mount's append inside of the page",
			wrapped[neverCovers](), "zeros",
		},
		{"so does fallocate", "fallocate after such an append", wrapped[neverCovers](), "zeros"},
		{"so does ftruncate", "ftruncate after such an append", wrapped[neverCovers](), "zeros"},
		{"fallocate waits for it", "read of such an append beside fallocate", plant{coversOnlyReads: true}, "zeros"},
		{"ftruncate too", "store beside an ftruncate that keeps such bytes", plant{coversOnlyReads: true}, "zeros"},
		{
			"a write does not ask first", "slow stat beside the write of a page",
			plant{hiddenCallers: true, options: wrapped[trustsWrites]().options}, "refused",
		},
		{
			"a stat lowers the size under R", "stat beside a mapping while another mount cuts and appends",
			plant{lowersUnderR: true, deliversCleared: true}, "zeros",
		},
		{"it undoes a buffered write", "store beside a write whose page is dropped", plant{unseenData: true}, "stale"},
		{"writeback undoes a punch", "store beside a punch", plant{unprotectedPunch: true}, "stale"},
		{"writeback clears a write", "msync beside an extending write", plant{trustsLastPage: true}, "lost"},
		{"a caller is hidden", "msync beside an extending write", plant{hiddenCallers: true}, "refused"},
		{"a fault overtakes a write", "first store beside an extending write", plant{coversOnlyOthers: true}, "zeros"},
		{"the lock goes inside of an append", "records of both mounts", wrapped[ignoresAppends](), "torn"},
		{"a cleared WRITE is stored", "write during another mount's truncation", plant{unseenData: true}, "lost"},
		{"writeback undoes a write", "store beside a write past the pages", plant{unseenData: true}, "stale"},
		{"a new file keeps its pages", "read while a new file is overwritten", plant{neverRead: true}, "stale"},
		{"so does a late append", "late append on a busy host", plant{neverRead: true}, "zeros"},
		{"a short READ does not lower the size", "read during truncate and write", wrapped[neverCorrects](), "zeros"},
		{"nor after a revocation", "read while another mount truncates and writes", wrapped[neverCorrects](), "zeros"},
		{"a WRITE overtakes the reply to a READ", "read during truncate and write", plant{forgetsReads: true}, "zeros"},
		{
			"stat does not raise the size", "stat and mmap while an earlier release appends",
			wrapped[neverGrows](), "SIGBUS",
		},
		{
			"appends are not announced", "mmap after another mount's append",
			plant{options: func(o *Options) { o.Announce = nil }}, "SIGBUS",
		},
		{
			"an append overtakes a truncation", "truncation beside another mount's append",
			plant{earlyUnlock: true}, "SIGBUS",
		},
		{
			"no inode is shut", "stores and truncations in a loop",
			plant{lateRequests: 255}, "revocation does not finish",
		},
		{"a change keeps the stamp", "open while another mount overwrites", plant{sameStamp: true}, "stale"},
		{"open files keep pages", "kept pages are used, and then overwritten", plant{uncountedOpen: true}, "stale"},
		{"only one open compares", "two opens of a changed file", plant{earlyStampDrop: true}, "stale"},
		{"a revocation drops no pages", "store while another mount reads", wrapped[keepsPages](), "stale data"},
		{
			"a revocation of R drops writable pages", "partial write waits for an upgrade",
			wrapped[dropsAllPages](), "deadlock",
		},
		{
			"a revocation misses a new inode", "first lookup while another mount truncates",
			wrapped[claimsAllInodes](), "stale size",
		},
	} {
		t.Run(c.fault, func(t *testing.T) {
			if c.plant.lowersUnderR { // this search takes ten times as long as all others together
				testenv.Slow(t)
			}
			sc := named(t, c.scenario)
			sc.plant = c.plant
			wantViolation(t, sc, c.want)
		})
	}
}

// TestLimitsOfThePageCache shows the orders of
// doc/design/locking.md#what-the-page-cache-cannot-promise.
func TestLimitsOfThePageCache(t *testing.T) {
	t.Run("a read loses its CPU", func(t *testing.T) {
		sc := named(t, "tail follows appends")
		sc.size, sc.threads = 2, []program{onA(truncate(1), appendCells(1, 2)), onA(read(1))}
		sc.preemptedReads = true
		wantViolation(t, sc, "zeros")
	})
	t.Run("a truncation returns late", func(t *testing.T) {
		sc := named(t, "truncation beside another mount's append")
		sc.lateWriters = true
		wantViolation(t, sc, "SIGBUS")
	})
}
