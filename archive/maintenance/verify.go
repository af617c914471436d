// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
)

// A verification sorts so many copies by object at a time, with so many bytes of names and xattrs.
const (
	verifyBatch  = 20_000
	verifyMemory = 32 << 20
)

var errDissents = fmt.Errorf("it has other contents than an older copy of the same version: %w", unix.EIO)

// eachDestination calls fn for all destinations at once, so that none delays another.
func (m *Tasks) eachDestination(fn func(i int, name string)) {
	var wg sync.WaitGroup
	for i, name := range m.dir.Policy().Names() {
		wg.Go(func() { fn(i, name) })
	}
	wg.Wait()
}

// verify reads the copies that files record, so it also finds objects that are gone. Each
// destination has a walk of its own, and all share the rate. A scheduled run reads only the copies
// that are due.
func (m *Tasks) verify(ctx context.Context, o Options, isScheduled bool, r *env.Report) (err error) {
	pace := pacer(ctx, cmp.Or(o.Rate, m.verifyRate()))
	began := m.env.Now().Unix()
	defer m.countBeside(ctx, o.Paths, func(meter *activity.Meter, f *inode.File) {
		for _, c := range m.inodes.CopiesInUse(f) {
			isDue := m.needsReading(c, o.OlderThan) || c.Verified >= began
			if isDue && m.dir.Policy().Destinations[c.Destination] != "" && !o.leavesOut(c.Destination) {
				meter.Expect(c.Destination, f.Ino, destination.StoredBytes(c))
			}
		}
	})()
	var cold atomic.Int64
	var once sync.Once
	m.eachDestination(func(_ int, name string) {
		olderThan, isWanted := o.OlderThan, !o.leavesOut(name)
		if isScheduled {
			olderThan, isWanted = dueAge(m.dir.Policy(), name)
		}
		if !isWanted {
			return
		}
		space := spill.New(m.env.Spill).OrMemory()
		defer space.Close()
		v := &verifier{Tasks: m, name: name, olderThan: olderThan, pace: pace, report: r, seen: space.NewMap()}
		var walked env.Report
		walkErr := v.run(ctx, o.Paths, &walked)
		cold.Add(v.cold)
		if v.unread > 0 {
			m.env.Log.Warn("cold copies are present, and were not read: to read them, put verify=read into the "+
				"address of a bucket, or let a program declare 'verify read'", "destination", name, "copies", v.unread)
		}
		for range v.seen.Scan("") {
			m.env.Add(r, env.Report{Objects: 1})
		}
		if errors.Is(walkErr, destination.ErrStalled) {
			m.env.Fail(r, "the other copies in a destination are not verified", name, walkErr)
			return
		}
		once.Do(func() { m.env.Add(r, walked); err = walkErr }) // all walks meet the same inodes
	})
	if err == nil && cold.Load() > 0 {
		err = fmt.Errorf("%d copies were requested, verify again later: %w", cold.Load(), objects.ErrCold)
	}
	return err
}

// verifier verifies the copies in one destination.
type verifier struct {
	*Tasks
	name      string
	olderThan time.Duration
	pace      func(int) error
	report    *env.Report

	checks []inode.Check
	memory int
	seen   *spill.Map // objects
	cold   int64      // the number of cold copies
	unread int64      // copies that skipCold has left out
}

func (v *verifier) run(ctx context.Context, paths []string, walked *env.Report) error {
	visit := func(f *inode.File, top *inode.Top) error {
		v.add(f, top)
		if len(v.checks) < verifyBatch && v.memory < verifyMemory {
			return nil
		}
		return v.flush(ctx)
	}
	if len(paths) == 0 {
		err := v.eachFile(ctx, nil, walked, func(f *inode.File) error { return visit(f, nil) })
		return env.First(err, v.flush(ctx))
	}
	named := tops{}
	for _, path := range paths {
		_ = named.add(v.Tasks, path) // the walk reports the error
	}
	err := v.inodes.Walk(ctx, paths, inode.Brief, walked, func(path string, f *inode.File) error {
		rel, _ := filepath.Rel(v.env.Volume.Dir(), path) // both are absolute
		return visit(f, named.above(rel))
	})
	return env.First(err, v.flush(ctx))
}

func (v *verifier) add(f *inode.File, top *inode.Top) {
	for i := range f.Copies {
		if c := &f.Copies[i]; c.Destination == v.name && c.Version == f.Version && inode.Dissents(&f.Entry, c) {
			v.reportDissent(f, c.Object)
		}
	}
	for _, c := range v.inodes.CopiesInUse(f) {
		if c.Destination == v.name && v.needsReading(c, v.olderThan) {
			v.checks, v.memory = append(v.checks, inode.Check{File: f, Copy: c, Top: top}), v.memory+f.Weight()
		}
	}
}

func (m *Tasks) needsReading(c *container.Copy, olderThan time.Duration) bool {
	return c.Damaged || m.env.Since(time.Unix(c.Verified, 0)).Abs() >= olderThan
}

// reportDissent counts a dissenting copy as a failure until the destination has a good one beside
// it.
func (v *verifier) reportDissent(f *inode.File, object string) {
	err := fmt.Errorf("object %s: %w", object, errDissents)
	if f.Trust(f.CopyAt(v.name)) == inode.Verified {
		v.env.Log.Warn("a copy in "+v.name+" dissents, and a good one has replaced it", "path", f.Path(), "err", err)
		return
	}
	// The change of its marks brings the file to an agent, which makes a good copy.
	v.env.Fail(v.report, "a copy in "+v.name+" dissents", f.Path(), cmp.Or(v.inodes.Settle(f), err))
}

// flush verifies the copies that were added. It fails if the destination hangs, since each further
// object would take minutes.
func (v *verifier) flush(ctx context.Context) error {
	if err := v.skipCold(ctx); err != nil {
		v.checks, v.memory = nil, 0
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	v.inodes.Verify(ctx, v.destinations, v.checks, v.pace, func(c inode.Check, err error) {
		v.seen.Put(c.Copy.Object, "")
		switch {
		case err == nil:
			v.env.Done(ctx, v.report, c.File.Ino, c.Copy.Size, destination.StoredBytes(c.Copy))
		case errors.Is(err, objects.ErrCold):
			v.cold++
		case errors.Is(err, destination.ErrStalled):
			stop(err)
		default:
			v.fail(c.File, err)
		}
	})
	v.checks, v.memory = nil, 0
	return context.Cause(ctx)
}

func (v *verifier) fail(f *inode.File, err error) {
	v.env.Fail(v.report, "a copy in "+v.name+" cannot be verified", f.Path(), err)
	// Health then names the file. After an error an agent sets the state.
	if v.inodes.Settle(f) == nil && (destination.IsLost(err) || err == errColdIsShort) {
		v.settleFailure(v.report)
	}
}
