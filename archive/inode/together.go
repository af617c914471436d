// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"slices"
	"sync"

	"scoutfs/archive/env"
	"scoutfs/client"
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

var requests = sync.Pool{New: func() any { return new([env.MaxTogether]client.TreeEntry) }}

// Fetching is [Together] for at most [env.MaxTogether] elements. On a real mount, one tree call
// first gets what ask returns for them: see [client.Mount.Fetching].
func Fetching[T any](t *Table, list []T, data []byte, ask func(i int, x T) client.TreeEntry,
	fn func(t *Table, i int, x T)) {
	m, ok := t.volume.(*client.Mount)
	if !ok {
		Together(t, list, fn)
		return
	}
	entries, tables := requests.Get().(*[env.MaxTogether]client.TreeEntry), make([]Table, len(list))
	defer requests.Put(entries)
	for i, x := range list {
		entries[i] = ask(i, x)
	}
	m.Fetching(entries[:len(list)], data, func(v *client.Fetched, i int) {
		tables[i] = *t
		tables[i].volume = v
		fn(&tables[i], i, list[i])
	})
}

// One tree call reads the contents of many files of up to SmallFile bytes, with at most ReadAhead
// bytes in all.
const (
	SmallFile = 256 << 10
	ReadAhead = 8 << 20
)

// Room returns the bytes that [FetchingData] needs for a file.
func (f *File) Room() int64 { return int64(client.WholeBlocks(f.Size)) }

// FetchingData is [Fetching] for the contents of small online files, which it reads from the device
// with few waits. It sorts the list. fn gets the part of room for its file, and must still read the
// file through its table. The result is the rest of room.
func FetchingData[T any](t *Table, list []T, room []byte, fileOf func(T) *File,
	fn func(t *Table, x T, b []byte)) []byte {
	// The files often lie on the disk in this order.
	slices.SortFunc(list, func(x, y T) int { return cmp.Compare(fileOf(x).Ino, fileOf(y).Ino) })
	offs := make([]int64, len(list)+1)
	for i, x := range list {
		offs[i+1] = offs[i] + fileOf(x).Room()
	}
	ask := func(i int, x T) client.TreeEntry {
		f := fileOf(x)
		return client.AskData(f.Ino, f.DataVersion, f.Size, offs[i], t.getsSumsByRead(f))
	}
	Fetching(t, list, room, ask, func(t *Table, i int, x T) { fn(t, x, room[offs[i]:][:fileOf(x).Size]) })
	return room[offs[len(list)]:]
}

// Volume returns the volume through which the table makes its calls.
func (t *Table) Volume() env.Volume { return t.volume }

// Settling is [Together] for a function that calls [Table.Settle] for its file.
func (t *Table) Settling(files []*File, fn func(t *Table, i int, f *File)) {
	t.lockEach(files, func(t *Table, first int, part []*File) {
		Together(t, part, func(t *Table, i int, f *File) { fn(t, first+i, f) })
	})
}

// SettleAll calls [Table.Settle] for each file, and passes the result to done.
func (t *Table) SettleAll(files []*File, done func(*File, error)) {
	ask := func(_ int, f *File) client.TreeEntry { return client.AskInode(f.Ino, true) }
	t.lockEach(files, func(t *Table, _ int, part []*File) {
		Fetching(t, part, nil, ask, func(t *Table, _ int, f *File) { done(f, t.Settle(f)) })
	})
}

// lockEach calls fn for some files at a time, with their locks held.
func (t *Table) lockEach(files []*File, fn func(t *Table, first int, part []*File)) {
	own := *t
	own.isSettling = true
	size := env.MaxTogether
	for first := 0; first < len(files); first += size {
		part := files[first:min(first+size, len(files))]
		unlock := t.settling.lock(part...)
		fn(&own, first, part)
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
