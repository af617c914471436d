// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/invariants"
	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/tests/rig/fsmodel"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

// fault is what happens to one I/O.
type fault string

const (
	failed  fault = "failed"  // nothing is done, the error is EIO
	short   fault = "short"   // the first half is done, then EIO
	done    fault = "done"    // all is done, but reported as EIO
	dropped fault = "dropped" // a flush fails and what it should have saved is gone; another I/O fails
	delayed fault = "delayed" // it takes long
)

// injector makes one fault, at I/O number at of both disks.
type injector struct {
	at       int64
	kind     fault
	n        atomic.Int64
	fired    atomic.Pointer[string] // what was hit
	shut     atomic.Bool            // a flush has failed, after which a mount shuts both disks off
	ended    chan struct{}          // closed then
	flushing syncs.Mutex
}

// hit counts an I/O and reports whether it is the one.
func (f *injector) hit(what func() string) bool {
	if f.n.Add(1) != f.at {
		return false
	}
	s := what()
	f.fired.Store(&s)
	if f.kind == delayed {
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 3e6}, nil) // real time, while other goroutines continue
	}
	return f.kind != delayed
}

// faulty is a disk with a fault.
type faulty struct {
	*simdisk.Disk
	f *injector
}

// Do does one operation after the other.
func (d *faulty) Do(ops []block.Op) (first error) {
	for i := range ops {
		op := &ops[i]
		if op.Err = d.one(op); first == nil {
			first = op.Err
		}
	}
	return first
}

func (d *faulty) one(op *block.Op) error {
	what := func() string {
		return fmt.Sprintf("%s: write %v, %d bytes at %d", d.Name(), op.Write, len(op.Buf), op.Off)
	}
	if d.f.shut.Load() {
		return block.OpError(d.Name(), op, simdisk.ErrInjected)
	}
	if !d.f.hit(what) {
		return d.Disk.Do([]block.Op{*op})
	}
	part := *op
	switch d.f.kind {
	case short:
		part.Buf = op.Buf[:len(op.Buf)/2&^(sectorSize-1)]
	case done:
	default:
		part.Buf = nil
	}
	if len(part.Buf) > 0 {
		if err := d.Disk.Do([]block.Op{part}); err != nil {
			return err
		}
	}
	return block.OpError(d.Name(), op, simdisk.ErrInjected)
}

func (d *faulty) Flush() error {
	d.f.flushing.Lock()
	defer d.f.flushing.Unlock()
	if d.f.shut.Load() {
		return block.FlushError(d.Name(), simdisk.ErrInjected)
	}
	if !d.f.hit(func() string { return d.Name() + ": flush" }) {
		return d.Disk.Flush()
	}
	d.f.shut.Store(true)
	close(d.f.ended)
	switch d.f.kind {
	case done:
		if err := d.Disk.Flush(); err != nil {
			return err
		}
	case dropped:
		d.Disk.Drop()
	}
	return fmt.Errorf("block: flush %s: %w", d.Name(), simdisk.ErrInjected)
}

// faultRun is one run of a workload with one fault.
type faultRun struct {
	t      *testing.T
	what   string
	f      *injector
	d      [2]*simdisk.Disk
	w      *workload
	states []fsmodel.Snapshot // at the start those that the volume may be in
	synced int                // the newest state that a sync has made durable
	errs   int                // operations that failed
	merged uint64
}

func (r *faultRun) fail(f string, args ...any) {
	r.t.Helper()
	hit := "nothing yet"
	if s := r.f.fired.Load(); s != nil {
		hit = *s
	}
	trace := ""
	if r.w != nil {
		trace = r.w.last(len(r.w.trace))
	}
	r.t.Errorf("%s: %s\n  hit %s\n  %s", r.what, fmt.Sprintf(f, args...), hit, trace)
}

// again calls fn once more if the fault hit it.
func again(fn func() error) error {
	err := fn()
	if isIO(err) {
		err = fn()
	}
	return err
}

