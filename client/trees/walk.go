// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format/treecall"
)

// source is an operand of a command.
type source struct {
	path   string
	typed  string // its path as the patterns of exclusions see it
	name   string // its path in the sink
	prefix string // the path in the sink of the directory with its entries
}

// selection says which entries a command reads.
type selection struct {
	observer                    Observer
	volumes                     *volumes
	sources                     []*source
	excluded                    *Exclusions // may be nil
	keep                        Keep        // says which xattrs are needed
	followsOperands, followsAll bool
	isFlat                      bool // directories are refused, and special files are read like regular ones
	oneFileSystem               bool
	output                      inodeID  // the directory or file that the command writes to
	present                     *present // nil if the sink replaces all files
}

func (s *selection) follows(e *entry) bool { return s.followsAll || s.followsOperands && e.rel == "" }

func (s *selection) noFollow(e *entry) int { return noFollowUnless(s.follows(e)) }

func (s *selection) excludes(e *entry) bool {
	return s.excluded != nil && s.excluded.match(join(e.from.typed, e.rel))
}

// fill is the source of a [transfer].
func (s *selection) fill(p *pipe) {
	(&walker{selection: s, yield: p.add, room: p.room}).run()
}

// The readers prepare so many operands or sibling directories, and read so many of their names.
const (
	visitsAhead = 8
	namesAhead  = 1024
)

// walker reads trees. It yields a directory, then its files, and then its subdirectories. That
// order is the same whether or not its readers work ahead.
type walker struct {
	*selection
	yield func(*entry) bool
	room  func() []byte // returns the buffer for contents; nil if they are not wanted

	readers           readers
	steps             steps
	prepared          int // the items that were given to the readers and are not visited yet
	cursor            cursor
	parents           []inodeID
	count             int
	hasCalls, stopped bool
}

func (w *walker) run() {
	defer w.readers.stop()
	existing := w.present.open("")
	defer existing.close()
	var operands []*item
	for _, from := range w.sources {
		if e := (&entry{from: from, path: from.name}); !w.excludes(e) {
			operands = append(operands,
				&item{entry: e, dir: unix.AT_FDCWD, name: from.path, listedAs: unknownType, existing: existing})
		}
	}
	w.visit(operands)
	w.steps.shorten(0)
}

// emit yields an entry. All earlier steps must have finished.
func (w *walker) emit(e *entry) {
	w.count++
	e.number = w.count
	w.stopped = w.stopped || !w.yield(e)
}

// failure makes the entry that leaves an error to the sink, which may have given up this part of
// the tree.
func failure(verb string, e *entry, err error) *entry {
	return &entry{from: e.from, path: e.path, err: cannot(verb, e.origin(), err)}
}

func (w *walker) fail(verb string, e *entry, err error) {
	w.steps.add(nil, func() { w.emit(failure(verb, e, err)) })
}

// inspectHere inspects an item without the readers, and reads its contents into the batch.
func (w *walker) inspectHere(it *item) {
	var room func() []byte
	if w.room != nil && !it.listedAs.IsDir() {
		w.steps.shorten(0)
		buf := w.room() // a wait for the sink must not count as one for the source
		room = func() []byte { return buf }
	}
	w.readers.run(func() int { return w.inspect(it, room) })
}

// inspectAhead is the job of a reader.
func (w *walker) inspectAhead(it *item) int {
	if w.room == nil {
		return w.inspect(it, nil)
	}
	return w.inspect(it, it.ownBuffer)
}

// pass yields an inspected item that is not to be a directory.
func (w *walker) pass(it *item) {
	defer it.release()
	if w.room != nil && (it.data == nil || it.buffer != nil) {
		room := w.room()
		if it.data != nil {
			it.data = room[:copy(room, it.data)]
		}
	}
	switch {
	case it.failure != nil:
		w.emit(failure("stat", it.entry, it.failure))
	case it.isDir():
		w.emit(failure("read", it.entry, errors.New("it has become a directory while it was read")))
	default:
		w.emit(it.entry)
	}
}

// visit yields operands, or entries that can be directories, with all that is below them.
func (w *walker) visit(items []*item) {
	for i, it := range items {
		if w.readers.areNeeded() && !w.stopped {
			w.prepare(items[i:min(i+visitsAhead, len(items))])
		}
		if it.ready != nil {
			<-it.ready
			w.prepared--
		}
		if !it.isInspected && !w.stopped {
			w.inspectHere(it)
		}
		switch {
		case w.stopped:
		case it.failure != nil || !it.isDir():
			w.steps.add(nil, func() { w.pass(it) })
		case w.isFlat:
			w.fail("copy", it.entry, errors.New("it is a directory, so add -r or -a"))
		default:
			w.descend(it)
		}
		w.steps.add(nil, it.release)
		items[i] = nil
	}
}

// prepare lets the readers inspect items, and begin to list the directories among them. An operand
// is not listed, since tree calls may do that.
func (w *walker) prepare(items []*item) {
	for _, it := range items {
		if it.ready != nil || it.isInspected || w.prepared >= draftLimit()/8 {
			continue
		}
		mayList := it.rel != "" && !w.hasCalls
		var topDevice uint64
		if mayList {
			topDevice = w.parents[0].dev
		}
		w.prepared++
		it.ready = w.readers.start(func() int {
			n := w.inspectAhead(it)
			isLeftOut := w.oneFileSystem && it.id.dev != topDevice
			if mayList && it.failure == nil && it.isDir() && !isLeftOut && w.openListed(it) == nil {
				it.listing.read(namesAhead)
			}
			return n
		})
	}
}

