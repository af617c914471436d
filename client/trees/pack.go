// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/pax"
	"scoutfs/host/owners"
)

// TarOptions are the options of tar with similar names. Of the options of a copy, [Pack] takes
// OneFileSystem, FollowAll and KeepXattrs, and [Unpack] takes Keep, Update and NoClobber.
type TarOptions struct {
	CopyOptions
	Dir             string
	NumericOwner    bool
	Excluded        *Exclusions // may be nil
	Compressor      *Compressor // may be nil
	StripComponents int
}

// tarSink writes a stream in the POSIX format.
type tarSink struct {
	Observer
	TarOptions
	out    *streamWriter
	opener opener
	names  map[inodeID]string // the first member of each file that can have further names
}

// Pack writes files and trees to a stream as tar -c does. It returns the error of the stream.
func Pack(w io.Writer, paths []string, options TarOptions, o Observer) error {
	all := &selection{
		observer: o, volumes: new(volumes), sources: sourcesOf(paths, options.Dir), excluded: options.Excluded,
		keep: KeepMode | options.Keep&KeepXattrs, followsOperands: options.FollowAll, followsAll: options.FollowAll,
		oneFileSystem: options.OneFileSystem,
	}
	file, _ := w.(*os.File)
	if file != nil {
		if a, _ := stat(int(file.Fd())); a.isRegular() {
			all.output = a.id
		}
	}
	plain, finish, err := options.Compressor.compress(w)
	if err != nil {
		return err
	}
	s := &tarSink{
		Observer: o, TarOptions: options, out: newStreamWriter(plain),
		opener: opener{selection: all}, names: map[inodeID]string{},
	}
	err = s.run()
	err = cmp.Or(finish(), err)
	switch {
	case err != nil || all.output == inodeID{}:
		return err
	case isOnVolume(int(file.Fd())):
		defer holdSignals()()
		return commit(int(file.Fd()))
	}
	return flush(int(file.Fd()))
}

func (s *tarSink) run() error {
	defer holdSignals()()
	defer s.opener.close()
	err := transfer(func(p *pipe) {
		w := &walker{selection: s.opener.selection, room: p.room}
		w.yield = func(e *entry) bool {
			wantsMore := p.add(e)
			if e.number == 1 { // a stream without any byte looks whole too
				p.send()
			}
			return wantsMore
		}
		w.run()
	}, s.take)
	if err != nil {
		return err
	}
	return s.out.finish()
}

// sourcesOf names the operands as tar does: without a leading slash, and without all up to "..".
func sourcesOf(paths []string, dir string) (sources []*source) {
	for _, p := range paths {
		p = trimSlashes(p)
		name := "/" + p + "/"
		if i := strings.LastIndex(name, "/../"); i >= 0 {
			name = name[i+len("/.."):]
		}
		name = cmp.Or(strings.Trim(name, "/"), ".")
		from := &source{path: p, typed: p, name: name, prefix: name}
		if p != "" && p[0] != '/' {
			from.path = join(dir, p)
		}
		sources = append(sources, from)
	}
	return sources
}

func (s *tarSink) take(b batch) error {
	for _, e := range b.entries {
		err := s.add(e)
		if s.out.err != nil {
			return s.out.err
		}
		if err != nil {
			s.Failed(err)
		}
	}
	s.out.flush()
	return s.out.err
}

func (s *tarSink) add(e *entry) (err error) {
	e.linkTo = s.names[e.id]
	switch {
	case e.err != nil:
		return e.err
	case e.kind() == unix.S_IFSOCK:
		s.Warn(fmt.Errorf("'%s' is left out, since it is a socket", e.origin()))
		return nil
	case e.id == s.opener.output:
		s.Warn(fmt.Errorf("'%s' is left out, since it is the output", e.origin()))
		return nil
	case e.isRegular() && e.linkTo == "":
		err = s.addFile(e)
	default:
		err = cannot("pack", e.origin(), s.writeHeader(s.header(e)))
	}
	if err != nil {
		return err
	}
	mayRecur := e.hasLinks() || s.FollowAll && !e.isDir()
	if mayRecur && e.linkTo == "" {
		s.names[e.id] = e.path
	}
	s.Done(e.origin(), e.path, e.isDir())
	s.Progress(1, 0)
	return nil
}

