// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"errors"
	"io"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/internal/client"
	"scoutfs/internal/disk/treecall"
)

// source is an operand of a command.
type source struct {
	path   string
	name   string // its path in the sink
	prefix string // the path in the sink of the directory with its entries
}

// selection says which entries a command reads.
type selection struct {
	sources                     []*source
	followsOperands, followsAll bool
	isFlat                      bool // directories are refused, and special files are read like regular ones
	oneFileSystem               bool
	output                      inodeID  // the directory or file that the command writes to
	present                     *present // nil if the sink replaces all files
}

// walker reads trees. It yields a directory, then its files, and then its subdirectories.
type walker struct {
	*selection
	yield func(*entry) bool
	room  func() []byte // returns the buffer for contents, or nil if they are not wanted

	from              *source
	cursor            cursor
	parents           []inodeID
	volumes           volumes
	count             int
	hasCalls, stopped bool
}

// fill is the source of a [transfer].
func (s *selection) fill(p *pipe) {
	(&walker{selection: s, yield: p.add, room: p.room}).run()
}

func (w *walker) run() {
	w.volumes = volumes{}
	for _, w.from = range w.sources {
		a, _ := statAt(unix.AT_FDCWD, w.from.path, 0) // inspect reports the error
		e := &entry{from: w.from, path: w.from.name}
		switch {
		case w.stopped || !w.inspect(e, unix.AT_FDCWD, w.from.path, a.isRegular()):
		case e.isDir() && w.isFlat:
			w.fail("copy", e, errors.New("it is a directory, so add -r or -a"))
		case e.isDir():
			w.descend(e)
		default:
			w.emit(e)
		}
	}
}

func (w *walker) emit(e *entry) {
	w.count++
	e.number = w.count
	w.stopped = w.stopped || !w.yield(e)
}

// fail leaves an error to the sink, which may have given up this part of the tree.
func (w *walker) fail(verb string, e *entry, err error) {
	w.emit(&entry{from: e.from, path: e.path, err: cannot(verb, e.origin(), err)})
}

func (s *selection) noFollow(e *entry) int {
	return noFollowUnless(s.followsAll || s.followsOperands && e.rel == "")
}

// descend yields a directory and all that is below it.
func (w *walker) descend(dir *entry) {
	switch {
	case w.stopped:
		return
	case dir.id == w.output:
		w.fail("copy", dir, errors.New("the target is inside it"))
		return
	case w.followsAll && slices.Contains(w.parents, dir.id):
		w.fail("copy", dir, unix.ELOOP)
		return
	}
	w.emit(dir)
	if dir.rel == "" {
		top, err := openAt(unix.AT_FDCWD, dir.origin(), unix.O_DIRECTORY|w.noFollow(dir))
		if err != nil {
			w.fail("read", dir, err)
			return
		}
		defer unix.Close(top)
		w.cursor = cursor{top: top, followsAll: w.followsAll}
		defer w.cursor.closeFrom(0)
		w.hasCalls = w.volumes.has(dir.id.dev, top)
	} else if w.oneFileSystem && dir.id.dev != w.parents[0].dev {
		return
	}
	var subdirs []*entry
	err := w.list(dir, func(e *entry) {
		if e.isDir() {
			subdirs = append(subdirs, e)
		} else {
			w.emit(e)
		}
	})
	if err != nil {
		w.fail("read", dir, err)
	}
	w.parents = append(w.parents, dir.id)
	for _, e := range subdirs {
		w.descend(e)
	}
	w.parents = w.parents[:len(w.parents)-1]
}

func (w *walker) child(dir *entry, name string) *entry {
	rel := join(dir.rel, name)
	return &entry{from: w.from, rel: rel, path: join(w.from.prefix, rel)}
}

