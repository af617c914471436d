// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/fsmodel"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

// guests are the mounts that a crash ends besides the one that runs the server.
const guests = 2

// inhabit gives a mount files of many extents, with xattrs and totals. Every second one has
// lost its name and is still open.
func (n *node) inhabit(nr int) error {
	v := n.v()
	d, err := v.Mkdir(root, 1, fmt.Sprint("guest", nr), 0o700)
	if err != nil {
		return err
	}
	for i := range 6 {
		name := fmt.Sprint("file", i)
		a, err := v.Create(root, d.Ino, name, 0o600)
		if err == nil {
			err = scatter(v, a.Ino, 0, 20)
		}
		for j := range 3 {
			if err == nil {
				err = v.Setxattr(root, a.Ino, fmt.Sprintf("scoutfs.totl.srch.x%d.1.%d.3", j, j), []byte("5"), 0)
			}
		}
		if err == nil && i%2 == 0 {
			err = v.Unlink(root, d.Ino, name)
		}
		if err != nil {
			return err
		}
	}
	return v.Fsync(root, 0)
}

// crashed makes a volume with something in it and mounts that died, with pieces of a log merge
// in hand. The volume is in one of the states.
func crashed(t *testing.T, seed uint64, filled, steps int) (base [2]*simdisk.Disk, states []fsmodel.Snapshot) {
	t.Helper()
	base = newDisks(t, dataSize)
	if seed%4 == 0 { // as in perform
		base = newDisksOf(t, largeMeta, dataSize)
	}
	fill(t, base, filled)
	rng := rand.New(rand.NewPCG(seed, 1<<32))
	n, err := startNode(t, disks{base[0], base[1]}, rng)
	if err != nil {
		t.Fatal(err)
	}
	var w *workload
	work := func(steps int) {
		if w, err = newWorkload(n, rng); err != nil {
			t.Fatal(err)
		}
		states = []fsmodel.Snapshot{w.m.Snapshot()}
		for range steps {
			if _, err := w.step(); err != nil {
				t.Fatalf("seed %d: %v\n  %s", seed, err, w.last(len(w.trace)))
			}
			states = append(append(states, w.between...), w.m.Snapshot())
		}
	}
	work(steps)
	if err := n.crowd(rng); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	work(5)
	img := [2]*simdisk.Disk{base[0].Crash(rng, 50), base[1].Crash(rng, 50)}
	n.kill()
	return img, states
}

// crowd mounts the guests, and starts a log merge that does not end. The mounts open their
// transactions one after the other, so that runs of one seed differ little.
func (n *node) crowd(rng *rand.Rand) error {
	time.Sleep(time.Minute) // a merge ends
	for i := range guests {
		g, err := n.guest(rng)
		if err == nil {
			err = g.inhabit(i)
		}
		if err != nil {
			return err
		}
		g.rest.Store(true)
		g.Engine.SyncAsync()
		time.Sleep(mergePause / 7)
	}
	n.work.keep.Store(true)
	n.merge.Store(true)
	n.Engine.SyncAsync()
	time.Sleep(5 * mergePause)
	if n.work.held.Load() == 0 {
		return errors.New("no mount has a piece of a log merge")
	}
	for _, g := range n.guests {
		g.rest.Store(false)
		time.Sleep(mergePause / 7)
	}
	return n.v().Fsync(root, 0)
}

// oneState is a history in which a volume stays as a node sees it.
func oneState(base [2]*simdisk.Disk, s fsmodel.Snapshot, n *node) *history {
	return &history{
		base: base, states: []fsmodel.Snapshot{s}, sizes: []sizes{sizesOf(n.srv.Super())},
		began: []int{0}, synced: []int{0},
		trace: &workload{},
	}
}

