// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/inode"
)

// dots returns the first two entries of a directory.
func dots(dir *fs.Inode) []fuse.DirEntry {
	_, parent := dir.Parent()
	return []fuse.DirEntry{
		{Name: ".", Mode: unix.S_IFDIR, Ino: dir.StableAttr().Ino},
		{Name: "..", Mode: unix.S_IFDIR, Ino: cmp.Or(parent, dir).StableAttr().Ino},
	}
}

// openDir is an open directory. Package fs calls one of its methods at a time.
type openDir struct {
	node     *node
	dots     []fuse.DirEntry // nil until the directory is listed
	files    []*File
	position uint64
	release  func() // ends its hold on the time
}

var _ interface {
	fs.FileReaddirenter
	fs.FileSeekdirer
	fs.FileLookuper
	fs.FileReleasedirer
} = (*openDir)(nil)

func (n *node) OpendirHandle(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return &openDir{node: n, release: n.Hold(n.at)}, 0, 0
}

func (d *openDir) Releasedir(context.Context, uint32) { d.release() }

func (d *openDir) Readdirent(ctx context.Context) (*fuse.DirEntry, syscall.Errno) {
	if n := d.node; d.dots == nil {
		dir, errno := n.file(ctx)
		if errno == 0 {
			d.files, errno = await(ctx, n.server, &n.Inode, func() ([]*File, error) { return n.List(dir) })
		}
		if errno == syscall.ENOENT { // the C library would take that for the end of the directory
			errno = syscall.ESTALE
		}
		if errno != 0 {
			return nil, errno
		}
		d.dots = dots(&n.Inode)
	}
	var e fuse.DirEntry
	switch first := uint64(len(d.dots)); {
	case d.position < first:
		e = d.dots[d.position]
	case d.position-first < uint64(len(d.files)):
		f := d.files[d.position-first]
		e = fuse.DirEntry{Name: f.Name.Base, Mode: f.Type(), Ino: f.ID}
	default:
		return nil, 0
	}
	d.position++
	e.Off = d.position
	return &e, 0
}

func (d *openDir) Seekdir(_ context.Context, off uint64) syscall.Errno {
	d.position = off
	return 0
}

// Lookup gives a listing its attributes without another question.
func (d *openDir) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	i, ok := slices.BinarySearchFunc(d.files, name, func(f *File, name string) int {
		return strings.Compare(f.Name.Base, name)
	})
	if !ok {
		return nil, syscall.ENOENT
	}
	return d.node.child(ctx, d.files[i], out), 0
}

// openFile is an open regular file.
type openFile struct {
	node   *node
	reader *Reader
}

var _ interface {
	fs.FileReader
	fs.FileLseeker
	fs.FileReleaser
} = (*openFile)(nil)

// Open lets the kernel keep its pages, since other contents have another inode.
func (n *node) Open(_ context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	if flags&unix.O_ACCMODE != unix.O_RDONLY { // root can take the flag ro off the mount
		return nil, 0, syscall.EROFS
	}
	f := n.known.Load()
	if f.IsOlder {
		n.env.Log.Warn("a file has older contents: these destinations have no copy of those of that time; "+
			"name another destination, or tell its owner", "path", n.Path(nil))
	}
	if inode.IsMixed(f.Entry) {
		n.env.Log.Warn("a file was overwritten while it was copied, so it may mix two states: check it, "+
			"or choose an earlier time", "path", n.Path(nil))
	}
	r, err := n.NewReader(f)
	return &openFile{n, r}, fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH, n.errnoOf(&n.Inode, err)
}

func (f *openFile) Read(ctx context.Context, dest []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	b, errno := await(ctx, f.node.server, &f.node.Inode, func() ([]byte, error) {
		return f.reader.Read(off, int64(len(dest)))
	})
	if errno != 0 { // beside any result, package fuse would drop the error and report the end of the file
		return nil, errno
	}
	return fuse.ReadResultData(b), 0
}

func (f *openFile) Lseek(ctx context.Context, off uint64, whence uint32) (uint64, syscall.Errno) {
	if off >= uint64(f.node.known.Load().Size) {
		return 0, syscall.ENXIO
	}
	data, errno := await(ctx, f.node.server, &f.node.Inode, func() (container.Range, error) {
		return f.reader.DataAfter(int64(off))
	})
	switch {
	case errno != 0:
		return 0, errno
	case whence == unix.SEEK_DATA && data.End == 0:
		return 0, syscall.ENXIO
	case whence == unix.SEEK_DATA:
		return max(off, uint64(data.Off)), 0
	case off >= uint64(data.Off):
		return max(off, uint64(data.End)), 0
	}
	return off, 0
}

func (f *openFile) Release(context.Context) syscall.Errno {
	f.reader.Close()
	return 0
}
