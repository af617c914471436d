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
	pieceSize  = 1 << 20 // bytes of one read
	pieces     = 8       // the reads that can be ahead of the writes
	directSize = 8 << 20 // the size from which a file bypasses the page caches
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

// prepare finds the holes of an open file. If that fails, the whole file is read.
func (c *contents) prepare() {
	if c.size >= directSize {
		setDirect(c.fd, unix.O_DIRECT)
	}
	var spans []span
	for at := int64(0); at < c.size; {
		start, err := unix.Seek(c.fd, at, unix.SEEK_DATA)
		if err == unix.ENXIO {
			break
		}
		if err == nil {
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

// each passes the data of the spans to write in their order, and reads ahead meanwhile. It returns
// where the file has ended.
func (c *contents) each(write func(b []byte, off int64) error) (end int64, err error) {
	if c.data != nil {
		return c.size, write(c.data, 0)
	}
	type piece struct {
		data []byte
		off  int64
	}
	var readErr error
	var hasFailed atomic.Bool
	full := make(chan piece, pieces)
	go func() {
		defer holdSignals()()
		defer close(full)
		for _, s := range c.spans {
			for end = s.start; end < s.end; {
				buf := block.AlignedBuf(pieceSize)[:min(pieceSize, s.end-end)]
				n, err := c.read(buf, end)
				full <- piece{buf[:n], end}
				end += int64(n)
				if n < len(buf) || hasFailed.Load() {
					readErr = cannot("read", cmp.Or(c.origin(), c.path), err)
					return
				}
			}
		}
	}()
	for p := range full {
		if err == nil {
			err = write(p.data, p.off)
			hasFailed.Store(err != nil)
		}
		block.FreeBuf(p.data)
	}
	return end, cmp.Or(err, readErr)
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
