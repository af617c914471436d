// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package hostdir makes and checks the directories in which daemons keep their state on a host:
// the run directory and the registry. Root acts on what it finds there, so other users must not be
// able to change it. No mode depends on the umask. See
// doc/guide/security.md#prepare-a-host-for-untrusted-users.
//
// The package also has the sockets in these directories, which check the users of their peers.
// [Conceal] closes the devices of a volume to other users.
package hostdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// IsTrusted reports whether a user is root or the user of this process.
func IsTrusted(uid uint32) bool { return uid == 0 || int(uid) == os.Geteuid() }

// UnsafeError names a path that another user controls. It matches EPERM.
type UnsafeError struct{ Path, Reason string }

// Error implements error.
func (e *UnsafeError) Error() string {
	return fmt.Sprintf("%s %s, so root cannot trust it: remove it, or check its contents and run "+
		"`chown root` and `chmod go-w` on it", e.Path, e.Reason)
}

// Unwrap returns EPERM.
func (e *UnsafeError) Unwrap() error { return syscall.EPERM }

// Check returns an [UnsafeError] if another user can change root, or a part of one of the relative
// paths below it. What does not exist or cannot be inspected passes, since using it fails anyway.
//
// root itself may be sticky and open to all, as a new tmpfs is. Users cannot replace root's entries
// there, and the entries that they add fail the check.
func Check(root string, below ...string) error {
	if err := checkOne(root, true); err != nil {
		return err
	}
	for _, rel := range below {
		path := root
		for name := range strings.SplitSeq(rel, "/") {
			path = filepath.Join(path, name)
			if err := checkOne(path, false); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkOne(path string, maySticky bool) error {
	var st syscall.Stat_t
	for _, stat := range []func(string, *syscall.Stat_t) error{syscall.Lstat, syscall.Stat} {
		if stat(path, &st) != nil {
			return nil
		}
		if !IsTrusted(st.Uid) {
			return &UnsafeError{path, fmt.Sprint("belongs to user ", st.Uid)}
		}
	}
	open := st.Mode & 0o022
	if os.Geteuid() != 0 && int(st.Gid) == os.Getegid() {
		open &^= 0o020 // many hosts give each user a private group and the umask 002
	}
	if open != 0 && !(maySticky && st.Mode&syscall.S_ISVTX != 0) {
		return &UnsafeError{path, fmt.Sprintf("has the mode %o, which lets other users write", st.Mode&0o7777)}
	}
	return nil
}

// Make creates what is missing of root, with the mode 755, and of the relative path below it, with
// the given mode. It fails like [Check].
func Make(root, below string, mode fs.FileMode) error {
	if err := Check(root, below); err != nil {
		return err
	}
	if err := MkdirAll(root, 0o755); err != nil {
		return err
	}
	if err := MkdirAll(filepath.Join(root, below), mode); err != nil {
		return err
	}
	return Check(root, below) // another user may have been faster
}

// MkdirAll is [os.MkdirAll] without the umask.
func MkdirAll(path string, mode fs.FileMode) error {
	path = filepath.Clean(path)
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return nil
	}
	if parent := filepath.Dir(path); parent != path {
		if err := MkdirAll(parent, mode); err != nil {
			return err
		}
	}
	err := os.Mkdir(path, mode)
	if err == nil {
		return os.Chmod(path, mode)
	}
	if info, statErr := os.Stat(path); statErr == nil && info.IsDir() {
		return nil
	}
	return err
}

// OpenFile is [os.OpenFile] with O_CREATE and without the umask. A file that exists keeps its mode.
func OpenFile(path string, flags int, mode fs.FileMode) (*os.File, error) {
	f, err := os.OpenFile(path, flags|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) && flags&os.O_EXCL == 0 {
		return os.OpenFile(path, flags|os.O_CREATE, mode)
	}
	if err != nil {
		return nil, err
	}
	if err := f.Chmod(mode); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// WriteFile is [os.WriteFile] without the umask.
func WriteFile(path string, data []byte, mode fs.FileMode) error {
	f, err := OpenFile(path, os.O_WRONLY|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// WriteDurable is an atomic [WriteFile]; see [Replace].
func WriteDurable(path string, data []byte, mode fs.FileMode) error {
	return Replace(path, func(f *os.File) error {
		_, err := f.Write(data)
		return errors.Join(err, f.Chmod(mode))
	})
}

// Replace has fill write a new file with the mode 600, and renames that to path. After a power cut
// path has its old or its new contents. Several processes may replace a file at once.
func Replace(path string, fill func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".*.tmp")
	if err != nil {
		return err
	}
	err = errors.Join(fill(f), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
