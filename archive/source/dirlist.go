// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
)

// The users of a source may change it during a listing, so the listing names each directory by a
// descriptor, and follows no symbolic link.

func openDirAt(dir int, name string) (*os.File, error) {
	fd, err := unnoticed(func(flags int) (int, error) {
		return unix.Openat(dir, name, flags|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	})
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func (d directory) List(_ context.Context, fn func(*Object) error) error {
	top, err := openDirAt(unix.AT_FDCWD, d.path)
	if err != nil {
		return err
	}
	defer top.Close()
	w := walker{fn: fn, buf: make([]byte, 64<<10)}
	name := cmp.Or(d.only, ".")
	return w.visit(int(top.Fd()), name, name)
}

type walker struct {
	device uint64 // the device of the directory that is being read; 0 above the top
	fn     func(*Object) error
	buf    []byte // has room for any xattr or target
}

func (w walker) visit(dir int, name, key string) error {
	st, err := statx(dir, name, 0)
	o := objectOf(&st)
	if o.Type() == unix.S_IFDIR && (o.Device != w.device || st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0) {
		o.Mount = xxhash.Sum64String(fmt.Sprint(st.Ino, st.Btime.Sec, st.Btime.Nsec))
	}
	if err == nil {
		o.Xattrs, err = w.xattrs("/proc/self/fd/" + strconv.Itoa(dir) + "/" + name)
	}
	if err == nil && o.Type() == unix.S_IFLNK {
		var n int
		n, err = unix.Readlinkat(dir, name, w.buf)
		o.Target = container.Name(w.buf[:max(n, 0)])
	}
	o.Key = key
	o.Err = err
	if stop := w.fn(o); stop == fs.SkipDir {
		return nil
	} else if stop != nil || err != nil || o.Type() != unix.S_IFDIR {
		return stop
	}
	f, err := openDirAt(dir, name)
	if err != nil {
		return w.fn(&Object{Key: key, Err: err})
	}
	defer f.Close()
	now, err := statx(int(f.Fd()), "", unix.AT_EMPTY_PATH)
	if err != nil || now.Ino != st.Ino || objectOf(&now).Device != o.Device {
		return w.fn(&Object{Key: key, Err: cmp.Or(err, errors.New("it was replaced or unmounted during the listing"))})
	}
	w.device = o.Device
	for fd := int(f.Fd()); ; {
		names, err := f.Readdirnames(4096)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return w.fn(&Object{Key: key, Err: err})
		}
		slices.Sort(names)
		for _, name := range names {
			if err := w.visit(fd, name, path.Join(key, name)); err != nil {
				return err
			}
		}
	}
}

func (w walker) xattrs(path string) (list []container.Xattr, _ error) {
	n, err := unix.Llistxattr(path, nil) // the kernel would allocate a buffer of the same size
	if n > 0 {
		n, err = unix.Llistxattr(path, w.buf)
	}
	if err == unix.EOPNOTSUPP || err == nil && n == 0 {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("list its xattrs: %w", err)
	}
	for name := range strings.SplitSeq(string(w.buf[:n-1]), "\x00") {
		if n, err := unix.Lgetxattr(path, name, w.buf); err == nil {
			list = append(list, container.Xattr{Name: container.Name(name), Value: slices.Clone(w.buf[:n])})
		} else if err != unix.ENODATA && err != unix.EOPNOTSUPP {
			return nil, fmt.Errorf("read its xattr %q: %w", name, err)
		}
	}
	return list, nil
}
