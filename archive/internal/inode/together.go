// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"slices"
	"sync"

	"scoutfs/archive/internal/env"
	"scoutfs/format"
)

// Together is [env.Together] with a table whose calls share requests.
func Together[T any](t *Table, list []T, fn func(t *Table, i int, x T)) {
	own := *t
	env.Together(t.volume, list, func(v env.Volume, i int, x T) {
		own.volume = v // the same for all tasks that run at a time
		fn(&own, i, x)
	})
}

// Volume returns the volume through which the table makes its calls.
func (t *Table) Volume() env.Volume { return t.volume }

// Settling is [Together] for a function that calls [Table.Settle] for its file.
func (t *Table) Settling(files []*File, fn func(t *Table, i int, f *File)) {
	size := env.MaxTogether
	if t.volume.MayWait() { // a file that an application keeps locked must not keep the others
		size = 1
	}
	for first := 0; first < len(files); first += size {
		part := files[first:min(first+size, len(files))]
		unlock := t.settling.lock(part...)
		Together(t, part, func(t *Table, i int, f *File) {
			t.isSettling = true
			fn(t, first+i, f)
		})
		unlock()
	}
}

// inodeLocks has a lock for each inode.
type inodeLocks struct {
	mu   sync.Mutex
	held map[format.Ino]chan struct{} // each is closed when its lock is free; guarded by mu
}

// lock takes the locks of all files at once, so a caller that waits holds none.
func (l *inodeLocks) lock(files ...*File) (unlock func()) {
	free := make(chan struct{})
	for busy := l.try(files, free); busy != nil; busy = l.try(files, free) {
		<-busy
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, f := range files {
			delete(l.held, f.Ino)
		}
		close(free)
	}
}

func (l *inodeLocks) try(files []*File, free chan struct{}) (busy chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(files, func(f *File) bool { return l.held[f.Ino] != nil }); i >= 0 {
		return l.held[files[i].Ino]
	}
	for _, f := range files {
		l.held[f.Ino] = free
	}
	return nil
}

// Marked reads only the marks of an inode. The file has its copies of all versions.
func (t *Table) Marked(ino format.Ino) (*File, error) {
	f := new(File)
	f.Ino = ino
	return f, t.readXattrs(f, 0)
}

// IsMarked reports whether an agent has last seen the file in a state.
func (f *File) IsMarked(s State) bool { return hasTotal(f.totals, StateMark(s)) }
