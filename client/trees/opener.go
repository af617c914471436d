// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// maxRecall is the greatest number of files in one recall.
const maxRecall = 100_000

// opener opens the files whose contents are not in their batch, for a sink.
type opener struct {
	*selection
	from   *source // the source that the cursor is in
	cursor cursor

	findsZeros bool // see [contents.prepare]

	// A second walk runs ahead from the first released file on, and yields the released files.
	ahead     func() (*entry, bool)
	stopAhead func()
	recalled  int // the position in the walk up to which files were recalled
}

// open returns the contents of a regular file. The file may have changed since the walk, so the
// entry gets the attributes that belong to these contents.
func (o *opener) open(e *entry) (*contents, error) {
	if e.data != nil || e.stream != nil {
		return &contents{entry: e, fd: -1, spans: []span{{0, e.size}}}, nil
	}
	fd, err := o.openFile(e)
	if err != nil {
		return nil, cannot("open", e.origin(), err)
	}
	if e.isOffline && e.number > o.recalled {
		o.recall(e, fd)
	}
	c := &contents{entry: e, fd: fd, spans: []span{{0, math.MaxInt64}}}
	a, err := describe(fd, o.keep)
	switch {
	case err == nil && a.isRegular():
		e.attributes = a
		c.prepare(o.findsZeros)
	case err != nil || !o.isFlat:
		c.close()
		return nil, cannot("open", e.origin(), cmp.Or(err, errors.New("it is no longer a regular file")))
	}
	return c, nil
}

func (o *opener) openFile(e *entry) (int, error) {
	if e.rel == "" {
		return openAt(unix.AT_FDCWD, e.origin(), o.noFollow(e))
	}
	if o.from != e.from {
		top, err := openAt(unix.AT_FDCWD, e.from.path, unix.O_PATH|unix.O_DIRECTORY|noFollowUnless(o.followsOperands))
		if err != nil {
			return -1, err
		}
		o.leave()
		o.from = e.from
		o.cursor = cursor{top: top, followsAll: o.followsAll}
	}
	return o.cursor.open(e.rel, unix.O_RDONLY)
}

// recall asks for an open file and the released files after it in one request, which the archiver
// serves in the order of its objects. They take at most half of the free space, so that the first
// ones are not released again before they are copied.
func (o *opener) recall(first *entry, fd int) {
	if o.ahead == nil {
		o.ahead, o.stopAhead = iter.Pull(func(yield func(*entry) bool) {
			w := walker{selection: o.selection}
			w.yield = func(e *entry) bool { return !e.isOffline || e.isKept || yield(e) }
			w.run()
		})
	}
	var st unix.Statfs_t
	_ = unix.Fstatfs(fd, &st) // without it, the file is recalled alone
	room := int64(st.Bavail)*st.Bsize/2 - first.size
	paths := map[uint64][]string{first.id.dev: {o.realPath(first)}}
	for n := 1; n < maxRecall && room > 0; {
		e, ok := o.ahead()
		if !ok {
			break
		}
		if e.number > first.number {
			paths[e.id.dev] = append(paths[e.id.dev], o.realPath(e))
			o.recalled = e.number
			room -= e.size
			n++
		}
	}
	for _, list := range paths {
		// holdSignals has locked this thread, which the archiver's coroutines would inherit.
		result := make(chan error)
		go func() { result <- o.observer.Recall(list) }()
		if err := <-result; err != nil {
			o.observer.Warn(fmt.Errorf("a joint recall has failed, so each file is awaited in turn: %w", err))
		}
	}
}

// realPath returns a path of a file that does not end with a symbolic link.
func (o *opener) realPath(e *entry) string {
	if o.noFollow(e) != 0 {
		return e.origin()
	}
	resolved, _ := filepath.EvalSymlinks(e.origin())
	return cmp.Or(resolved, e.origin())
}

func (o *opener) leave() {
	if o.from != nil {
		o.cursor.closeFrom(0)
		unix.Close(o.cursor.top)
	}
}

func (o *opener) close() {
	o.leave()
	if o.ahead != nil {
		o.stopAhead()
	}
}
