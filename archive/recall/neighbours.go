// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/syncs"
	"scoutfs/client"
	"scoutfs/format"
)

// An application that has waited for two files of an object probably wants its other small files
// too. The recall of these neighbours uses no slot of the waiters.

const (
	missMemory  = 5 * time.Minute // how long a miss counts
	maxMissed   = 4096            // objects whose misses are remembered
	maxPerUser  = 4               // objects whose neighbours are recalled for a user at once
	aheadBytes  = 256 << 20       // how much is recalled after the last miss in an object
	maxSearched = 1 << 16         // inodes that are searched for the files of an object
	maxEmpty    = 2               // groups of inodes in a row without such a file end a search
	givingWay   = 5 * time.Millisecond
)

// neighbours knows the objects in which applications have missed files.
type neighbours struct {
	mu      sync.Mutex
	objects map[destination.Place]*missed // guarded by mu
	running map[uint32]int                // objects by user; guarded by mu
	urgent  map[destination.Place]int     // recalls for waiters; without an object for large files; guarded by mu
	turns   map[string]*syncs.FairSlots   // keyed by destination; guarded by mu
}

func newNeighbours() *neighbours {
	return &neighbours{
		objects: make(map[destination.Place]*missed), running: make(map[uint32]int),
		urgent: make(map[destination.Place]int), turns: make(map[string]*syncs.FairSlots),
	}
}

// missed is an object with a miss. The mutex of [neighbours] guards last and isRunning, and the
// other fields do not change while isRunning is set.
type missed struct {
	destination.Place
	user      uint32
	turns     *syncs.FairSlots
	last      miss
	isRunning bool
}

// miss is a file that an application has waited for.
type miss struct {
	ino, dir format.Ino // dir is 0 for a file without a name
	offset   int64      // the place of the file's data in the object
	size     int64      // the bytes in the file
	at       time.Time
}

// miss notes a recall that has succeeded. It returns the object if the caller has to call
// [Recaller.recallNeighbours].
func (n *neighbours) miss(user uint32, rc *recall) *missed {
	at, now := destination.PlaceOf(rc.used), miss{ino: rc.Ino, offset: rc.used.Offset, at: time.Now()}
	if len(rc.Links) > 0 {
		now.dir = rc.Links[0].Dir
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	o := n.objects[at]
	if o == nil {
		if len(n.objects) >= maxMissed {
			maps.DeleteFunc(n.objects, func(_ destination.Place, o *missed) bool { return !o.isRunning })
		}
		n.objects[at] = &missed{Place: at, last: now}
		return nil
	}
	isSecond := o.last.ino != now.ino && now.at.Sub(o.last.at) < missMemory
	if o.last = now; !isSecond || o.isRunning || n.running[user] >= maxPerUser {
		return nil
	}
	if n.turns[at.Destination] == nil {
		n.turns[at.Destination] = syncs.NewFairSlots(1, 0)
	}
	n.running[user]++
	o.user, o.turns, o.isRunning = user, n.turns[at.Destination], true
	return o
}

func (n *neighbours) lastMiss(o *missed) miss {
	n.mu.Lock()
	defer n.mu.Unlock()
	return o.last
}

func (n *neighbours) finish(o *missed) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.objects, o.Place)
	if n.running[o.user]--; n.running[o.user] == 0 {
		delete(n.running, o.user)
	}
}

// giveWay announces a recall for waiters, and returns the function that ends it.
func (n *neighbours) giveWay(at destination.Place, files []*inode.File) (end func()) {
	if slices.ContainsFunc(files, func(f *inode.File) bool { return f.Size > smallFile }) {
		at.Object = ""
	}
	add := func(count int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.urgent[at] += count; n.urgent[at] == 0 {
			delete(n.urgent, at)
		}
	}
	add(1)
	return func() { add(-1) }
}

// mustPause reports whether an application waits for a destination. It leaves out those that wait
// for small files in objects whose neighbours are being recalled: they would never stop missing.
func (n *neighbours) mustPause(name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for at := range n.urgent {
		if o := n.objects[at]; at.Destination == name && (o == nil || !o.isRunning) {
			return true
		}
	}
	return false
}

// neighbour is a file with a copy in the object that may be offline.
type neighbour struct {
	ino          format.Ino
	offset, size int64
}

// readAhead is the recall of the neighbours in one object.
type readAhead struct {
	*Recaller
	*missed
	searched map[format.Ino]bool
	left     []neighbour // the remaining neighbours, sorted by offset
}

// recallNeighbours stages files in the order of the object, from the last miss on.
func (r *Recaller) recallNeighbours(ctx context.Context, o *missed) {
	defer r.neighbours.finish(o)
	a := readAhead{Recaller: r, missed: o, searched: make(map[format.Ino]bool)}
	var last miss
	for bytes := int64(0); bytes < aheadBytes && a.pause(ctx); {
		if now := r.neighbours.lastMiss(o); now != last {
			last, bytes = now, 0
			a.search(ctx, last)
		}
		release := o.turns.Acquire(o.user)
		n, err := a.stageNext(ctx, last.offset)
		release()
		if err != nil {
			return // the log gets a failure when an application needs the file
		}
		bytes += n
	}
}

