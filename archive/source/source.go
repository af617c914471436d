// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package source reads the foreign storage from which files are imported. No type here has a method
// that writes.
package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
)

// Source is a directory, a bucket or a program. Its methods may be called at the same time. They
// fail with ENOENT if a key has no object.
type Source interface {
	// List calls fn for all objects, and for a directory before its entries. A [Tree] leaves out
	// the entries of a directory for which fn returns [io/fs.SkipDir].
	List(ctx context.Context, fn func(*Object) error) error
	// Stat describes a regular file, without its xattrs.
	Stat(ctx context.Context, key string) (*Object, error)
	// Open reads n bytes, at least one, and returns the stamp that the object has before that.
	Open(ctx context.Context, key string, off, n int64) (_ Body, stamp string, _ error)
	// Warm asks for an object that is cold.
	Warm(ctx context.Context, key string) error
}

// Tree is a source that is a file system.
type Tree interface {
	Source
	// Ranges returns the parts of a file that are no holes, and the stamp that it has afterwards.
	Ranges(ctx context.Context, key string) (_ container.Map, stamp string, _ error)
	// Lineage identifies the top and then each directory above it, wherever they are mounted. What
	// follows an @ changes with the directory, and what precedes it may not be unique.
	Lineage(ctx context.Context) ([]string, error)
	// IsShielded reports whether a directory above the top keeps some users out. One that is also
	// above the path beside does not count.
	IsShielded(ctx context.Context, beside string) (bool, error)
}

// Self is the key of the one object of a bucket whose address names that object.
const Self = "."

// Provider is a store whose place can be a source.
type Provider interface{ AsSource() Source }

// Body is a range of an object.
type Body struct {
	io.ReadCloser
	// Stamp returns the stamp of Open only if all bytes so far are from that state of the object.
	Stamp func() (string, error)
}

// Object is a file of a source.
type Object struct {
	container.Entry // has no links and no copies

	Key      string
	Stamp    string // changes whenever the data does
	Position string // sorts in the order of the media; what precedes a colon names the medium
	Holes    int64  // about how many bytes
	IsCold   bool
	Err      error // why a listing knows only the key

	Metadata map[string]string // what Stat of a bucket has found in the headers x-amz-meta-*

	// Only a [Tree] has these.
	Device uint64 // may change with each mount
	Inode  uint64 // 0 unless the file has several names
	Mount  uint64 // identifies the top, or the root of another file system, across mounts; otherwise 0
}

// Plain describes an object that has no owner and no mode.
func Plain(key string, size int64, modified time.Time) *Object {
	t := TimeOf(modified)
	return &Object{
		Key: key, Stamp: fmt.Sprintf("%x.%x.%x", size, t[0], t[1]),
		Entry: container.Entry{Mode: unix.S_IFREG | 0o644, Size: size, Atime: t, Mtime: t},
	}
}

// WithoutCtime returns the stamp of a file of a [Tree] with only its size and its mtime. It leaves
// all other stamps alone.
func WithoutCtime(stamp string) string {
	if strings.Count(stamp, ".") != 4 {
		return stamp
	}
	return stamp[:strings.LastIndexByte(stamp[:strings.LastIndexByte(stamp, '.')], '.')]
}

// Fits reports whether the present stamp of an object is one that an import has recorded.
func Fits(now, recorded string) bool { return now == recorded || WithoutCtime(now) == recorded }

// TimeOf converts a time.
func TimeOf(t time.Time) container.Time { return container.Time{t.Unix(), int64(t.Nanosecond())} }

var (
	// ErrChanged says that an object is not the one that was imported.
	ErrChanged = fmt.Errorf("it has changed at the source since the import: %w", unix.EIO)
	// ErrEmpty says that a whole directory is gone.
	ErrEmpty = errors.New("the directory is missing or empty: if it is on another disk or server, mount that")
)