func (s *tarSink) writeHeader(h *tar.Header) error {
	return s.out.header(func(w io.Writer) error { return pax.WriteHeader(w, h) })
}

// header describes an entry. Its access time gives each member an extended header.
func (s *tarSink) header(e *entry) *tar.Header {
	h := &tar.Header{
		Format: tar.FormatPAX, Typeflag: pax.Types[e.kind()], Name: e.path, Linkname: cmp.Or(e.linkTo, e.target),
		Mode: int64(e.mode & 0o7777), Uid: int(e.uid), Gid: int(e.gid),
		ModTime: time.Unix(e.mtime.Unix()), AccessTime: time.Unix(e.atime.Unix()),
		Devmajor: int64(unix.Major(e.rdev)), Devminor: int64(unix.Minor(e.rdev)), PAXRecords: map[string]string{},
	}
	if !s.NumericOwner {
		h.Uname = owners.Users.Name(e.uid)
		h.Gname = owners.Groups.Name(e.gid)
	}
	if e.isDir() {
		h.Name += "/"
	} else if e.linkTo != "" {
		h.Typeflag = tar.TypeLink
	}
	for _, x := range e.xattrs {
		if s.opener.keep.covers(x) {
			pax.AddXattr(h, x.name, x.value)
		}
	}
	return h
}

// addFile writes a regular file. Zeros replace what it cannot read, so that the stream stays valid.
func (s *tarSink) addFile(e *entry) error {
	if e.isSparse {
		e.data = nil // only the open file tells where its holes are
	} else if e.size == 0 && e.mode&0o444 == 0o444 {
		e.data = []byte{} // tar does not open it either
	}
	c, err := s.opener.open(e)
	if err != nil {
		return err
	}
	defer c.close()
	left, err := s.beginFile(c)
	if err != nil {
		return cannot("pack", e.origin(), err)
	}
	padding := -left & (pax.BlockSize - 1)
	_, err = c.each(func(b []byte, _ int64) error {
		left -= int64(len(b))
		s.Progress(0, int64(len(b)))
		s.out.contents(b, left == 0)
		return s.out.err
	})
	for n := left; n > 0 && s.out.err == nil; n -= int64(len(zeros)) {
		s.out.contents(zeros[:min(n, int64(len(zeros)))], n <= int64(len(zeros)))
	}
	_, _ = s.out.Write(zeros[:padding])
	if err == nil && c.fd >= 0 {
		if now, _ := stat(c.fd); left > 0 || now.mtime != e.mtime || now.size != e.size {
			err = cannot("pack", e.origin(), errors.New("it has changed while it was read"))
		}
	}
	return err
}

// beginFile writes the header, and the map of a file with holes. It returns how many bytes must
// follow.
func (s *tarSink) beginFile(c *contents) (size int64, _ error) {
	h := s.header(c.entry)
	if len(c.spans) == 1 && c.spans[0].start == 0 {
		c.spans[0].end = c.size
		h.Size = c.size
		return c.size, s.writeHeader(h)
	}
	list := pax.SparseMap(len(c.spans), func(i int) (int64, int64) { return c.spans[i].start, c.spans[i].end })
	for _, p := range c.spans {
		size += p.end - p.start
	}
	if len(list) > maxSparseMap {
		c.spans = []span{{0, c.size}}
		return s.beginFile(c)
	}
	h.Size = int64(len(list)) + size
	err := s.out.header(func(w io.Writer) error { return pax.WriteSparseHeader(w, *h, c.id.ino, c.size) })
	if err == nil {
		s.out.contents(list, size == 0)
	}
	return size, err
}

// maxSparseMap is the size of the longest map that archive/tar reads, in bytes.
const maxSparseMap = 1 << 20
