// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package export

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/query"
)

// Help is the description of the command.
const Help = `Write a table with one row for each name at and below the paths, for programs such as
DuckDB or jq. The command reads one committed state of the volume from the metadata device,
so it needs root. It takes the same paths as 'scoutfs find'. The columns are:

  path                   as find(1) prints it; path_base64 has a path that is not UTF-8
  ino, parent            inode numbers; parent is 0 for a path of the command line
  type                   file, dir, symlink, fifo, socket, char or block
  mode, links            permission bits, and the number of hard links
  first_link             true in one row of each inode: add up sizes over these rows only
  uid, gid, project      the owners
  size                   in bytes
  online_bytes           space on the data device
  offline_bytes          data that is not on the device
  atime, mtime, ctime    in UTC; crtime is the time of creation
  seq                    sequence number of the last change, as in 'scoutfs watch'
  target                 of a symbolic link; target_base64 has one that is not UTF-8
  state                  of a regular file, as 'scoutfs archive ls' prints it
  destinations           those that have a good copy of the present data

FILE appears when it is complete, and only its owner can read it. If some files cannot be
read, the command reports them, writes all others, and exits with status 1.`

// Format writes the table in one format.
type Format func(context.Context, *query.Query, io.Writer) error

// FormatOf returns the format of a name. Without a name it goes by the suffix of the file.
func FormatOf(name, file string) (Format, bool) {
	switch {
	case name == "parquet" || name == "" && filepath.Ext(file) == ".parquet":
		return Parquet, true
	case name == "" || name == "json" || name == "jsonl":
		return JSON, true
	}
	return nil, false
}

// ToFile lets write fill a file that only its owner can read, since it has the names of all users.
// A regular file appears whole or not at all: a table that stops early would look complete. All
// else, such as a pipe or a symbolic link, is written as a shell would do it.
func ToFile(path string, write func(io.Writer) error) error {
	if isImage(path) {
		return fmt.Errorf("'%s' is a device of a volume: give another file for the output", path)
	}
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return toStream(path, write)
	}
	if err := replace(path, write); err != nil {
		return fmt.Errorf("'%s' was not written: %w", path, err)
	}
	return nil
}

// isImage reports whether a path leads to a regular file that has a super block.
func isImage(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	b := make([]byte, format.Size[format.BlockHeader]())
	_, err = f.ReadAt(b, int64(format.SuperBlkno)<<format.SmallShift)
	h, _ := format.Load[format.BlockHeader](b)
	return err == nil && h.Magic == format.MagicSuper
}

// replace writes a file without a name where the file system can, so that a process that is killed
// leaves nothing behind.
func replace(path string, write func(io.Writer) error) error {
	dir := filepath.Dir(path)
	partial := filepath.Join(dir, ".scoutfs-export-"+rand.Text())
	f, err := os.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	isNamed := err != nil
	if isNamed {
		if f, err = os.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
			return errors.Unwrap(err)
		}
	}
	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err == nil && !isNamed {
		open := fmt.Sprint("/proc/self/fd/", f.Fd())
		err = unix.Linkat(unix.AT_FDCWD, open, unix.AT_FDCWD, partial, unix.AT_SYMLINK_FOLLOW)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(partial, path)
	}
	if err != nil {
		_ = os.Remove(partial) // it may not exist
	}
	return err
}

func toStream(path string, write func(io.Writer) error) error {
	if info, err := os.Stat(path); err == nil && info.Mode().Type() == fs.ModeDevice {
		return fmt.Errorf("'%s' is a block device: give a file for the output", path)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