// pause waits until no other application waits for the destination, and reports whether ctx lasts.
func (a *readAhead) pause(ctx context.Context) bool {
	for d := givingWay; ctx.Err() == nil && a.neighbours.mustPause(a.Destination); d = min(2*d, time.Second) {
		syncs.Sleep(ctx, d)
	}
	return ctx.Err() == nil
}

// search looks for the files of the object in the directory of a miss, and among the inodes that
// were made at about the same time. The object's index would cost a read of the destination, and
// has other inode numbers after a restore. Errors only make the search find less.
func (a *readAhead) search(ctx context.Context, m miss) {
	if a.searched[m.ino] || len(a.searched) >= maxSearched {
		return
	}
	for _, step := range []int64{1, -1} {
		for group, empty := int64(m.ino/format.LockGroup), 0; group >= 0 && empty < maxEmpty; group += step {
			inos, _ := a.env.Volume.Allocated(format.Ino(group)*format.LockGroup, format.LockGroup)
			if empty++; a.consider(ctx, inos) {
				empty = 0
			}
		}
	}
	if m.dir != 0 {
		var inos []format.Ino
		_ = a.env.Volume.ReadDir(m.dir, func(e client.DirEntry) error {
			if inos = append(inos, e.Ino); len(inos) >= maxSearched {
				return fs.SkipAll
			}
			return ctx.Err()
		})
		a.consider(ctx, inos)
	}
	slices.SortFunc(a.left, func(x, y neighbour) int { return cmp.Compare(x.offset, y.offset) })
}

// consider adds the neighbours among some inodes, and reports whether any has a copy in the object.
func (a *readAhead) consider(ctx context.Context, inos []format.Ino) (hasCopy bool) {
	inos = slices.DeleteFunc(inos, func(ino format.Ino) bool {
		if a.searched[ino] || len(a.searched) >= maxSearched || ctx.Err() != nil {
			return true
		}
		a.searched[ino] = true
		return false
	})
	inode.Together(a.inodes, inos, func(t *inode.Table, _ int, ino format.Ino) {
		f, err := t.Marked(ino)
		i := slices.IndexFunc(f.Copies, a.isHere)
		if err != nil || i < 0 {
			return
		}
		if hasCopy = true; f.Copies[i].Size <= smallFile && !f.IsMarked(inode.Releasable) && !f.IsMarked(inode.Pinned) {
			a.left = append(a.left, neighbour{ino, f.Copies[i].Offset, f.Copies[i].Size})
		}
	})
	return hasCopy
}

func (a *readAhead) isHere(c container.Copy) bool { return destination.PlaceOf(&c) == a.Place }

// errNoMore ends the recall of neighbours.
var errNoMore = errors.New("no neighbour is left, or none can be staged")

// stageNext stages a batch of the files from an offset on, or else from the start of the object. It
// returns how many bytes it has fetched.
func (a *readAhead) stageNext(ctx context.Context, offset int64) (int64, error) {
	first, _ := slices.BinarySearchFunc(a.left, offset, func(n neighbour, at int64) int {
		return cmp.Compare(n.offset, at)
	})
	if first == len(a.left) {
		first = 0
	}
	files, n := a.batchAt(first)
	if n == 0 {
		return 0, errNoMore
	}
	var bytes int64
	isDone := make(map[format.Ino]bool)
	o := options{kind: forNeighbours, pace: unpaced, object: a.Place}
	err := a.prefetch(ctx, files, o, func(rc *recall) {
		isDone[rc.Ino] = true
		if rc.outcome == staged {
			bytes += rc.Size
		}
	})
	if err == errGivesWay { // the other files of the batch follow after the pause
		a.left = slices.DeleteFunc(a.left, func(n neighbour) bool { return isDone[n.ino] })
		return bytes, nil
	}
	a.left = slices.Delete(a.left, first, first+n)
	wasTried := len(isDone) > 0 || len(files) > 1 // a single file may have been left to another recall
	if err == nil && bytes == 0 && wasTried {
		err = errNoMore
	}
	return bytes, err
}

// batchAt returns those of the next n neighbours from an index on that are still worth a recall.
func (a *readAhead) batchAt(first int) (files []*inode.File, n int) {
	var inos []format.Ino
	bytes := int64(0)
	for _, next := range a.left[first:] {
		if len(inos) >= env.MaxTogether || bytes >= smallFile {
			break
		}
		inos = append(inos, next.ino)
		bytes += int64(client.WholeBlocks(next.size))
	}
	for f, err := range a.inodes.Each(inos, inode.Brief) {
		isGood := func(c *container.Copy) bool { return a.isHere(*c) && !c.Damaged && isSmall(f, c) }
		if err == nil && slices.ContainsFunc(a.inodes.CopiesToTry(f), isGood) {
			files = append(files, f)
		}
	}
	return files, len(inos)
}
