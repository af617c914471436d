// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"io/fs"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/client"
	"scoutfs/format/treecall"
)

// item is an entry that a walk has found. Only one goroutine at a time works on it.
type item struct {
	*entry
	dir      int // the open directory in which name is valid
	name     string
	listedAs fs.FileMode // the type that the directory gives, or unknownType
	existing *presentDir // the directory of the target that gets the entry

	isInspected bool
	failure     error           // why the inspection has failed
	buffer      []byte          // the contents, if a reader has read them
	listing     *listing        // the open directory; nil if it has not been opened
	ready       <-chan struct{} // nil unless a reader prepares the item for a visit
}

const unknownType = fs.ModeIrregular

// ownBuffer is the room for contents that are read before their place in a batch is known.
func (it *item) ownBuffer() []byte {
	it.buffer = block.AlignedBuf(int(it.size) + 1)
	return it.buffer
}

// release frees what an item holds.
func (it *item) release() {
	block.FreeBuf(it.buffer)
	it.buffer = nil
	if it.listing != nil {
		it.listing.close()
		it.listing = nil
	}
}

// inspect fills the entry of an item by ordinary calls, and returns how many bytes it has read into
// room. If it does not get the contents of a file, the sink tries again.
func (s *selection) inspect(it *item, room func() []byte) int {
	it.isInspected = true
	isRegular := it.listedAs.IsRegular()
	if it.listedAs == unknownType || !it.listedAs.IsDir() && it.existing.hasFiles() {
		flags := unix.AT_SYMLINK_NOFOLLOW
		if s.follows(it.entry) {
			flags = 0
		}
		it.attributes, it.failure = statAt(it.dir, it.name, flags)
		isRegular = it.isRegular()
		s.flatten(it.entry)
		it.isKept = it.failure == nil && it.existing.keeps(it.entry)
	}
	if it.failure == nil && !it.isKept {
		it.failure = s.read(it, isRegular, room)
	}
	return len(it.data)
}

func (s *selection) read(it *item, seemsRegular bool, room func() []byte) (err error) {
	var fd int
	if seemsRegular {
		fd, err = openAt(it.dir, it.name, unix.O_NONBLOCK|s.noFollow(it.entry))
	}
	isOpen := seemsRegular && err == nil
	if !isOpen {
		if fd, err = openAt(it.dir, it.name, unix.O_PATH|s.noFollow(it.entry)); err != nil {
			return err
		}
	}
	defer unix.Close(fd)
	it.attributes, err = describe(fd, s.keep)
	switch {
	case err != nil:
	case it.isSymlink():
		it.target, err = readLink(fd)
	case isOpen && it.isRegular():
		s.readSmall(it.entry, fd, room)
	default:
		s.flatten(it.entry)
	}
	return err
}

// readSmall reads a file that is small and online.
func (s *selection) readSmall(e *entry, fd int, room func() []byte) {
	if e.size > 0 && s.volumes.has(e.id.dev, fd) {
		more, err := client.File{Fd: fd}.StatMore()
		e.isOffline = err == nil && more.OfflineBlocks > 0
	}
	if room == nil || e.size > treecall.MaxFile || e.isOffline {
		return
	}
	buf := room()[:e.size+1]
	if n, _ := unix.Read(fd, buf); int64(n) == e.size {
		e.data = buf[:n]
	}
}

// flatten lets a copy that is not recursive read a special file like a regular one.
func (s *selection) flatten(e *entry) {
	if s.isFlat && !e.isDir() && !e.isSymlink() {
		e.mode = e.mode&^unix.S_IFMT | unix.S_IFREG
	}
}

func readLink(fd int) (string, error) {
	var buf [unix.PathMax]byte
	n, err := unix.Readlinkat(fd, "", buf[:])
	return string(buf[:max(n, 0)]), err
}
