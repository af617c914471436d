// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
)

// archiveWorker does the work of archive software on a mount of a ScoutFS volume: it writes,
// releases, stages and unlinks files DIR/a<worker>.<n> of Size bytes, and walks an index. One
// step is a call, or a file.
type archiveWorker struct {
	j      *Job
	worker int
	once   sync.Once
	n      int
	fd     int // the open file, or the directory for walk; -1 if none is open
	at     int64
	buf    []byte
	next   format.IocWalkEntry
	found  []format.IocWalkEntry
}

func openArchive(_ context.Context, j *Job) (*engine, error) {
	e := &engine{}
	for n := range j.NumJobs {
		w := &archiveWorker{j: j, worker: n, fd: -1, buf: page(j.BlockSize)}
		if j.Op == "walk" {
			fd, err := unix.Open(j.Directory, unix.O_RDONLY|unix.O_CLOEXEC, 0)
			if err != nil {
				return nil, &os.PathError{Op: "open", Path: j.Directory, Err: err}
			}
			w.fd, w.found = fd, make([]format.IocWalkEntry, max(j.BlockSize/format.Size[format.IocWalkEntry](), 1))
		}
		e.workers = append(e.workers, w)
	}
	e.close = func() (err error) {
		for _, w := range e.workers {
			err = errors.Join(err, w.(*archiveWorker).closeFile())
		}
		return err
	}
	return e, nil
}

func (w *archiveWorker) path() string {
	return fmt.Sprintf("%s/a%d.%d", w.j.Directory, w.worker, w.n)
}

func (w *archiveWorker) closeFile() error {
	if w.fd < 0 {
		return nil
	}
	fd := w.fd
	w.fd = -1
	return unix.Close(fd)
}

func (w *archiveWorker) step() (step, error) {
	w.once.Do(runtime.LockOSThread)
	if w.j.Op == "walk" {
		return w.walk()
	}
	if w.n >= w.j.Files/w.j.NumJobs {
		return step{}, io.EOF
	}
	s := step{dir: Write, ops: 1}
	start := time.Now()
	var untimed time.Duration
	var err error
	switch w.j.Op {
	case "write", "stage":
		s.bytes, err = w.put()
	case "release":
		s.bytes = int(w.j.Size)
		untimed, err = w.release()
	case "unlink":
		s.bytes, err = int(w.j.Size), unix.Unlink(w.path())
		w.n++
	}
	s.took = time.Since(start) - untimed
	if err != nil {
		err = fmt.Errorf("%s %s: %w", w.j.Op, w.path(), err)
	}
	return s, err
}

// put writes or stages the next block of a file.
func (w *archiveWorker) put() (n int, err error) {
	if w.fd < 0 {
		flags := unix.O_WRONLY | unix.O_CLOEXEC
		if w.j.Op == "write" {
			flags |= unix.O_CREAT | unix.O_TRUNC
		}
		if w.fd, err = unix.Open(w.path(), flags, 0o644); err != nil {
			return 0, err
		}
		w.at = 0
	}
	b := w.buf[:min(int64(len(w.buf)), w.j.Size-w.at)]
	if w.j.Op == "write" {
		n, err = unix.Pwrite(w.fd, b, w.at)
	} else {
		n, err = w.stage(b)
	}
	if err == nil && n != len(b) {
		err = io.ErrShortWrite
	}
	if w.at += int64(n); err == nil && w.at >= w.j.Size {
		w.n++
		err = w.closeFile()
	}
	return n, err
}

// stage brings the next block of an offline file back.
func (w *archiveWorker) stage(b []byte) (int, error) {
	f := client.File{Fd: w.fd}
	st, err := f.StatMore()
	if err != nil {
		return 0, err
	}
	return f.Stage(st.DataVersion, uint64(w.at), b)
}

// release opens, releases and closes the next file. It returns the time that it took to ask for the
// data version, which is no part of a release: an agent passes the version of its copy.
func (w *archiveWorker) release() (untimed time.Duration, err error) {
	if w.fd, err = unix.Open(w.path(), unix.O_WRONLY|unix.O_CLOEXEC, 0); err != nil {
		return 0, err
	}
	start := time.Now()
	f := client.File{Fd: w.fd}
	st, err := f.StatMore()
	untimed = time.Since(start)
	if err == nil {
		err = f.Release(st.DataVersion, 0, client.WholeBlocks(w.j.Size))
	}
	w.n++
	return untimed, errors.Join(err, w.closeFile())
}

// walk reads the next entries of the index of changed contents, from its start.
func (w *archiveWorker) walk() (step, error) {
	start := time.Now()
	n, err := WalkChanged(w.fd, &w.next, w.found)
	if err != nil {
		return step{}, fmt.Errorf("walk the index of %s: %w", w.j.Directory, err)
	}
	if n == 0 {
		if !w.j.TimeBased {
			return step{}, io.EOF
		}
		w.next = format.IocWalkEntry{}
		return step{}, nil
	}
	return step{ops: n, took: time.Since(start) / time.Duration(n)}, nil
}

// WalkChanged fills found with entries of the index of changed contents, from *next on, and moves
// *next behind them.
func WalkChanged(fd int, next *format.IocWalkEntry, found []format.IocWalkEntry) (int, error) {
	found, err := client.File{Fd: fd}.WalkInodes(client.DataSeq, *next, client.EndOfIndex, found)
	if len(found) > 0 {
		*next, _ = client.NextWalkEntry(found[len(found)-1]) // no inode has the greatest number
	}
	return len(found), err
}