// reclaim records how a node takes back what dead mounts had, deletes what they had open, and
// ends their log merge. All the while the volume stays in one state.
func reclaim(t *testing.T, seed uint64) *history {
	t.Helper()
	base, states := crashed(t, seed, int(seed%2)*40, 60)
	work := [2]*simdisk.Disk{base[0].Clone(), base[1].Clone()}
	tape, d := record(work)
	rng := rand.New(rand.NewPCG(seed, 2<<32))
	n, err := startServer(t, d, rng)
	if err != nil {
		t.Fatal(err)
	}
	if !n.awaitReclaim() { // before anything else happens, so that runs of one seed differ little
		t.Fatalf("seed %d: dead mounts are not reclaimed: %v", seed, n.srv.Err())
	}
	if err := n.mount(rng); err != nil {
		t.Fatal(err)
	}
	got, err := readVolume(n.v())
	if err != nil {
		t.Fatal(err)
	}
	if d := match(got, states); d != "" {
		t.Fatalf("seed %d: after the crash: %s", seed, d)
	}
	h := oneState(base, got, n)
	if err := n.v().ScanOrphans(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := n.v().Fsync(root, 0); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Minute) // the merge ends
	if h.merged = n.merged(); h.merged == 0 {
		t.Errorf("seed %d: the log merge of the dead mounts does not end", seed)
	}
	if err := n.close(); err != nil {
		t.Fatal(err)
	}
	h.events = tape.events
	checkRest(t, fmt.Sprintf("seed %d: after the dead mounts were reclaimed", seed), disks{work[0], work[1]}, len(got))
	return h
}

// remove records how a node deletes files that have lost their names, in many transactions. All
// the while the volume stays in one state.
func remove(t *testing.T, seed uint64) *history {
	t.Helper()
	work := newDisks(t, dataSize)
	tape, d := record(work)
	rng := rand.New(rand.NewPCG(seed, 3<<32))
	n, err := startServer(t, d, rng)
	if err != nil {
		t.Fatal(err)
	}
	n.items = 256 << 10 // so that transactions are short
	if err := n.mount(rng); err != nil {
		t.Fatal(err)
	}
	v := n.v()
	var inos []format.Ino
	for range 3 {
		a, err := v.Tmpfile(root, 1, 0o600)
		if err == nil {
			err = scatter(v, a.Ino, 0, 1500)
		}
		for i := range 20 {
			if err == nil {
				err = v.Setxattr(root, a.Ino, fmt.Sprintf("scoutfs.totl.srch.x%d.1.%d.3", i, i%5), []byte("7"), 0)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		inos = append(inos, a.Ino)
	}
	if err := v.Fsync(root, 0); err != nil {
		t.Fatal(err)
	}
	got, err := readVolume(v)
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Millisecond) // the next transaction is open
	h := oneState([2]*simdisk.Disk{work[0].Clone(), work[1].Clone()}, got, n)
	began, commits := tape.pos(), n.srv.Metrics().Commits
	for _, ino := range inos {
		v.Forget(ino, 1)
	}
	time.Sleep(time.Second)
	if commits = n.srv.Metrics().Commits - commits; commits < 5 {
		t.Errorf("seed %d: the deletion took only %d commits", seed, commits)
	}
	if err := n.close(); err != nil {
		t.Fatal(err)
	}
	h.events = tape.events[began:]
	checkRest(t, fmt.Sprintf("seed %d: after the deletion", seed), disks{work[0], work[1]}, len(got))
	return h
}

// TestOneState cuts the power during work that changes nothing that has a name: after each cut
// the volume must be as before, and nothing may be left of what was to go.
func TestOneState(t *testing.T) {
	testenv.Slow(t)
	for _, x := range []struct {
		name string
		make func(t *testing.T, seed uint64) *history
		some int
	}{
		{"dead mounts are reclaimed", reclaim, 12},
		{"files are deleted", remove, 6},
	} {
		for _, seed := range seeds(t, 1, 4) {
			t.Run(fmt.Sprintf("%s/seed=%d", x.name, seed), func(t *testing.T) {
				var h *history
				synctest.Test(t, func(t *testing.T) { h = x.make(t, seed) })
				if t.Failed() {
					return
				}
				cuts := h.cutAll(t, x.some, fmt.Sprintf("SEED=%d", seed), seed)
				t.Logf("campaign: power cut while %s: seed %d, %d writes and flushes, %d cuts", x.name, seed,
					len(h.events), cuts)
			})
		}
	}
}
