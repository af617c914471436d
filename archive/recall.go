// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/format"
)

const (
	waiterPoll  = 50 * time.Millisecond
	recallSlots = 8       // objects of a destination that are read at once for waiting programs
	memoryFile  = 4 << 20 // larger files are compared in a temporary file, whose blocks then move
	retryRecall = 5 * time.Second
	retryCold   = time.Minute
)

// recall is a released file on its way back.
type recall struct {
	*file
	sources []*container.Copy // that were not tried yet
	retry   time.Duration     // not 0: it may work after that time
	err     error
}

// planRecalls groups the released files by the object of their best copy.
func (a *Archive) planRecalls(files []*file) map[place][]*recall {
	groups := make(map[place][]*recall)
	for _, f := range files {
		if f.offline == 0 {
			continue
		}
		rc, at := &recall{file: f, sources: a.sources(f), err: errNoCopy}, place{}
		if len(rc.sources) > 0 {
			at = placeOf(rc.sources[0])
		}
		groups[at] = append(groups[at], rc)
	}
	return groups
}

// serveWaiters recalls what programs of this mount wait for, until ctx or the mount ends.
func (a *Archive) serveWaiters(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	var active sync.Map // inodes
	slots := make(map[string]chan struct{})
	for sleep(ctx, waiterPoll) == nil {
		inos, err := a.m.waiting()
		if err != nil {
			return fmt.Errorf("%s does not answer: %w", a.m.dir, err)
		}
		inos = slices.DeleteFunc(inos, func(ino format.Ino) bool { _, ok := active.Load(ino); return ok })
		for at, group := range a.planRecalls(a.admit(inos)) {
			if slots[at.destination] == nil {
				slots[at.destination] = make(chan struct{}, recallSlots)
			}
			for _, rc := range group {
				active.Store(rc.Ino, nil)
			}
			slot := slots[at.destination]
			wg.Go(func() {
				slot <- struct{}{}
				a.urgent.Add(1)
				defer func() { a.urgent.Add(-1); <-slot }()
				a.recallAll(ctx, group, ctx.Err, func(rc *recall) { time.AfterFunc(rc.retry, func() { active.Delete(rc.Ino) }) })
			})
		}
	}
	return nil
}

// admit returns the files that may be recalled for waiting programs. The other programs get an error.
func (a *Archive) admit(inos []format.Ino) (files []*file) {
	for _, ino := range inos {
		if !a.policy.Load().Recall.OnAccess {
			a.m.failWaiters(ino, unix.ENODATA)
			continue
		}
		f, err := a.examine(ino, 0)
		if f == nil { // it is open and has no name, or none that can be read
			f = &file{Entry: container.Entry{Ino: ino, Mode: unix.S_IFREG}}
			err = a.m.with(ino, readFlags, func(fd int) error { return f.readNameless(a.m, fd) })
		}
		if err != nil {
			a.rare.Error("waiter", "cannot read an inode that a program waits for: it gets EIO; see the log of the mount", "ino", ino, "err", err)
			a.m.failWaiters(ino, unix.EIO)
			continue
		}
		files = append(files, f)
	}
	return files
}

func (f *file) readNameless(m *mount, fd int) error {
	x, err := m.attrs(fd)
	f.setAttrs(&x)
	hidden, listErr := hiddenXattrs(fd, make([]byte, 4096))
	defer f.adoptGrowth()
	return cmp.Or(err, listErr, f.readXattrs(pathOf(fd), hidden))
}

// recallAll stages files in the order of their objects, then those whose copy failed from their next one. It calls
// pace before each piece of data, and ends if that fails.
func (a *Archive) recallAll(ctx context.Context, list []*recall, pace func() error, done func(*recall)) {
	from := a.newFetcher(ctx)
	defer from.close()
	finish := func(rc *recall) {
		a.recalled(rc)
		done(rc)
	}
	for len(list) > 0 {
		var next []*recall
		for _, rc := range list {
			if len(rc.sources) == 0 {
				finish(rc)
			} else {
				from.announce(rc.sources[0])
				next = append(next, rc)
			}
		}
		slices.SortFunc(next, func(x, y *recall) int { return compareCopies(x.sources[0], y.sources[0]) })
		list = nil
		for _, rc := range next {
			err := a.stage(from, rc.file, rc.sources[0], pace)
			if pace() != nil {
				return
			}
			if rc.tried(err) {
				finish(rc)
			} else {
				list = append(list, rc)
			}
		}
	}
}

// tried records the outcome for the first source, and reports whether another one would not help.
func (rc *recall) tried(err error) bool {
	isDamaged := rc.sources[0].Damaged
	rc.sources = rc.sources[1:]
	switch _, ok := errors.AsType[*fetchError](err); {
	case errors.Is(err, unix.ESTALE) && !ok: // the file has changed, or another member stages it
		rc.err, rc.retry = err, waiterPoll
		return true
	case !ok:
		rc.err, rc.retry = err, 0
		return true
	case isDamaged: // not worth waiting for
	case errors.Is(err, objects.ErrCold):
		rc.err, rc.retry = err, cmp.Or(rc.retry, retryCold)
	default:
		rc.err, rc.retry = err, retryRecall
	}
	return false
}

