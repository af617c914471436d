// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"cmp"
	"errors"
	"io/fs"
	"path"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format/treecall"
)

// RemoveOptions are the options of rm with similar names.
type RemoveOptions struct {
	Recursive, EmptyDirs, OneFileSystem bool
	Force, Interactive, Verbose         bool
	AskIfProtected                      bool // a file without write permission needs a confirmation
}

type remover struct {
	Observer
	RemoveOptions
	dev     uint64 // the file system of the operand
	volumes *volumes
	commits *commits
}

// Remove removes files and trees as rm does.
func Remove(paths []string, options RemoveOptions, o Observer) {
	defer holdSignals()()
	root, _ := statAt(unix.AT_FDCWD, "/", 0)
	changed := &commits{volumes: new(volumes)}
	defer changed.finish(o)
	for _, p := range paths {
		a, err := statAt(unix.AT_FDCWD, p, unix.AT_SYMLINK_NOFOLLOW)
		r := remover{o, options, a.id.dev, changed.volumes, changed}
		switch base := path.Base(p); {
		case err != nil:
			r.check(p, err)
		case a.isDir() && !r.Recursive && !r.EmptyDirs:
			r.check(p, unix.EISDIR)
		case base == "." || base == ".." || a.id == root.id:
			r.check(p, errors.New("the command refuses '.', '..' and the root directory"))
		default:
			changed.noteParent(p)
			r.remove(unix.AT_FDCWD, p, p, a.isDir())
		}
	}
}

// check reports an error, and returns whether the entry is gone.
func (r *remover) check(path string, err error) bool {
	if err == nil || r.Force && (err == unix.ENOENT || err == unix.ENOTDIR) {
		return true
	}
	r.Failed(cannot("remove", path, err))
	return false
}

// remove returns whether the entry is gone. If it is not, its parents stay without further errors.
func (r *remover) remove(dir int, name, path string, isDir bool) bool {
	question := "remove '"
	isProtected := r.AskIfProtected &&
		unix.Faccessat(dir, name, unix.W_OK, unix.AT_EACCESS|unix.AT_SYMLINK_NOFOLLOW) == unix.EACCES
	if isProtected {
		question = "remove write-protected '"
	}
	if (r.Interactive || isProtected) && !r.Confirm(question+path+"'") {
		return false
	}
	var unreadable error
	flags := 0
	if isDir {
		flags = unix.AT_REMOVEDIR
	}
	if isDir && r.Recursive {
		var fd int
		fd, unreadable = openAt(dir, name, unix.O_DIRECTORY|unix.O_NOFOLLOW)
		if unreadable == nil && !r.empty(fd, path, dir == unix.AT_FDCWD) {
			return false
		}
	}
	err := unix.Unlinkat(dir, name, flags)
	if err == nil {
		r.Done(path, "", isDir)
		r.Progress(1, 0)
	} else if err == unix.ENOTEMPTY {
		err = cmp.Or(unreadable, err)
	}
	return r.check(path, err)
}

// empty removes the entries of an open directory, and closes it.
func (r *remover) empty(fd int, path string, isOperand bool) bool {
	names := newListing(fd)
	defer names.close()
	if r.OneFileSystem {
		if a, err := stat(fd); a.id.dev != r.dev {
			return r.check(path, cmp.Or(err, errors.New("it is on another file system")))
		}
	}
	r.commits.note(fd)
	if isOperand && !r.Verbose && !r.Interactive && r.volumes.has(r.dev, fd) {
		var options treecall.Options
		if r.AskIfProtected {
			options = treecall.OnlyWritable
		}
		err := client.File{Fd: fd}.RemoveTree("", options, func(n int) bool {
			r.Progress(n, 0)
			return true
		})
		r.volumes.refuses(err, fd, r) // the rest takes the ordinary way in any case
	}
	isEmpty := true
	err := names.each(func(d fs.DirEntry) bool {
		isEmpty = r.remove(fd, d.Name(), join(path, d.Name()), d.IsDir()) && isEmpty
		return true
	})
	return r.check(path, err) && isEmpty
}