// openListed opens a directory in the one that has listed it.
func (s *selection) openListed(dir *item) error {
	fd, err := openAt(dir.dir, dir.name, unix.O_DIRECTORY|s.noFollow(dir.entry))
	if err == nil {
		dir.listing = newListing(fd)
	}
	return err
}

// descend yields a directory and all that is below it.
func (w *walker) descend(dir *item) {
	switch {
	case dir.id == w.output:
		w.fail("copy", dir.entry, errors.New("the target is inside it"))
		return
	case w.followsAll && slices.Contains(w.parents, dir.id):
		w.fail("copy", dir.entry, unix.ELOOP)
		return
	}
	w.steps.add(nil, func() {
		if w.room != nil {
			w.room() // it sends a batch that is full
		}
		w.emit(dir.entry)
	})
	if dir.rel == "" {
		if err := w.openListed(dir); err != nil {
			w.fail("read", dir.entry, err)
			return
		}
		w.cursor = cursor{top: dir.listing.fd, followsAll: w.followsAll}
		defer w.cursor.closeFrom(0)
		w.hasCalls = w.volumes.has(dir.id.dev, w.cursor.top)
	} else if w.oneFileSystem && dir.id.dev != w.parents[0].dev {
		return
	}
	c := children{parent: dir, existing: w.present.open(join(dir.from.prefix, dir.rel))}
	if err := w.list(&c); err != nil {
		w.fail("read", dir.entry, err)
	}
	w.parents = append(w.parents, dir.id)
	w.visit(c.subdirs)
	w.parents = w.parents[:len(w.parents)-1]
	w.steps.add(nil, c.existing.close)
}

// children is the state of the walk in one directory.
type children struct {
	parent   *item
	existing *presentDir
	subdirs  []*item // the entries that can be directories
}

func (c *children) item(name string) *item {
	from, rel := c.parent.from, join(c.parent.rel, name)
	e := &entry{from: from, rel: rel, path: join(from.prefix, rel)}
	return &item{entry: e, dir: -1, name: name, listedAs: unknownType, existing: c.existing}
}

// list yields the files of a directory, and collects its subdirectories.
func (w *walker) list(c *children) error {
	var pos uint64
	for w.hasCalls {
		next, err := w.get(c, pos)
		if err != nil {
			w.hasCalls = !w.volumes.refuses(err, w.cursor.top, w.observer)
			break
		}
		if next == 0 || w.stopped {
			return nil
		}
		pos = next
	}
	if err := w.open(c.parent); err != nil {
		return err
	}
	names := c.parent.listing
	if pos != 0 {
		_, _ = unix.Seek(names.fd, int64(pos), io.SeekStart) // at worst, some entries are copied twice
	}
	return names.each(func(d fs.DirEntry) bool {
		it := c.item(d.Name())
		it.dir = names.fd
		if d.Type() != fs.ModeSymlink || !w.followsAll {
			it.listedAs = d.Type()
		}
		w.add(c, it)
		return !w.stopped
	})
}

// open gives a directory its listing, unless it has one.
func (w *walker) open(dir *item) error {
	switch {
	case dir.listing != nil:
		return nil
	case dir.dir >= 0:
		return w.openListed(dir)
	}
	fd, err := w.cursor.open(dir.rel, unix.O_DIRECTORY)
	if err == nil {
		dir.listing = newListing(fd)
	}
	return err
}

// add takes an item of a directory that needs ordinary calls.
func (w *walker) add(c *children, it *item) {
	switch {
	case w.excludes(it.entry):
	case it.listedAs.IsDir() || it.listedAs == unknownType:
		c.subdirs = append(c.subdirs, it)
	case w.readers.areNeeded():
		ready := w.readers.start(func() int { return w.inspectAhead(it) })
		w.steps.add(ready, func() { w.pass(it) })
	default:
		w.inspectHere(it)
		w.steps.add(nil, func() { w.pass(it) })
	}
}

// maxCallDepth is the depth from which it costs less to open a directory than to let the daemon
// follow its path.
const maxCallDepth = 128

// get takes the entries of one tree call.
func (w *walker) get(c *children, pos uint64) (next uint64, _ error) {
	w.steps.shorten(0)
	var room []byte
	if w.room != nil {
		room = w.room()
	}
	if c.existing.hasFiles() {
		room = nil // most of the contents are probably not needed
	}
	from, path := w.cursor.top, c.parent.rel
	if strings.Count(path, "/") >= maxCallDepth && w.open(c.parent) == nil {
		from, path = c.parent.listing.fd, ""
	}
	list, next, err := client.File{Fd: from}.GetTree(path, pos, room)
	if err != nil {
		return 0, err
	}
	var others []*item
	for i := range list {
		t := &list[i]
		it := c.item(t.Name)
		it.attributes = attributesOf(c.parent.id.dev, t)
		switch {
		case w.excludes(it.entry):
		case t.Err != 0 || w.followsAll && it.isSymlink():
			others = append(others, it)
		case it.isDir():
			it.isInspected = true
			c.subdirs = append(c.subdirs, it)
		default:
			it.target = t.Target
			it.isOffline = t.Item.OfflineBlocks > 0
			it.isKept = c.existing.keeps(it.entry)
			if t.Flags&treecall.HasData != 0 {
				it.data = room[t.Off:][:it.size]
			}
			w.emit(it.entry)
		}
	}
	for _, it := range others {
		if err := w.open(c.parent); err != nil {
			w.fail("stat", it.entry, err)
			continue
		}
		it.dir = c.parent.listing.fd
		w.add(c, it)
	}
	return next, nil
}
