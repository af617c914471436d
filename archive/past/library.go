// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/maker"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// The errors that are no failure of a destination. Callers should take all others for EIO, whatever
// errno these have.
var (
	ErrNotFound = errors.New("the archive has nothing of that name")
	ErrStale    = errors.New("the archive no longer has it, perhaps after a repack: use a later time")
	ErrNoCopy   = errors.New("these destinations have no copy of its data: name another one, or use an earlier time")
	ErrCold     = errors.New("its copies are cold: mount with --fetch to order them")
	ErrOrdered  = errors.New("the store is fetching its copy")
)

// Options say what a [Library] reads.
type Options struct {
	Addresses []string // data comes from the first destination that has it
	MayFetch  bool     // a read may order a cold object
	// Check fails for destinations that must not be trusted. Both maps are keyed by their names.
	Check func(ctx context.Context, stores map[string]destination.Store, addresses map[string]string) error
}

// Library is all trees of an archive. Many goroutines may use it. Questions for names take turns,
// and reads of data wait for none of them.
type Library struct {
	ctx     context.Context
	env     *env.Env
	o       Options
	data    atomic.Pointer[destination.Set]
	absent  atomic.Pointer[error] // why data lacks a destination; the error is nil if it has all
	extents extentCache
	visits  visits
	// readsWholeFiles says that the last file with pieces was read to its end, so that the next one
	// is fetched ahead from its start.
	readsWholeFiles atomic.Bool

	turn     env.Lock // guards the following fields
	session  *session // the newest one; nil until it is needed
	trees    []*tree  // the one that was used last comes last
	answered []string // the addresses of the last session
	stores   map[string]readOnly
	times    map[string]map[string]time.Time // the result of [catalog.DumpTimes] for each destination
}

// Open fails unless some destination can be read. The library works until ctx ends.
func Open(ctx context.Context, e *env.Env, o Options) (*Library, error) {
	l := &Library{
		ctx: ctx, env: e, o: o, turn: env.NewLock(1), stores: make(map[string]readOnly),
		times:  make(map[string]map[string]time.Time),
		visits: visits{byTime: make(map[time.Time]*visit), byName: make(map[string]*visit)},
	}
	context.AfterFunc(ctx, l.refresh)
	defer l.turn.Acquire()()
	return l, l.inSession(func(s *session) error {
		_, err := l.openAsOf(s, time.Time{})
		return err
	})
}

// Times returns the times of the dumps, in order.
func (l *Library) Times() (list []time.Time, _ error) {
	defer l.turn.Acquire()()
	hasOtherDumps := func(s *listedOnce) bool { return s.hasOtherDumps(l.ctx) }
	if l.session != nil && slices.ContainsFunc(l.session.stores, hasOtherDumps) {
		l.endSession()
	}
	err := l.inSession(func(s *session) error {
		from, err := l.openAsOf(s, time.Time{})
		if err != nil {
			return err
		}
		first := make(map[string]time.Time)
		for _, name := range slices.Sorted(maps.Keys(from.Stores)) {
			known := maps.Clone(first)
			maps.Copy(known, l.times[name])
			if l.times[name], err = catalog.DumpTimes(l.ctx, from.Stores[name], l.env.Dates, known); err != nil {
				return err
			}
			maps.Copy(first, l.times[name])
		}
		list = slices.SortedFunc(maps.Values(first), time.Time.Compare)
		return nil
	})
	return list, err
}

// File is an inode of a tree, under one of its names. It never changes.
type File struct {
	catalog.Node // with the version that has a copy
	Name         catalog.Name
	// ID is the same for the names of one inode, and differs between times and between contents.
	ID uint64

	at         time.Time
	generation uint64
	runs       []*run // nil unless the file is from a listing
}

