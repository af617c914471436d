// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/invariants"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/tests/rig/fsmodel"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

var campaign = flag.Bool("campaign", false, "run the long form: every cut, several seeds")

// number is an environment variable, or a default.
func number(t testing.TB, name string, other uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return other
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// seeds returns the seeds of the short form, or with -campaign those of the long form.
func seeds(t testing.TB, short, long int) []uint64 {
	t.Helper()
	if *campaign {
		return testenv.Seeds(t, long)
	}
	return testenv.Seeds(t, short)
}

// few is how many cases a short form runs: fewer where everything is slow, and under -short.
func few(n int) int {
	if invariants.Enabled {
		return n / 3
	}
	return testenv.Size(n, n/4)
}

// stepsOf is how many operations a workload has.
func stepsOf(t testing.TB, short, long uint64) int {
	t.Helper()
	if *campaign {
		short = long
	}
	return int(number(t, "STEPS", short))
}

// history is what a workload did and when.
type history struct {
	base   [2]*simdisk.Disk
	events []event
	states []fsmodel.Snapshot // states[k] is after operation k
	sizes  []sizes            // sizes[k] too
	began  []int              // began[k] is how many events there were before operation k
	synced []int              // synced[k] is how many there were when sync k returned; -1: k is no sync
	trace  *workload
	merged uint64 // how many merges of log trees have ended
	packed int64  // how many pieces of compactions were done

	between      map[int][]fsmodel.Snapshot // by operation: see workload.between
	ignoresTimes bool                       // the states are withoutTimes
}

// perform runs a workload from a seed and records it.
func perform(t *testing.T, seed uint64, steps int, step func(*workload) (bool, error)) *history {
	t.Helper()
	h := &history{base: newDisks(t, dataSize)}
	switch seed % 4 {
	case 0: // the commit of a transaction opens the next one, and blocks are rarely used again
		h.base = newDisksOf(t, largeMeta, dataSize)
	case 1, 3:
		fill(t, h.base, 40)
	case 2:
		h.base = newDisks(t, wornData)
		wear(t, h.base)
	}
	work := [2]*simdisk.Disk{h.base[0].Clone(), h.base[1].Clone()}
	tape, d := record(work)
	rng := rand.New(rand.NewPCG(seed, 0))
	n, err := startNode(t, d, rng)
	if err != nil {
		t.Fatal(err)
	}
	w, err := newWorkload(n, rng)
	if err != nil {
		t.Fatal(err)
	}
	h.trace = w
	h.states, h.sizes, h.began, h.synced = []fsmodel.Snapshot{w.m.Snapshot()}, []sizes{w.sizes}, []int{0}, []int{0}
	h.between = make(map[int][]fsmodel.Snapshot)
	for range steps {
		h.began = append(h.began, tape.pos())
		at := -1
		w.acked = func() { at = tape.pos() }
		if _, err := step(w); err != nil {
			t.Fatalf("seed %d: %v\n  %s", seed, err, w.last(len(w.trace)))
		}
		h.between[len(h.states)] = w.between
		h.states = append(h.states, w.m.Snapshot())
		h.sizes = append(h.sizes, w.sizes)
		h.synced = append(h.synced, at)
	}
	if err := w.verify(); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	h.began = append(h.began, tape.pos()) // an operation that changes nothing that has a name: the unmount
	w.forgetAll()
	if err := n.close(); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	h.states = append(h.states, w.m.Snapshot())
	h.sizes = append(h.sizes, w.sizes)
	h.synced = append(h.synced, tape.pos())
	h.events, h.merged, h.packed = tape.events, n.merged(), n.compacted()
	if steps >= 100 && h.merged == 0 {
		t.Errorf("seed %d: no log trees were merged", seed)
	}
	if steps >= 100 && h.packed == 0 {
		t.Errorf("seed %d: no search files were compacted", seed)
	}
	if steps >= 100 && h.reused() == 0 && seed%4 != 0 {
		t.Errorf("seed %d: no metadata block was used again", seed)
	}
	checkDisks(t, fmt.Sprintf("seed %d: after the workload", seed), disks{work[0], work[1]})
	return h
}

// fill makes files with many xattrs, so that trees have several blocks.
func fill(t *testing.T, d [2]*simdisk.Disk, files int) {
	t.Helper()
	n, err := startNode(t, disks{d[0], d[1]}, rand.New(rand.NewPCG(1, 2)))
	if err != nil {
		t.Fatal(err)
	}
	for i := range files {
		a, err := n.v().Create(root, 1, fmt.Sprint("filled", i), 0o600)
		for j := range 12 {
			if err == nil {
				err = n.v().Setxattr(root, a.Ino, fmt.Sprint("user.filled", j), make([]byte, 600), 0)
			}
		}
		if err == nil {
			_, _, err = n.v().Write(root, a.Ino, int64(i)<<12, make([]byte, 100), 0)
		}
		if err != nil {
			t.Fatal(err)
		}
		n.v().Forget(a.Ino, 1)
	}
	if err := n.close(); err != nil {
		t.Fatal(err)
	}
}

// wornData is the size of a data device that a workload uses up again and
// again, so that blocks are reused soon.
const wornData = 96 << 20

// wear writes and deletes more than the data device holds.
func wear(t *testing.T, d [2]*simdisk.Disk) {
	t.Helper()
	n, err := startNode(t, disks{d[0], d[1]}, rand.New(rand.NewPCG(1, 3)))
	if err != nil {
		t.Fatal(err)
	}
	data := bytes.Repeat([]byte{0xee}, 256<<10)
	for i := range wornData / len(data) * 5 / 4 {
		a, err := n.v().Create(root, 1, "worn", 0o600)
		if err == nil {
			_, _, err = n.v().Write(root, a.Ino, 0, data, 0)
		}
		if err == nil {
			err = n.v().Unlink(root, 1, "worn")
		}
		if err != nil {
			t.Fatal(err)
		}
		n.v().Forget(a.Ino, 1)
		synctest.Wait()
		if i%8 == 0 {
			if err := n.v().Fsync(root, 0); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := n.close(); err != nil {
		t.Fatal(err)
	}
}

// reused is how many metadata blocks were written again with other contents.
func (h *history) reused() (n int) {
	seen := make(map[int64]bool)
	for i := range h.events {
		e := &h.events[i]
		if e.disk != metaDisk || e.flush || len(e.data) != format.LargeSize {
			continue
		}
		if seen[e.off] {
			n++
		}
		seen[e.off] = true
	}
	return n
}

// window is which states may be found after a cut.
func (h *history) window(cut int) (first, last int) {
	for k := range h.states {
		if h.synced[k] >= 0 && h.synced[k] <= cut {
			first = k
		}
		if h.began[k] < cut {
			last = k
		}
	}
	return first, max(first, last)
}

// sized reports whether the sizes may be these after a cut: they are as after an operation that
// had begun, and whose successor had not ended.
func (h *history) sized(cut int, got sizes) bool {
	for k, s := range h.sizes {
		begun := h.began[k] <= cut
		over := k+2 < len(h.began) && h.began[k+2] <= cut
		if s == got && begun && !over {
			return true
		}
	}
	return false
}

// checkDisks runs the checker. A log tree whose mount is gone is normal after
// a crash, a leak is not.
func checkDisks(t testing.TB, what string, d disks) *check.Report {
	t.Helper()
	r, err := check.Run(context.Background(), d[0], d[1], check.Options{})
	if err != nil {
		t.Errorf("%s: check: %v", what, err)
		return &check.Report{}
	}
	for i, f := range r.Findings {
		if f.Severity != check.Oddity && f.Rule != 23 && i < 20 {
			t.Errorf("%s: check: %v", what, f)
		}
	}
	return r
}

// checkRest runs the checker on an unmounted volume after all dead mounts were reclaimed:
// nothing is left of them, and there are so many inodes.
func checkRest(t testing.TB, what string, d disks, inodes int) {
	t.Helper()
	if r := checkDisks(t, what, d); r.ByRule[23] != 0 || r.Inodes != uint64(inodes) {
		t.Errorf("%s: %d log trees of mounts that are gone, %d inodes, of which %d can be reached", what,
			r.ByRule[23], r.Inodes, inodes)
	}
}

// recover starts a node on what a power cut left and compares everything. It
// ends the node in the middle of its recovery instead if again says so, and does the
// same once more with what is left then.
func recoverFrom(t *testing.T, h *history, img [2]*simdisk.Disk, what string, cut int, rng *rand.Rand, again bool) {
	t.Helper()
	checkDisks(t, what+": before recovery", disks{img[0], img[1]})
	if s := superSizes(t, img[metaDisk]); !h.sized(cut, s) {
		t.Errorf("%s: the super block says %+v", what, s)
	}
	base := [2]*simdisk.Disk{img[0].Clone(), img[1].Clone()}
	tape, d := record(img)
	n, err := startNode(t, d, rng)
	if err != nil {
		t.Errorf("%s: %v", what, err)
		return
	}
	if !n.awaitReclaim() {
		t.Errorf("%s: dead mounts are not reclaimed: %v", what, n.srv.Err())
	}
	inodes := h.find(t, n, what, cut)
	recovered := tape.pos()
	useNode(t, n, what)
	if err := n.close(); err != nil {
		t.Errorf("%s: %v", what, err)
	}
	checkRest(t, what+": at the end", disks{img[0], img[1]}, inodes)
	if again && recovered > 0 && !t.Failed() {
		p := newPlayer(t, base, tape.events)
		second := rng.IntN(recovered + 1)
		p.seek(second)
		recoverFrom(t, h, p.cut(rng), fmt.Sprintf("%s: cut again at %d of its recovery", what, second), cut, rng, false)
	}
}

// find looks for the state that the volume is in, and returns how many inodes that has.
func (h *history) find(t *testing.T, n *node, what string, cut int) (inodes int) {
	t.Helper()
	inodes, err := h.match(n, cut)
	if err != nil {
		t.Errorf("%s: %v", what, err)
	}
	return inodes
}

func (h *history) match(n *node, cut int) (inodes int, _ error) {
	got, err := readVolume(n.v())
	if err != nil {
		return 0, fmt.Errorf("read everything: %w", err)
	}
	if h.ignoresTimes {
		got = withoutTimes(got)
	}
	first, last := h.window(cut)
	var diffs string
	for k := last; k >= first; k-- {
		d := compare(got, h.states, k, last)
		if d == "" || k > first && h.isWithin(got, k, last) {
			return len(got), nil
		}
		if k == last || k == first {
			diffs += fmt.Sprintf("\n  not as after operation %d: %s", k, d)
		}
	}
	return len(got), fmt.Errorf("the volume is in no state between operations %d, which was synced, and %d:%s\n"+
		"operations:\n  %s", first, last, diffs, h.trace.last(last))
}

// isWithin reports whether a volume is as between two calls of operation k.
func (h *history) isWithin(got fsmodel.Snapshot, k, last int) bool {
	return slices.ContainsFunc(h.between[k], func(s fsmodel.Snapshot) bool {
		if h.ignoresTimes {
			s = withoutTimes(s)
		}
		states := append([]fsmodel.Snapshot{s}, h.states[k:last+1]...)
		return compare(got, states, 0, len(states)-1) == ""
	})
}

// useNode checks that the node works, deletes orphans, merges log trees and compacts
// search files, and also finishes merges and compactions that were under way.
func useNode(t *testing.T, n *node, what string) {
	t.Helper()
	v := n.v()
	if err := v.ScanOrphans(context.Background()); err != nil {
		t.Errorf("%s: scan for orphans: %v", what, err)
	}
	a, err := v.Create(root, 1, "after the crash", 0o600)
	if err == nil {
		_, _, err = v.Write(root, a.Ino, 0, []byte("works"), 0)
	}
	if err == nil {
		err = v.Fsync(root, a.Ino)
	}
	if err == nil {
		err = v.Unlink(root, 1, "after the crash")
	}
	if err == nil {
		v.Forget(a.Ino, 1)
		err = v.Fsync(root, 0)
	}
	if err != nil {
		t.Errorf("%s: the node does not work: %v", what, err)
	}
	n.merge.Store(true)
	before := n.merged()
	for end := time.Now().Add(5 * time.Minute); n.merged() == before && n.alive(); time.Sleep(time.Second) {
		if err := v.Setxattr(root, 1, "user.merge", nil, 0); err != nil { // else there may be nothing to commit
			t.Errorf("%s: the node does not work: %v", what, err)
		}
		if err := v.Fsync(root, 0); err != nil {
			t.Errorf("%s: the node does not work: %v", what, err)
		}
		if time.Now().After(end) {
			t.Errorf("%s: log trees are not merged", what)
			return
		}
	}
	for range 20 {
		time.Sleep(time.Second)
		nr, err := n.compacting()
		if nr == 0 && err == nil {
			return
		}
	}
	t.Errorf("%s: compactions of search files do not end", what)
}

// cutAll cuts the power at events, and recovers: at every one in the long form, at some, and
// after each sync, in the short one. It returns how often.
func (h *history) cutAll(t *testing.T, some int, repeat string, seed uint64) (cuts int) {
	only, stride := number(t, "CUT", ^uint64(0)), 1
	if !*campaign {
		stride = max(1, len(h.events)/few(some))
	}
	p := newPlayer(t, h.base, h.events)
	for cut := range len(h.events) + 1 {
		p.seek(cut)
		if only != ^uint64(0) && uint64(cut) != only || only == ^uint64(0) && cut%stride != 0 &&
			!slices.Contains(h.synced, cut) {
			continue
		}
		rng := rand.New(rand.NewPCG(seed, uint64(cut)+1))
		img := p.cut(rng)
		what := fmt.Sprintf("repeat with %s CUT=%d", repeat, cut)
		synctest.Test(t, func(t *testing.T) { recoverFrom(t, h, img, what, cut, rng, rng.IntN(4) == 0) })
		if cuts++; cuts%50 == 0 {
			runtime.GC() // gives back what caches hold outside of the heap
		}
		if t.Failed() {
			break
		}
	}
	return cuts
}

// TestPowerCut cuts the power during a workload. The short form takes some of the
// cuts, with those right after a sync has returned; the long form every one.
func TestPowerCut(t *testing.T) {
	steps := stepsOf(t, 150, 400)
	for _, seed := range seeds(t, 1, 3) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			var h *history
			if !t.Run("workload", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { h = perform(t, seed, steps, (*workload).step) })
			}) {
				return
			}
			cuts := h.cutAll(t, 40, fmt.Sprintf("SEED=%d STEPS=%d", seed, steps), seed)
			t.Logf("campaign: power cut: seed %d, %d operations, %d log merges, %d pieces of compactions, "+
				"%d writes and flushes, %d metadata blocks reused, %d cuts",
				seed, steps, h.merged, h.packed, len(h.events), h.reused(), cuts)
		})
	}
}
