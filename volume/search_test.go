// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
	"scoutfs/volume"
)

// searched are files with searchable xattrs, and which of them each has.
type searched struct {
	t     *testing.T
	names []string
	inos  []format.Ino
	has   []map[string]bool // by file
}

func newSearched(t *testing.T, m *mount, files int) *searched {
	s := &searched{t: t}
	for i := range 12 {
		s.names = append(s.names, fmt.Sprintf("scoutfs.srch.name%d", i))
	}
	for i := range files {
		s.inos = append(s.inos, must[format.Ino](t)(mkfile(m, fmt.Sprint("f", i))))
		s.has = append(s.has, map[string]bool{})
	}
	return s
}

func mkfile(m *mount, name string) (format.Ino, error) {
	a, err := m.v().Create(root, rootIno, name, 0o600)
	return a.Ino, err
}

// change gives and takes n xattrs.
func (s *searched) change(m *mount, r *rand.Rand, n int) error {
	for range n {
		i, name := r.IntN(len(s.inos)), s.names[r.IntN(len(s.names))]
		var err error
		if s.has[i][name] {
			err = m.v().Removexattr(root, s.inos[i], name)
		} else {
			err = m.v().Setxattr(root, s.inos[i], name, []byte("x"), 0)
		}
		if err != nil {
			return err
		}
		s.has[i][name] = !s.has[i][name]
	}
	return nil
}

// compare searches for all names, a few inodes at a time. All is committed.
func (s *searched) compare(m *mount) {
	s.t.Helper()
	for _, name := range s.names {
		var want, got []format.Ino
		for i, ino := range s.inos {
			if s.has[i][name] {
				want = append(want, ino)
			}
		}
		slices.Sort(want)
		for next, end := format.Ino(0), false; !end; {
			inos, last, err := m.v().SearchXattrs(root, name, next, ^format.Ino(0), 50)
			if err != nil {
				s.t.Fatal(err)
			}
			if got, end = append(got, inos...), last || len(inos) == 0; !end {
				next = inos[len(inos)-1] + 1
			}
		}
		if !slices.Equal(got, want) {
			s.t.Fatalf("%s: %d inodes, want %d", name, len(got), len(want))
		}
	}
}

// TestProperty58_SearchesFindWhatIsCommitted changes xattrs on one of three mounts after the other,
// while all compact search files. Now and then one dies.
func TestProperty58_SearchesFindWhatIsCommitted(t *testing.T) {
	w := newSized(t, 2, diskSize, diskSize, func(o *server.Options) { o.ForceRotate = func() bool { return true } })
	opts := mountOptions{txn: func(o *txn.Options) {
		o.CommitInterval, o.CompactDelay = 20*time.Millisecond, func() time.Duration { return time.Millisecond }
	}}
	ms := []*mount{w.mount(opts), w.mount(opts), w.mount(opts)}
	s, rng := newSearched(t, ms[0], 300), testenv.Rand(t)
	var n txn.SrchCounts
	count := func(m *mount) {
		c := m.Engine.Srch()
		n.AddEntry += c.AddEntry
		n.CompactFlush += c.CompactFlush
		n.CompactRemovedEntry += c.CompactRemovedEntry
		n.CompactError += c.CompactError
	}
	for round := range 9 {
		m := ms[round%len(ms)] // the others only compact
		for range 6 {
			if err := errors.Join(s.change(m, rng, 40), m.Engine.Sync(context.Background())); err != nil {
				t.Fatal(err)
			}
		}
		s.compare(ms[(round+1)%len(ms)])
		if round%3 == 2 {
			count(ms[1])
			ms[1].kill()
			ms[1] = w.mount(opts)
			s.compare(ms[1])
		}
	}
	for _, m := range ms {
		count(m)
		m.close()
	}
	if n.AddEntry == 0 || n.CompactFlush == 0 || n.CompactRemovedEntry == 0 || n.CompactError > 0 {
		t.Errorf("counters %+v", n)
	}
	w.check()
}

// TestSearchRefusals searches for what cannot be found.
func TestSearchRefusals(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	defer m.close()
	for _, name := range []string{"user.x", "scoutfs.hide.x12345", "scoutfs.x1234567", ""} {
		if _, _, err := m.v().SearchXattrs(root, name, 0, 10, 10); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("%q: %v", name, err)
		}
	}
	if inos, end, err := m.v().SearchXattrs(root, "scoutfs.srch.x", 0, 10, 10); len(inos) > 0 || !end || err != nil {
		t.Errorf("%v, %v, %v", inos, end, err)
	}
}

// fragile is a mount's service and its device. In each piece of work on search files
// another operation of the device fails, until all have failed once.
type fragile struct {
	txn.Service
	n, at, next atomic.Int64 // operations in this piece, the one that fails, and that of the next piece
	pieces      atomic.Int64 // that were done
}

func (f *fragile) GetSrchCompact(ctx context.Context) (format.SrchCompact, error) {
	c, err := f.Service.GetSrchCompact(ctx)
	f.n.Store(0)
	f.at.Store(f.next.Load())
	return c, err
}

