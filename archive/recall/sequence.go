// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/client"
	"scoutfs/format"
)

// An application that has read through one file, and then waits for the next released file of the
// directory, probably reads one file after the other. So the files that follow are recalled too.
// A sequence ends at its first failure. An application that only looks at the start of each file
// never begins one.
//
// A sequence recalls as many bytes as the two files have with which it begins. An application that
// reads beyond its end begins the next one, which goes twice as far, up to aheadBytes.

const (
	minAhead    = 16 << 20 // the least bytes that a sequence recalls, if it has the files
	maxFollower = 64 << 20 // a larger file ends a sequence; its own pieces are read ahead instead
	maxSkipped  = 1024     // files that need no recall between two files of a sequence
)

// sequences knows the file of each directory which an application has read through last.
type sequences struct {
	mu   sync.Mutex
	last map[format.Ino]readFile // keyed by directory; guarded by mu
}

// readFile is a file that an application has read through.
type readFile struct {
	miss
	// isStreamed says that the application has read a [streak] of this file or of one before it.
	// Otherwise the files were so short that a look at them could have taken all of their pieces.
	isStreamed bool
}

// readThrough notes that an application probably reads all of a file.
func (s *sequences) readThrough(f *inode.File, isStreamed bool) {
	if len(f.Links) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil || len(s.last) >= maxMissed {
		s.last = make(map[format.Ino]readFile)
	}
	s.last[f.Links[0].Dir] = readFile{miss{ino: f.Ino, dir: f.Links[0].Dir, size: f.Size, at: time.Now()}, isStreamed}
}

// takeBefore returns the other file of f's directory which an application has just read through.
func (s *sequences) takeBefore(f *inode.File) (before readFile, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, link := range f.Links {
		if before, ok = s.last[link.Dir]; ok && before.ino != f.Ino {
			delete(s.last, link.Dir)
			return before, time.Since(before.at) < missMemory
		}
	}
	return before, false
}

// sequence is the recall of the files that follow one for which an application waits.
type sequence struct {
	*Recaller
	user  uint32
	first destination.Place // the object of that file
	next  []format.Ino
	ahead int64 // the bytes to recall
}

// sequenceOf returns nil unless the wait for f continues a sequence. Programs take the files of a
// directory by their names, or in the order of its listing.
func (r *Recaller) sequenceOf(user uint32, at destination.Place, f *inode.File) *sequence {
	before, ok := r.sequences.takeBefore(f)
	if !ok || f.Online > 0 || r.room.left(r.dir.Policy().Release.Low) < min(f.Offline, aheadBytes) {
		return nil
	}
	if f.Size > maxFollower && !before.isStreamed {
		return nil
	}
	var listed []client.DirEntry
	_ = r.env.Volume.ReadDir(before.dir, func(e client.DirEntry) error { // an error only shortens the list
		if e.Type == unix.S_IFREG {
			listed = append(listed, e)
		}
		if len(listed) >= maxSearched {
			return fs.SkipAll
		}
		return nil
	})
	byName := slices.SortedFunc(slices.Values(listed), func(x, y client.DirEntry) int {
		return strings.Compare(x.Name, y.Name)
	})
	for _, order := range [][]client.DirEntry{byName, listed} {
		inos := make([]format.Ino, len(order))
		for i, e := range order {
			inos[i] = e.Ino
		}
		from, to := slices.Index(inos, before.ino), slices.Index(inos, f.Ino)
		if from < 0 || from >= to {
			continue
		}
		if between, ok := r.sizeOfPresent(inos[from+1 : to]); ok {
			// The file is recalled whole, so the application need not wait in it again.
			r.sequences.readThrough(f, before.isStreamed)
			ahead := env.SumOf(env.SumOf(before.size, f.Size), 2*between)
			return &sequence{Recaller: r, user: user, first: at, next: inos[to+1:],
				ahead: min(max(ahead, minAhead), aheadBytes)}
		}
	}
	return nil
}

// sizeOfPresent returns the bytes in a few files, if all of them are online or on their way.
func (r *Recaller) sizeOfPresent(inos []format.Ino) (_ int64, ok bool) {
	if len(inos) > maxSkipped {
		return 0, false
	}
	var isMissing atomic.Bool
	var bytes atomic.Int64
	env.Together(r.env.Volume, inos, func(v env.Volume, _ int, ino format.Ino) {
		_, isActive := r.active.Load(ino)
		a, err := v.Peek(ino)
		if err == nil && a.Offline > 0 && !isActive {
			isMissing.Store(true)
		}
		bytes.Add(min(a.Size, maxFollower))
	})
	return bytes.Load(), !isMissing.Load()
}

// recall recalls the next files in their order. firstDone is closed when the file that the
// application waits for is back.
func (s *sequence) recall(ctx context.Context, firstDone <-chan struct{}) {
	// The other half of the slots stays for what applications are known to need.
	width := max(s.destinations.Recalls(s.first.Destination)/2, 1)
	isSerial := !s.destinations.ReadsSideBySide(ctx, s.first.Destination)
	if isSerial {
		width = 1
		<-firstDone
	}
	slots := env.NewLock(width)
	var running sync.WaitGroup
	defer running.Wait()
	var hasFailed atomic.Bool
	left, skipped := s.ahead, 0
	for f, err := range s.inodes.Each(s.next, inode.Brief) {
		if err != nil || f.Offline == 0 {
			skipped++
			if skipped > maxSkipped {
				return
			}
			continue
		}
		at := BestPlace(s.inodes, f)
		isNear := at == s.first || !isSerial && at.Destination == s.first.Destination
		if !isNear || f.Offline > maxFollower || left <= 0 {
			return
		}
		left -= int64(client.WholeBlocks(f.Offline))
		release := slots.Acquire()
		if hasFailed.Load() || ctx.Err() != nil {
			return
		}
		running.Go(func() {
			defer release()
			if !s.recallOne(ctx, f) {
				hasFailed.Store(true)
			}
		})
	}
}

// recallOne reports false after a failure, and if the file does not fit. It takes a slot of the
// waiters, since an application that arrives relies on it.
func (s *sequence) recallOne(ctx context.Context, f *inode.File) bool {
	defer s.slotsOf(s.first.Destination).Acquire(s.user)()
	hasFailed := false
	err := s.prefetch(ctx, []*inode.File{f}, options{kind: forSequence, pace: unpaced}, func(rc *recall) {
		hasFailed = rc.outcome != staged
	})
	return err == nil && !hasFailed
}