// list passes on the entries of a directory.
func (w *walker) list(dir *entry, found func(*entry)) error {
	var pos uint64
	for w.hasCalls {
		next, err := w.get(dir, pos, found)
		if err != nil {
			w.hasCalls = err != unix.ENOTTY
			break
		}
		if next == 0 || w.stopped {
			return nil
		}
		pos = next
	}
	var fd int
	var err error
	if dir.rel == "" { // to open "." would need the permission to search it
		fd, err = unix.FcntlInt(uintptr(w.cursor.top), unix.F_DUPFD_CLOEXEC, 0)
	} else {
		fd, err = w.cursor.open(dir.rel, unix.O_DIRECTORY)
	}
	if err != nil {
		return err
	}
	if pos != 0 {
		_, _ = unix.Seek(fd, int64(pos), io.SeekStart) // at worst, some entries are copied twice
	}
	return eachName(fd, func(d fs.DirEntry) bool {
		if e := w.child(dir, d.Name()); w.inspect(e, fd, d.Name(), d.Type().IsRegular()) {
			found(e)
		}
		return !w.stopped
	})
}

// get passes on the entries of one tree call.
func (w *walker) get(dir *entry, pos uint64, found func(*entry)) (next uint64, _ error) {
	room := w.room()
	if w.present.hasFilesIn(join(w.from.prefix, dir.rel)) {
		room = nil // most of the contents are probably not needed
	}
	list, next, err := client.File{Fd: w.cursor.top}.GetTree(dir.rel, pos, room)
	if err != nil {
		return 0, err
	}
	var others []*entry
	for i := range list {
		t := &list[i]
		e := w.child(dir, t.Name)
		e.attributes = attributesOf(dir.id.dev, t)
		if t.Err != 0 || w.followsAll && e.isSymlink() {
			others = append(others, e)
			continue
		}
		e.target = t.Target
		e.isOffline = t.Item.OfflineBlocks > 0
		e.isKept = w.present.keeps(e)
		if t.Flags&treecall.HasData != 0 {
			e.data = room[t.Off:][:e.size]
		}
		found(e)
	}
	for _, e := range others {
		fd, name, err := w.cursor.parent(e.rel)
		if err != nil {
			w.fail("stat", e, err)
		} else if a, _ := statAt(fd, name, 0); w.inspect(e, fd, name, a.isRegular()) {
			found(e)
		}
	}
	return next, nil
}

// inspect fills an entry by ordinary calls, or reports why it cannot. If it does not get the
// contents of a file, the sink tries again.
func (w *walker) inspect(e *entry, dir int, name string, seemsRegular bool) (ok bool) {
	room := w.room()
	var fd int
	var err error
	if seemsRegular {
		fd, err = openAt(dir, name, unix.O_NONBLOCK|w.noFollow(e))
	}
	isOpen := seemsRegular && err == nil
	if !isOpen {
		fd, err = openAt(dir, name, unix.O_PATH|w.noFollow(e))
	}
	if err == nil {
		defer unix.Close(fd)
		e.attributes, err = describe(fd)
	}
	if err == nil && e.isSymlink() {
		e.target, err = readLink(fd)
	}
	if err != nil {
		w.fail("stat", e, err)
		return false
	}
	if w.isFlat && !e.isDir() && !e.isSymlink() {
		e.mode = e.mode&^unix.S_IFMT | unix.S_IFREG
	}
	e.isKept = w.present.keeps(e)
	if !isOpen || e.isKept || !e.isRegular() {
		return true
	}
	if w.volumes.has(e.id.dev, fd) {
		more, err := client.File{Fd: fd}.StatMore()
		e.isOffline = err == nil && more.OfflineBlocks > 0
	}
	if room != nil && e.size <= treecall.MaxFile && !e.isOffline {
		if n, _ := unix.Read(fd, room[:e.size+1]); int64(n) == e.size {
			e.data = room[:n]
		}
	}
	return true
}

func readLink(fd int) (string, error) {
	var buf [unix.PathMax]byte
	n, err := unix.Readlinkat(fd, "", buf[:])
	return string(buf[:max(n, 0)]), err
}