func (f *fragile) CommitSrchCompact(ctx context.Context, c *format.SrchCompact) error {
	if c.Flags&format.SrchCompactError == 0 {
		f.next.Store(1)
		f.pieces.Add(1)
	}
	return f.Service.CommitSrchCompact(ctx, c)
}

func (f *fragile) fault(op simdisk.FaultOp) error {
	if op.Opener != "fragile" || f.n.Add(1) != f.at.Load() {
		return nil
	}
	f.next.Add(1)
	return simdisk.ErrInjected
}

// TestProperty60_FailedCompactionsGiveTheirBlocksBack lets each operation of a device fail once, on
// a mount that does nothing but compact search files.
func TestProperty60_FailedCompactionsGiveTheirBlocksBack(t *testing.T) {
	w := newSized(t, 2, diskSize, diskSize, func(o *server.Options) { o.ForceRotate = func() bool { return true } })
	writer := w.mount(mountOptions{txn: func(o *txn.Options) {
		o.CommitInterval, o.CompactDelay = time.Hour, func() time.Duration { return time.Hour }
	}})
	s, rng := newSearched(t, writer, 100), testenv.Rand(t)
	for range 17 {
		if err := errors.Join(s.change(writer, rng, 40), writer.Engine.Sync(context.Background())); err != nil {
			t.Fatal(err)
		}
	}
	f := new(fragile)
	f.next.Store(1)
	w.meta.SetFault(f.fault) // before the mount, whose compactions begin at once
	worker := w.mount(mountOptions{meta: w.meta.Opener("fragile"), data: w.data, cache: 1 << 20,
		txn: func(o *txn.Options) {
			f.Service = o.Service
			o.Service, o.CommitInterval, o.CompactDelay = f, time.Hour, func() time.Duration { return time.Millisecond }
		}})
	// Four times log files, once sorted ones, and what is left of them.
	testenv.Await(t, "the end of compactions", func() bool { return f.pieces.Load() == 10 })
	w.meta.SetFault(nil)
	if n := worker.Engine.Srch(); n.CompactError < 20 {
		t.Errorf("counters %+v", n)
	}
	s.compare(writer)
	worker.close()
	writer.close()
	w.check()
}

// restless commits a change before each answer, so that no two roots are the same.
type restless struct {
	volume.Service
	change func() error
	asked  atomic.Int64
}

func (r *restless) GetRoots(ctx context.Context) (format.NetRoots, error) {
	if r.asked.Add(1) > 100 {
		return format.NetRoots{}, errors.New("asked for roots without an end")
	}
	if err := r.change(); err != nil {
		return format.NetRoots{}, err
	}
	return r.Service.GetRoots(ctx)
}

// TestDamagedSearchFile damages a log of search entries. Searches fail with EIO, also while
// others commit, the rest is compacted, the log names the block once; and when the block
// is whole again nothing is missing.
func TestDamagedSearchFile(t *testing.T) {
	w := newSized(t, 2, diskSize, diskSize, func(o *server.Options) { o.ForceRotate = func() bool { return true } })
	idle := func(o *txn.Options) {
		o.CommitInterval, o.CompactDelay = time.Hour, func() time.Duration { return time.Hour }
	}
	writer := w.mount(mountOptions{txn: idle})
	s, rng := newSearched(t, writer, 100), testenv.Rand(t)
	change := func() error { return errors.Join(s.change(writer, rng, 40), writer.Engine.Sync(context.Background())) }
	for range 12 {
		ok(t, change())
	}
	logs := func() (blocks []format.Blkno) {
		from, to := format.KeySrchLog(0), format.KeySrchLog(^format.Blkno(0))
		roots := must[format.NetRoots](t)(writer.Client.GetRoots(context.Background()))
		ok(t, btree.Walk(writer.Cache, &roots.SrchRoot, &from, &to, func(it *btree.Item) error {
			blocks = append(blocks, format.Blkno(it.Key.Second)) // each has one block, its root
			return nil
		}))
		return blocks
	}
	damaged := logs()[1]
	invert := func() { w.meta.Corrupt(int64(damaged)<<format.LargeShift+300, 5) }
	invert()
	log, roots := &logBuffer{}, &restless{change: change}
	worker := w.mount(mountOptions{
		txn: func(o *txn.Options) {
			o.CompactDelay, o.Log = func() time.Duration {
				return time.Millisecond
			}, slog.New(slog.NewTextHandler(log, nil))
		},
		vol: func(o *volume.Options) { roots.Service, o.Service = o.Service, roots },
	})
	_, _, err := worker.v().SearchXattrs(root, s.names[0], 0, ^format.Ino(0), 50)
	wantErr(t, "search", err, syscall.EIO)
	testenv.Await(t, "the compaction of the other logs", func() bool {
		return len(logs()) < 8 && worker.Engine.Srch().CompactError > 5
	})
	if text := log.String(); strings.Count(text, "scoutfs check") != 1 ||
		!strings.Contains(text, fmt.Sprintf("block=%d ", damaged)) {
		t.Errorf("damaged is block %d; the log says:\n%s", damaged, text)
	}
	invert()
	testenv.Await(t, "the compaction of all logs", func() bool { return len(logs()) < 4 })
	s.compare(writer)
	worker.close()
	writer.close()
	w.check()
}