// run does everything. It returns how many I/Os there were.
func (r *faultRun) run(base [2]*simdisk.Disk, steps int, seed uint64) int64 {
	r.d = [2]*simdisk.Disk{base[0].Clone(), base[1].Clone()}
	rng := rand.New(rand.NewPCG(seed, 7))
	r.f.ended = make(chan struct{})
	n, err := startNode(r.t, disks{&faulty{r.d[0], r.f}, &faulty{r.d[1], r.f}}, rng)
	if err != nil {
		// A failed flush ends a real mount. A starting node asks its server until it gives up.
		hasGivenUp := r.f.shut.Load() && errors.Is(err, unix.EINTR)
		if !isIO(err) && !hasGivenUp || r.f.fired.Load() == nil {
			r.fail("start: %v", err)
		}
		r.restart(r.states)
		return r.f.n.Load()
	}
	n.endWith(r.f.ended)
	if r.work(n, steps, rng) && r.end(n) {
		r.states, r.synced = r.states[len(r.states)-1:], 0
		checkDisks(r.t, r.what+": at the end", disks{r.d[0], r.d[1]})
	} else {
		r.died(n)
	}
	r.restart(r.states)
	return r.f.n.Load()
}

// work runs the operations. ok is false if the node ended.
func (r *faultRun) work(n *node, steps int, rng *rand.Rand) (ok bool) {
	var err error
	if err = again(func() error { r.w, err = newWorkload(n, rng); return err }); err != nil {
		if n.alive() {
			r.fail("read everything at the start: %v", err)
		}
		return false
	}
	r.states = []fsmodel.Snapshot{r.w.m.Snapshot()}
	if err := again(func() error { return n.v().ScanOrphans(context.Background()) }); err != nil && n.alive() {
		r.fail("delete what dead mounts had open: %v", err)
	}
	n.merge.Store(true) // the faults come at every I/O of a merge too
	defer func() { r.merged = n.merged() }()
	for i := range steps {
		sync, err := r.w.step()
		r.states = append(r.states, r.w.between...)
		if i == steps-1 && err == nil {
			sync, err = true, n.v().Fsync(root, 0)
		}
		if !n.alive() {
			r.states = append(r.states, r.w.m.Snapshot()) // perhaps
			return false
		}
		if err != nil && !r.excuse(err) {
			return true
		}
		r.states = append(r.states, r.w.m.Snapshot())
		if sync && err == nil {
			r.synced = len(r.states) - 1
		}
	}
	time.Sleep(time.Minute) // a merge ends
	if err := again(r.w.verify); err != nil && n.alive() {
		r.fail("at the end: %v", err)
	}
	return n.alive()
}

// excuse looks at a failed operation. Only the fault can be the reason, and only data of the
// file may have changed.
func (r *faultRun) excuse(err error) bool {
	r.errs++
	if !isIO(err) || r.f.fired.Load() == nil || r.errs > 2 {
		r.fail("operation: %v", err)
		return false
	}
	synctest.Wait()
	if n := r.w.part; n != nil {
		if err := r.adopt(n); err != nil {
			r.fail("after the operation failed: %v", err)
			return false
		}
	} else if err := r.w.note(); err != nil {
		r.fail("after the operation failed: %v", err)
		return false
	}
	if err := r.w.verify(); err != nil {
		r.fail("after the operation failed (%v): %v", r.errs, err)
		return false
	}
	return true
}

// adopt takes over a file that an operation may have changed in part: its
// size is the old or the new one or between, and before the place where the
// operation began it is as before.
func (r *faultRun) adopt(n *fileEdit) error {
	s, err := readState(r.w.n.v(), n.Ino)
	if err != nil {
		return err
	}
	if size := len(s.Data); size < min(len(n.Data), n.size) || size > max(len(n.Data), n.size) {
		return fmt.Errorf("inode %d has %d bytes, had %d and was to get %d", s.Ino, size, len(n.Data), n.size)
	}
	before := make([]byte, min(n.from, len(s.Data))) // a gap behind the old end has zeros
	copy(before, n.Data)
	if !bytes.HasPrefix(s.Data, before) {
		return fmt.Errorf("inode %d has changed before byte %d, where the operation began", s.Ino, n.from)
	}
	if s.Nlink != n.Nlink || s.Mode != n.Mode || s.UID != n.UID {
		return fmt.Errorf("inode %d has other attributes: %+v, had %+v", s.Ino, s.Attr, n.Attr)
	}
	n.Change(func(old *fsmodel.State) { old.Attr, old.Data = s.Attr, s.Data })
	return nil
}