func (t *tree) newFile(n catalog.Node, name catalog.Name) *File {
	key := spill.Key(uint64(t.at.UnixNano()), t.Generation, uint64(n.Ino), uint64(n.Fate))
	if n.Type() == unix.S_IFREG {
		key += spill.Key(n.Version, uint64(n.Size))
	}
	return &File{Node: n, Name: name, ID: xxhash.Sum64String(key)>>2 | 1<<61, at: t.at, generation: t.Generation}
}

// Root returns the root of the tree at a time. The zero time stands for the last state.
func (l *Library) Root(at time.Time) (root *File, _ error) {
	err := l.inTree(at, func(t *tree) error {
		nodes, err := t.agreed(func(c *catalog.Tree) ([]catalog.Node, error) {
			unknown := &container.Entry{Ino: format.RootIno, Mode: unix.S_IFDIR | 0o700}
			e := cmp.Or(c.Inode(l.ctx, format.RootIno), unknown)
			return []catalog.Node{{Entry: e}}, c.Err()
		})
		if err != nil {
			return err
		}
		root = t.newFile(nodes[0], catalog.Name{})
		if t.Dump != nil || at.IsZero() {
			return nil
		}
		if files, err := t.files(l.ctx, allIn(root)); err != nil || len(files) > 0 {
			return err
		}
		return ErrNotFound
	})
	if errors.Is(err, unix.ERANGE) {
		l.env.Rare.Warn("early", "a time cannot be shown", "err", err)
		err = ErrNotFound
	}
	if err == ErrNotFound {
		l.visits.unname(at)
	}
	return root, err
}

func allIn(dir *File) catalog.Selection {
	return catalog.Selection{Dirs: map[format.Ino]bool{dir.Ino: true}}
}

// List returns the entries of a directory, in the order of their names.
func (l *Library) List(dir *File) ([]*File, error) {
	files, err := l.find(dir, allIn(dir))
	findRuns(files)
	return files, err
}

// Lookup returns an entry of a directory.
func (l *Library) Lookup(dir *File, name string) (*File, error) {
	return l.findOne(dir, catalog.Name{Dir: dir.Ino, Base: name})
}

func (l *Library) findOne(beside *File, name catalog.Name) (*File, error) {
	list, err := l.find(beside, catalog.NewSelection().With(name))
	if err != nil || len(list) == 0 {
		return nil, cmp.Or(err, ErrNotFound)
	}
	return list[0], nil
}

// find asks the tree that a file is from.
func (l *Library) find(beside *File, q catalog.Selection) (list []*File, _ error) {
	err := l.inTree(beside.at, func(t *tree) (err error) {
		if t.Generation != beside.generation {
			return ErrStale
		}
		list, err = t.files(l.ctx, q)
		return err
	})
	if errors.Is(err, unix.ERANGE) {
		return nil, ErrStale
	}
	return list, err
}

// files returns the selected names, in their order.
func (t *tree) files(ctx context.Context, q catalog.Selection) (list []*File, _ error) {
	nodes, err := t.agreed(func(c *catalog.Tree) ([]catalog.Node, error) { return c.Select(ctx, q) })
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		isOlder, _ := t.ChooseVersion(ctx, n.Entry) // its fate or the tree's error tells a failure
		n.IsOlder = n.IsOlder || isOlder
		for _, link := range n.Links {
			if name := catalog.NameOf(link); maker.CanBeMade(name.Dir, name.Base) {
				list = append(list, t.newFile(n, name))
			}
		}
	}
	slices.SortFunc(list, func(x, y *File) int { return strings.Compare(x.Name.Base, y.Name.Base) })
	return slices.CompactFunc(list, func(x, y *File) bool { return x.Name == y.Name }), t.Err()
}

// DataBytes returns about how many bytes of a file are not in holes.
func (f *File) DataBytes() int64 {
	if !f.HasData() {
		return 0
	}
	n := f.Size
	for _, c := range f.Copies {
		if c.Version == f.Version && c.Stored > 0 {
			n = min(n, c.Stored)
		}
	}
	return n
}
