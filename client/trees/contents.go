// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"bytes"
	"cmp"
	"io"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/format"
)

const (
	pieceSize  = 1 << 20  // bytes of one read
	pieces     = 8        // the reads that can be under way, or ahead of the writes
	directSize = 8 << 20  // the size from which a file bypasses the page caches
	shortHole  = 64 << 10 // reading such a hole costs less than the calls that avoid it
)

// span is a range of a file that is not a hole.
type span struct{ start, end int64 }

// contents is the data of a regular file.
type contents struct {
	*entry
	fd    int // -1 if the entry has the data or a stream
	spans []span
}

func (c *contents) close() {
	if c.fd >= 0 {
		unix.Close(c.fd)
	}
}

// prepare finds the holes of an open file. If that fails, the whole file is read. findsZeros
// says that the sink leaves out the zeros of a sparse file, so that a span may include holes.
func (c *contents) prepare(findsZeros bool) {
	if c.size >= directSize {
		setDirect(c.fd, unix.O_DIRECT)
	}
	if c.size < directSize && !c.isSparse {
		return // the two questions could take as long as the reads
	}
	var spans []span
	for at := int64(0); at < c.size; {
		start, err := unix.Seek(c.fd, at, unix.SEEK_DATA)
		if err == unix.ENXIO {
			break
		}
		isDense := err == nil && len(spans) > 0 && start-at <= shortHole
		if isDense && findsZeros && c.isSparse {
			at = min(start+pieceSize, c.size)
		} else if err == nil {
			at, err = unix.Seek(c.fd, start, unix.SEEK_HOLE)
		}
		if err != nil || at <= start || at > c.size || at-start == c.size {
			return
		}
		spans = append(spans, span{start, at})
	}
	if c.size > 0 {
		c.spans = append(spans, span{c.size, c.size})
	}
}

// setDirect switches direct I/O on or off. A file system without it keeps using its cache.
func setDirect(fd, flag int) { _, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flag) }

// move repeats pread or pwrite until all of b is done, or the file ends. A pipe needs the call
// without an offset, and direct I/O can refuse the last bytes of a file.
func move(fd int, b []byte, off int64, at func(int, []byte, int64) (int, error), next func(int, []byte) (int, error)) (
	done int, _ error,
) {
	for done < len(b) {
		n, err := at(fd, b[done:], off+int64(done))
		switch err {
		case unix.ESPIPE:
			n, err = next(fd, b[done:])
		case unix.EINVAL:
			setDirect(fd, 0)
			n, err = at(fd, b[done:], off+int64(done))
		}
		if n <= 0 {
			return done, err
		}
		done += n
	}
	return done, nil
}

func (c *contents) read(b []byte, off int64) (int, error) {
	if c.stream != nil {
		return io.ReadFull(c.stream, b)
	}
	return move(c.fd, b, off, unix.Pread, unix.Read)
}

// piece is what one read has returned.
type piece struct {
	data   []byte
	off    int64
	isLast bool // the file has ended, or the read has failed
	err    error
}

// readPieces passes each n-th piece of the spans to yield, from the piece first on.
func (c *contents) readPieces(first, n int, yield func(piece) bool) {
	i := 0
	for _, s := range c.spans {
		for off := s.start; off < s.end; off += pieceSize {
			if i%n == first {
				buf := block.AlignedBuf(pieceSize)[:min(pieceSize, s.end-off)]
				got, err := c.read(buf, off)
				p := piece{buf[:got], off, got < len(buf), cannot("read", cmp.Or(c.origin(), c.path), err)}
				if !yield(p) || p.isLast {
					return
				}
			}
			i++
		}
	}
}

// readAhead yields the pieces in their order. A file with a size gets several reads at once.
func (c *contents) readAhead(yield func(piece) bool) {
	n := 1
	if _, err := unix.Seek(c.fd, 0, io.SeekCurrent); err == nil { // streams and some files of FUSE cannot seek
		n = int(min(c.size/pieceSize+1, pieces))
	}
	var isOver atomic.Bool
	queues := make([]chan piece, n)
	for i := range queues {
		queues[i] = make(chan piece, pieces/n-1)
		go func() {
			defer holdSignals()()
			defer close(queues[i])
			c.readPieces(i, n, func(p piece) bool {
				queues[i] <- p
				return !isOver.Load()
			})
		}()
	}
	for i := 0; !isOver.Load(); i++ {
		p, ok := <-queues[i%n]
		isOver.Store(!ok || !yield(p) || p.isLast)
	}
	for _, queue := range queues {
		for p := range queue {
			block.FreeBuf(p.data)
		}
	}
}

// each passes the data of the spans to write in their order. It returns where the file has ended.
func (c *contents) each(write func(b []byte, off int64) error) (end int64, err error) {
	if c.data != nil {
		return c.size, write(c.data, 0)
	}
	isCutShort := false
	take := func(p piece) bool {
		defer block.FreeBuf(p.data)
		end = p.off + int64(len(p.data))
		isCutShort = p.isLast
		err = cmp.Or(write(p.data, p.off), p.err)
		return err == nil
	}
	if c.size > 0 && c.size < pieceSize {
		c.readPieces(0, 1, take)
	} else {
		c.readAhead(take)
	}
	if !isCutShort { // the file can end with a hole
		end = c.spans[len(c.spans)-1].end
	}
	return end, err
}

var zeros [format.SmallSize]byte

// dataSpans returns the ranges of b that remain without its blocks of zeros.
func dataSpans(b []byte) (spans []span) {
	for at := int64(0); at < int64(len(b)); at += format.SmallSize {
		end := min(at+format.SmallSize, int64(len(b)))
		switch last := len(spans) - 1; {
		case bytes.Equal(b[at:end], zeros[:end-at]):
		case last >= 0 && spans[last].end == at:
			spans[last].end = end
		default:
			spans = append(spans, span{at, end})
		}
	}
	return spans
}

// write copies contents into an empty file.
func (s *treeSink) write(fd int, c *contents) error {
	if c.size >= directSize && !c.isSparse {
		setDirect(fd, unix.O_DIRECT)
	}
	var written int64
	end, err := c.each(func(b []byte, off int64) error {
		spans := []span{{0, int64(len(b))}}
		if c.isSparse {
			spans = dataSpans(b)
		}
		for _, p := range spans {
			n, err := move(fd, b[p.start:p.end], off+p.start, unix.Pwrite, unix.Write)
			if int64(n) < p.end-p.start {
				return s.cannot("write", c.path, cmp.Or(err, io.ErrShortWrite))
			}
			written = off + p.end
		}
		s.Progress(0, int64(len(b)))
		return nil
	})
	if err == nil && written < end {
		err = s.cannot("write", c.path, unix.Ftruncate(fd, end))
	}
	return err
}