// end unmounts. ok is false if the node ended before.
func (r *faultRun) end(n *node) (ok bool) {
	r.w.forgetAll()
	r.states = append(r.states, r.w.m.Snapshot())
	err := n.close()
	if err != nil && n.alive() {
		r.fail("unmount: %v", err)
	}
	return err == nil
}

// died takes down a node that ended by itself, which it must have a reason for.
func (r *faultRun) died(n *node) {
	if n.alive() || r.f.shut.Load() {
		n.kill()
		return
	}
	if err := n.srv.Err(); err == nil || !isIO(err) {
		r.fail("the node ended without a reason: %v", err)
	}
	n.kill()
}

// restart starts a node without a fault on what is there, and compares.
func (r *faultRun) restart(states []fsmodel.Snapshot) {
	checkDisks(r.t, r.what+": before the restart", disks{r.d[0], r.d[1]})
	if s := superSizes(r.t, r.d[metaDisk]); r.w != nil && s != r.w.sizes && s != r.w.next {
		r.fail("the super block says %+v, not %+v or %+v", s, r.w.sizes, r.w.next)
	}
	n, err := startNode(r.t, disks{r.d[0], r.d[1]}, rand.New(rand.NewPCG(1, 1)))
	if err != nil {
		r.fail("restart: %v", err)
		return
	}
	if !n.awaitReclaim() {
		r.fail("dead mounts are not reclaimed after the restart: %v", n.srv.Err())
	}
	got, err := readVolume(n.v())
	if err != nil {
		r.fail("read everything after the restart: %v", err)
	} else if d := match(got, states[r.synced:]); d != "" {
		r.fail("after the restart: %s", d)
	}
	useNode(r.t, n, r.what+": after the restart")
	if err := n.close(); err != nil {
		r.fail("unmount after the restart: %v", err)
	}
	checkRest(r.t, r.what+": after the restart", disks{r.d[0], r.d[1]}, len(got))
}

// match returns "" if the volume is in one of the states, otherwise how it differs from the first.
func match(got fsmodel.Snapshot, states []fsmodel.Snapshot) (d string) {
	for k := len(states) - 1; k >= 0; k-- {
		if d = compare(got, states, k, len(states)-1); d == "" {
			return ""
		}
	}
	return d
}

// TestEveryIO fails, shortens, delays and drops every read, write and flush of a
// recovery, a workload and an unmount once. The short form takes some of them.
func TestEveryIO(t *testing.T) {
	testenv.Slow(t)
	steps := stepsOf(t, 40, 70)
	only := int64(number(t, "IO", 0))
	for _, seed := range seeds(t, 1, 2) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			var base [2]*simdisk.Disk
			var states []fsmodel.Snapshot
			var total int64
			var merged uint64
			synctest.Test(t, func(t *testing.T) {
				base, states = crashed(t, seed, int(seed%2)*20, 60)
				r := &faultRun{t: t, what: "without a fault", f: &injector{}, states: states}
				total = r.run(base, steps, seed)
				if merged = r.merged; merged == 0 {
					t.Errorf("seed %d: no log trees were merged", seed)
				}
			})
			stride := int64(1)
			if !*campaign {
				stride = max(1, total/int64(few(25)))
			}
			runs, missed := 0, 0
			for at := int64(1); at <= total && !t.Failed(); at++ {
				if only != 0 && at != only || only == 0 && at%stride != 0 {
					continue
				}
				kinds := []fault{failed, short, done, dropped, delayed}
				if invariants.Enabled && !*campaign && only == 0 { // each run is slow, so they take turns
					kinds = []fault{kinds[runs%len(kinds)], kinds[(runs+1)%len(kinds)]}
				}
				for _, kind := range kinds {
					r := &faultRun{
						states: states, f: &injector{at: at, kind: kind},
						what: fmt.Sprintf("repeat with SEED=%d STEPS=%d IO=%d: %s", seed, steps, at, kind),
					}
					synctest.Test(t, func(t *testing.T) {
						r.t = t
						r.run(base, steps, seed)
					})
					if r.f.fired.Load() == nil {
						missed++
					}
					if runs++; runs%50 == 0 {
						runtime.GC() // gives back what caches hold outside of the heap
					}
				}
			}
			t.Logf("campaign: every I/O: seed %d, %d operations, %d log merges, %d I/Os, %d runs, %d without a fault",
				seed, steps, merged, total, runs, missed)
		})
	}
}
