// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package spill has sorted maps whose memory is bounded: they move their records to temporary
// files. The tables in these files also serve as the search index of a dump.
package spill

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// File is a temporary file.
type File interface {
	io.WriteCloser
	io.ReaderAt
}

// Options are the resources of a [Space]. The zero value is the default.
type Options struct {
	Dir   string                // default [TempDir]
	Avoid func(dir string) bool // passed to [TempDir]
	// Memory is the bytes for each map, and half of those for the cache; default 2 MiB.
	Memory int
	// Create makes a file that goes away when it is closed; default [CreateTemp].
	Create func(dir string) (File, error)
}

// Space is the files and the cache of some maps. Only one goroutine at a time may use them, unless
// the space is from [NewShared].
//
// After a failure of a file, its maps find nothing and store nothing. So a caller must check
// [Space.Err] before it acts on a result.
type Space struct {
	options Options
	cache   cache
	files   map[File]bool
	err     error
	// turn is nil unless the space is shared. A mutex would stop fake time while Create waits.
	turn chan struct{}
}

// New returns a space. It makes no file until a map needs one.
func New(o Options) *Space {
	o.Memory = cmp.Or(o.Memory, 2<<20)
	s := &Space{options: o, cache: cache{limit: o.Memory}, files: make(map[File]bool)}
	if o.Create == nil {
		s.options.Create = s.create
	}
	return s
}

// NewShared returns a space whose maps many goroutines may use at once.
func NewShared(o Options) *Space {
	s := New(o)
	s.turn = make(chan struct{}, 1)
	return s
}

func (s *Space) lock() {
	if s.turn != nil {
		s.turn <- struct{}{}
	}
}

func (s *Space) unlock() {
	if s.turn != nil {
		<-s.turn
	}
}

// create keeps the directory that it has chosen, so that an error can name it.
func (s *Space) create(dir string) (_ File, err error) {
	if s.options.Dir, err = TempDir(dir, s.options.Avoid); err != nil {
		return nil, err
	}
	return CreateTemp(s.options.Dir)
}

// Err returns the first failure.
func (s *Space) Err() error {
	s.lock()
	defer s.unlock()
	return s.err
}

// Fail makes all maps fail, unless err is nil.
func (s *Space) Fail(err error) {
	s.lock()
	defer s.unlock()
	s.fail(err)
}

func (s *Space) fail(err error) {
	if s.err == nil && err != nil {
		s.err = fmt.Errorf("cannot keep temporary files in %s: make room there, or set TMPDIR to another directory: %w",
			cmp.Or(s.options.Dir, "$TMPDIR, /var/tmp or /tmp"), err)
	}
}

// Close frees all files.
func (s *Space) Close() {
	for f := range s.files {
		s.drop(f)
	}
}

func (s *Space) drop(f File) {
	_ = f.Close() // the contents are not needed any more
	delete(s.files, f)
}

// TempDir returns the directory that the user has named, or otherwise the first of $TMPDIR,
// /var/tmp and /tmp that takes a file. /tmp comes last because it is often in memory. avoid reports
// whether one of the three is in the volume, and may be nil.
func TempDir(named string, avoid func(dir string) bool) (string, error) {
	if named != "" {
		return named, nil
	}
	err := errors.New("all temporary directories are in the volume")
	for _, dir := range []string{os.Getenv("TMPDIR"), "/var/tmp", "/tmp"} {
		if dir == "" || avoid != nil && avoid(dir) {
			continue
		}
		var probe *os.File
		if probe, err = CreateTemp(dir); err == nil {
			return dir, probe.Close()
		}
	}
	return "", err
}

// CreateTemp makes a file without a name, so that even a killed process leaves nothing.
func CreateTemp(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|os.O_EXCL|unix.O_TMPFILE, 0o600)
	if !errors.Is(err, unix.EOPNOTSUPP) {
		return f, err
	}
	// Some file systems, such as NFS, lack O_TMPFILE.
	name := filepath.Join(dir, ".scoutfs-"+rand.Text())
	if f, err = os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return nil, err
	}
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.Close()
		return nil, err
	}
	return f, nil
}

// run is a table in a temporary file.
type run struct {
	*Table
	file        File
	first, last string // the least and the greatest key
	level       int    // how often its records were merged
}

// newRun writes records. It returns nil after a failure.
func (s *Space) newRun(records iter.Seq2[string, string], level int) *run {
	f, err := s.options.Create(s.options.Dir)
	s.fail(err)
	if err != nil {
		return nil
	}
	s.files[f] = true
	r, out, isFirst := &run{file: f, level: level}, bufio.NewWriterSize(f, 32<<10), true
	w := NewWriter(out)
	for key, value := range records {
		r.last = key
		if isFirst {
			r.first, isFirst = key, false
		}
		if w.Add(key, value) != nil {
			break
		}
	}
	root, err := w.Close()
	s.fail(err)
	s.fail(out.Flush())
	if s.err != nil {
		return nil
	}
	r.first, r.last = strings.Clone(r.first), strings.Clone(r.last)
	r.Table = s.OpenTable(root, 1<<31-1, func(off, n int64) ([]byte, error) {
		b := make([]byte, n)
		_, err := f.ReadAt(b, off)
		return b, err
	})
	return r
}

// Key returns a string that sorts as the numbers do.
func Key(numbers ...uint64) string {
	b := make([]byte, 0, 32)
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return string(b)
}

// Number returns number i of a string that starts with a [Key].
func Number(key string, i int) uint64 { return binary.BigEndian.Uint64([]byte(key[8*i : 8*i+8])) }