// recalled tells the file, its waiters and the log how a recall has ended.
func (a *Archive) recalled(rc *recall) {
	if rc.err == errNoCopy && a.hasNewCopy(rc.file) {
		rc.retry = waiterPoll
	}
	if rc.retry == waiterPoll {
		return
	}
	if rc.err == nil {
		rc.online, rc.offline = rc.online+rc.offline, 0
	} else if text := rc.err.Error(); text != rc.recallError {
		_ = a.edit(rc.file, func(path string) error { return unix.Setxattr(path, errorMark, []byte(text), 0) }) // the log has it too
	}
	if len(rc.Links) > 0 {
		_ = a.updateMarks(rc.file) // else when it comes through the index
	}
	switch {
	case rc.retry > 0:
		a.rare.Warn("recall", "a recall waits for its destination: check that this host can reach it", "path", rc.Path(), "err", rc.err)
	case rc.err != nil:
		a.rare.Error("recall failed", "a recall failed, programs get an error: see 'scoutfs archive ls'", "path", rc.Path(), "err", rc.err)
		errno, _ := errors.AsType[syscall.Errno](rc.err)
		a.m.failWaiters(rc.Ino, cmp.Or(errno, unix.EIO))
	}
}

// hasNewCopy reports whether a repack or an agent has made a good copy since f was examined.
func (a *Archive) hasNewCopy(f *file) bool {
	now, _ := a.examine(f.Ino, 0)
	return now != nil && slices.ContainsFunc(a.sources(now), func(c *container.Copy) bool {
		return !c.Damaged && !slices.ContainsFunc(f.Copies, func(old container.Copy) bool { return placeOf(&old) == placeOf(c) })
	})
}

// stage brings a file back from a copy. If the volume is full it releases other files.
func (a *Archive) stage(from *fetcher, f *file, c *container.Copy, pace func() error) error {
	undo, err := a.quota.charge(a, f)
	if err != nil {
		return err
	}
	for again := true; again; {
		err = a.m.with(f.Ino, unix.O_RDWR|unix.O_NOATIME, func(fd int) error { return a.stageInto(fd, from, f, c, pace) })
		if again = errors.Is(err, unix.ENOSPC); again {
			r, _ := a.releaseBytes(from.ctx, f.Size)
			again = r.Files > 0
		}
	}
	if err != nil {
		undo()
	} else if trust(c) != verified {
		_ = a.markVerified(f, c) // else it is verified again
	}
	return err
}

// stageInto lets programs see no byte before the checksum of all was compared. Holes stay holes.
func (a *Archive) stageInto(fd int, from *fetcher, f *file, c *container.Copy, pace func() error) error {
	read := func(w io.Writer) error {
		return from.readFile(writerFunc(func(b []byte) (int, error) {
			if err := pace(); err != nil {
				return 0, err
			}
			a.o.Progress(int64(len(b)))
			return w.Write(b)
		}), f, c)
	}
	if f.Size <= memoryFile {
		b := bytes.NewBuffer(make([]byte, 0, f.Size))
		if err := read(b); err != nil {
			return err
		}
		return eachOffline(fd, f.Size, func(off, n int64) error { return stageBytes(fd, f.version, off, b.Bytes()[off:off+n]) })
	}
	tmp, err := os.CreateTemp(a.home(), "stage") // O_TMPFILE needs Linux 6.1
	if err != nil {
		return err
	}
	defer tmp.Close()
	w := &rangeWriter{file: tmp}
	buffered := bufio.NewWriterSize(w, 1<<20)
	err = eachOffline(fd, f.Size, func(off, n int64) error { w.ranges = append(w.ranges, [2]int64{off, off + n}); return nil })
	if err = cmp.Or(err, os.Remove(tmp.Name())); err != nil || len(w.ranges) == 0 {
		return err
	}
	if err := cmp.Or(read(buffered), buffered.Flush()); err != nil {
		return err
	}
	for _, r := range w.ranges {
		if err := stageBlocks(fd, int(tmp.Fd()), f.version, r[0], r[1]-r[0]); err == unix.EINVAL || err == unix.ENOENT {
			return unix.ESTALE // not all of it is released any more
		} else if err != nil {
			return err
		}
	}
	return nil
}

// rangeWriter writes only some ranges of a stream to a file, so that holes take no space.
type rangeWriter struct {
	file   *os.File
	ranges [][2]int64 // from, to; ascending
	next   int
	pos    int64
}

func (w *rangeWriter) Write(b []byte) (int, error) {
	end := w.pos + int64(len(b))
	for ; w.next < len(w.ranges) && w.ranges[w.next][0] < end; w.next++ {
		from, to := max(w.ranges[w.next][0], w.pos), w.ranges[w.next][1]
		if _, err := w.file.WriteAt(b[from-w.pos:min(to, end)-w.pos], from); err != nil {
			return 0, err
		}
		if to > end {
			break
		}
	}
	w.pos = end
	return len(b), nil
}
