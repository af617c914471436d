// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
)

// directory is a [Tree] of the host.
type directory struct {
	path string
	only string // the name of its one file, if the address is that of a file
}

// OpenDir returns the source at the path of a directory or of a single file.
func OpenDir(ctx context.Context, path string) (Source, error) {
	return Detached(ctx, func() (Source, error) {
		path, err := filepath.EvalSymlinks(path)
		if errors.Is(err, unix.ENOENT) {
			return nil, ErrEmpty
		} else if err != nil {
			return nil, err
		}
		f, err := openDirAt(unix.AT_FDCWD, path)
		if err == unix.ENOTDIR {
			return directory{filepath.Dir(path), filepath.Base(path)}, nil
		} else if err != nil {
			return nil, err
		}
		defer f.Close()
		if _, err = f.Readdirnames(1); err == io.EOF {
			err = ErrEmpty
		}
		return directory{path: path}, err
	})
}

// Detached leaves fn behind when ctx is done, since a call to a file server may never return.
func Detached[T any](ctx context.Context, fn func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		err := ctx.Err()
		if err == nil {
			result, err = fn()
		}
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// unnoticed opens a file so that its atime stays, if the caller may do that.
func unnoticed[T any](open func(flags int) (T, error)) (T, error) {
	const flags = unix.O_RDONLY | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC
	f, err := open(flags | unix.O_NOATIME)
	if errors.Is(err, unix.EPERM) {
		return open(flags)
	}
	return f, err
}

// open opens a regular file. No key and no symbolic link leads out of the directory.
func (d directory) open(key string) (*os.File, error) {
	if d.only != "" && key != d.only {
		return nil, unix.ENOENT
	}
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	info, err := root.Stat(key) // to open a device can have effects
	if errno, ok := errors.AsType[unix.Errno](err); ok && errno != unix.ENOTDIR && errno != unix.ELOOP {
		return nil, errno
	}
	if err != nil || !info.Mode().IsRegular() {
		return nil, fmt.Errorf("it is no regular file within the source: %w", unix.ENOENT)
	}
	return unnoticed(func(flags int) (*os.File, error) { return root.OpenFile(key, flags, 0) })
}

func statx(dir int, name string, flags int) (st unix.Statx_t, _ error) {
	err := unix.Statx(dir, name, flags|unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st)
	return st, err
}

// objectOf puts the ctime into the stamp, because a program can set the mtime back.
func objectOf(st *unix.Statx_t) *Object {
	o := &Object{Device: unix.Mkdev(st.Dev_major, st.Dev_minor), Entry: container.Entry{
		Mode: uint32(st.Mode), UID: st.Uid, GID: st.Gid, Rdev: unix.Mkdev(st.Rdev_major, st.Rdev_minor),
		Atime: container.Time{st.Atime.Sec, int64(st.Atime.Nsec)},
		Mtime: container.Time{st.Mtime.Sec, int64(st.Mtime.Nsec)},
	}}
	if o.Type() == unix.S_IFDIR {
		return o
	}
	o.Stamp = fmt.Sprintf("%x.%x.%x.%x.%x", st.Size, st.Mtime.Sec, st.Mtime.Nsec, st.Ctime.Sec, st.Ctime.Nsec)
	if st.Nlink > 1 {
		o.Inode = st.Ino
	}
	if o.Type() == unix.S_IFREG {
		o.Size = int64(st.Size)
		o.Holes = max(o.Size-int64(st.Blocks)*512, 0)
	}
	return o
}

// Lineage leaves out the device, since two mounts of one NFS export can have different ones.
func (d directory) Lineage(ctx context.Context) ([]string, error) {
	return Detached(ctx, func() (list []string, _ error) {
		for at := filepath.Join(d.path, d.only); at != "/"; at = filepath.Dir(at) {
			st, err := statx(unix.AT_FDCWD, at, unix.AT_STATX_FORCE_SYNC)
			if err != nil {
				return nil, err
			}
			list = append(list, fmt.Sprint(st.Ino, st.Btime, "@", st.Ctime, st.Mtime))
		}
		return list, nil
	})
}

func (d directory) IsShielded(ctx context.Context, beside string) (bool, error) {
	return Detached(ctx, func() (bool, error) {
		at := filepath.Dir(filepath.Join(d.path, d.only))
		for ; at != "/" && !strings.HasPrefix(beside+"/", at+"/"); at = filepath.Dir(at) {
			st, err := statx(unix.AT_FDCWD, at, 0)
			if err != nil {
				return false, err
			}
			aclSize, _ := unix.Lgetxattr(at, "system.posix_acl_access", nil)
			if st.Mode&0o55 != 0o55 || aclSize > 0 {
				return true, nil
			}
		}
		return false, nil
	})
}

// statOpen asks the server of a file, and not the cache of this host.
func statOpen(f *os.File) (*Object, error) {
	st, err := statx(int(f.Fd()), "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC)
	return objectOf(&st), err
}

// inspect calls fn with an open file, and then describes the file.
func (d directory) inspect(ctx context.Context, key string, fn func(*os.File) error) (*Object, error) {
	return Detached(ctx, func() (*Object, error) {
		f, err := d.open(key)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if err := fn(f); err != nil {
			return nil, err
		}
		o, err := statOpen(f)
		o.Key = key
		return o, err
	})
}

func (d directory) Stat(ctx context.Context, key string) (*Object, error) {
	return d.inspect(ctx, key, func(*os.File) error { return nil })
}

func (directory) Warm(context.Context, string) error { return nil }

func (d directory) Ranges(ctx context.Context, key string) (container.Map, string, error) {
	m := container.Map{}
	o, err := d.inspect(ctx, key, func(f *os.File) error {
		// The file system of an archive manager may show offline data as a hole until it is read.
		if _, err := f.Read(make([]byte, 1)); err != nil && err != io.EOF {
			return err
		}
		for end := int64(0); ; {
			off, err := f.Seek(end, unix.SEEK_DATA)
			if errors.Is(err, unix.ENXIO) {
				return nil
			} else if err != nil {
				return err
			}
			if end, err = f.Seek(off, unix.SEEK_HOLE); len(m) == container.MaxRanges-1 {
				end, err = f.Seek(0, io.SeekEnd)
			}
			if err != nil || end <= off {
				return cmp.Or(err, ErrChanged)
			}
			m = append(m, container.Range{Off: off, End: end})
		}
	})
	if err != nil {
		return nil, "", err
	}
	return m, o.Stamp, nil
}

func (d directory) Open(ctx context.Context, key string, off, n int64) (Body, string, error) {
	f, err := Detached(ctx, func() (*os.File, error) { return d.open(key) })
	if err != nil {
		return Body{}, "", err
	}
	r := &fileReader{ctx: ctx, file: f, part: io.NewSectionReader(f, off, n)}
	stamp, err := r.stamp()
	if err != nil {
		r.Close()
	}
	return Body{r, r.stamp}, stamp, err
}

type fileReader struct {
	ctx  context.Context
	file *os.File
	part io.Reader
	buf  []byte // a read that was left behind must not write to the memory of the caller
}

func (r *fileReader) Read(b []byte) (int, error) {
	r.buf = slices.Grow(r.buf[:0], len(b))
	buf := r.buf[:len(b)]
	n, err := Detached(r.ctx, func() (int, error) { return r.part.Read(buf) })
	return copy(b, buf[:n]), err
}

func (r *fileReader) stamp() (string, error) {
	return Detached(r.ctx, func() (string, error) {
		o, err := statOpen(r.file)
		return o.Stamp, err
	})
}

// Close leaves a file that may hang to the garbage collector.
func (r *fileReader) Close() error {
	_, err := Detached(r.ctx, func() (any, error) { return nil, r.file.Close() })
	return err
}
