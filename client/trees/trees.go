// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package trees copies and removes trees of files, and packs and unpacks tar streams, with the
// results of cp, rm and tar.
//
//	walker (a tree)      --+             +--> treeSink
//	                       +-- batches --+
//	tarSource (a stream) --+             +--> tarSink
//
// A source and its sink run at the same time. Ordinary system calls define all results, and give
// all errors. The tree calls of a volume are only a shortcut: whatever they do not do, for any
// reason, takes the ordinary way.
package trees

import (
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/format/treecall"
)

// Observer is the user's side of a command. Its methods are called by several goroutines at once.
type Observer interface {
	// Failed gets the error of one entry, after which the command goes on.
	Failed(error)
	// Warn gets a problem that does not make the command fail.
	Warn(error)
	// Done gets each entry that was copied, or removed by an ordinary call. One path can be empty.
	Done(from, to string, isDir bool)
	// Progress gets how much more is done.
	Progress(entries int, bytes int64)
	// Confirm asks a question.
	Confirm(question string) bool
	// Recall brings back released files of one volume, and waits for them.
	Recall(paths []string) error
}

// cannot words an error like cp and rm. It returns nil for nil.
func cannot(verb, path string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := err.(*fs.PathError); ok {
		err = e.Err
	}
	return fmt.Errorf("cannot %s '%s': %w", verb, path, err)
}

type inodeID struct{ dev, ino uint64 }

// entry is a name with its inode, on its way from a source to a sink.
type entry struct {
	attributes
	path      string // the place in the sink, whose top is "."
	target    string // the target of a symbolic link
	linkTo    string // the path in the sink to which this entry is a hard link
	isImplied bool   // a directory that a stream has only as a part of other names
	isKept    bool   // the sink has a file there that is new enough
	isOffline bool
	err       error // why the source cannot read the path; the entry has nothing else then

	refusal unix.Errno // why the last put has left the entry to ordinary calls

	// The sink sets these for a directory.
	isOld   bool   // it has existed before
	isFound bool   // a put has shown that
	lent    uint32 // the permissions that it has only while it is filled

	// The contents are in data, in stream, or still in the file rel of from.
	data   []byte
	off    int // the place of data in the buffer of its batch
	stream io.Reader
	from   *source
	rel    string
	number int // the position in the walk
}

// origin returns the path that the entry was read from, or "" for a stream.
func (e *entry) origin() string {
	if e.from == nil {
		return ""
	}
	return join(e.from.path, e.rel)
}

// batch is some entries, with the contents of the small files among them.
type batch struct {
	entries []*entry
	data    []byte
}

const (
	batchEntries = 1024
	batches      = 4
)

// pipe is the end at which a source fills batches.
type pipe struct {
	batch
	full, free chan batch
	isBroken   atomic.Bool // the sink takes nothing more
}

// transfer runs a source and a sink, until the source returns or the sink fails.
func transfer(source func(*pipe), sink func(batch) error) (err error) {
	p := &pipe{full: make(chan batch, batches), free: make(chan batch, batches)}
	for range batches {
		buf := block.AlignedBuf(treecall.MaxData)
		defer block.FreeBuf(buf)
		p.free <- batch{data: buf[:0]}
	}
	go func() {
		defer holdSignals()()
		defer close(p.full)
		p.batch = <-p.free
		source(p)
		p.send()
	}()
	for b := range p.full {
		if err == nil {
			err = sink(b)
			p.isBroken.Store(err != nil)
		}
		p.free <- batch{data: b.data[:0]}
	}
	return err
}

func (p *pipe) send() {
	p.full <- p.batch
	p.batch = <-p.free
}

// drain waits until the sink has dealt with all entries.
func (p *pipe) drain() {
	for range batches {
		p.send()
	}
}

// room returns the free part of the buffer, which is larger than any small file. The contents that
// are read into it must be added before the next call.
func (p *pipe) room() []byte {
	if len(p.entries) >= batchEntries || cap(p.data)-len(p.data) <= treecall.MaxFile {
		p.send()
	}
	return p.data[len(p.data):cap(p.data)]
}

// add adds an entry, and reports whether the sink wants more.
func (p *pipe) add(e *entry) bool {
	if len(e.data) > 0 {
		e.off = cap(p.data) - cap(e.data)
		p.data = p.data[:max(len(p.data), e.off+int(treecall.Room(uint64(e.size))))]
	}
	p.entries = append(p.entries, e)
	return !p.isBroken.Load()
}

// holdSignals keeps harmless signals away from the calling goroutine. Go handles them, so each one
// would make a call that waits in a FUSE daemon fail with EINTR.
func holdSignals() (undo func()) {
	runtime.LockOSThread()
	var set, old unix.Sigset_t
	set.Val[0] = 1<<(unix.SIGURG-1) | 1<<(unix.SIGWINCH-1) | 1<<(unix.SIGCHLD-1) | 1<<(unix.SIGPROF-1)
	_ = unix.PthreadSigmask(unix.SIG_BLOCK, &set, &old) // it fails only for invalid arguments
	return func() {
		_ = unix.PthreadSigmask(unix.SIG_SETMASK, &old, nil)
		runtime.UnlockOSThread()
	}
}
