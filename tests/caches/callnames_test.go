// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// nameKinds create, find, move and remove names.
var nameKinds = []kind{
	{"mkdir", 6, func(p *picker, c *call) {
		c.Path, c.Mode = p.fresh(c), one(p, uint32(0o777), 0o777, 0o755, 0o1777, 0o2775, 0o700)
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, unix.Mkdirat(h.at(c), c.Path, c.Mode)
	}},
	{"rmdir", 3, func(p *picker, c *call) { c.Path = p.dir(c) }, func(h *hand, c *call) (answer, error) {
		return answer{}, unix.Unlinkat(h.at(c), c.Path, unix.AT_REMOVEDIR)
	}},
	{"unlink", 5, func(p *picker, c *call) { c.Path = p.any(c) }, func(h *hand, c *call) (answer, error) {
		return answer{}, asOwner(h.at(c), c.Path, func() error { return unix.Unlinkat(h.at(c), c.Path, 0) })
	}},
	{"rename", 10, func(p *picker, c *call) {
		c.Path, c.Other, c.Flags = p.any(c), p.fresh(c), few(p, unix.RENAME_NOREPLACE, unix.RENAME_EXCHANGE,
			unix.RENAME_WHITEOUT)
		switch p.IntN(4) {
		case 0:
			c.Other = p.any(c)
		case 1:
			c.Path, c.Other = p.dir(c), p.dir(c)
		}
	}, (*hand).rename},
	{"link", 5, func(p *picker, c *call) {
		c.Path, c.Other, c.Flags = p.any(c), p.fresh(c), few(p, unix.AT_SYMLINK_FOLLOW)
	}, func(h *hand, c *call) (answer, error) {
		ask(h.at(c), c.Path) // otherwise the kernel may use a cached mode
		return answer{}, asOwner(h.at(c), c.Path, func() error {
			return unix.Linkat(h.at(c), c.Path, h.at(c), c.Other, c.Flags)
		})
	}},
	{"linkopen", 3, func(p *picker, c *call) { c.Path, c.Slot = p.fresh(c), p.slot(c, slotFile) },
		func(h *hand, c *call) (answer, error) {
			if h.fds[c.Slot] < 0 {
				return answer{}, unix.EBADF
			}
			if c.User != 0 { // must be the owner
				learn(h.fds[c.Slot])
			}
			from := fmt.Sprint("/proc/self/fd/", h.fds[c.Slot])
			return answer{}, unix.Linkat(unix.AT_FDCWD, from, h.at(c), c.Path, unix.AT_SYMLINK_FOLLOW)
		}},
	{"symlink", 3, func(p *picker, c *call) {
		c.Path, c.Other = p.fresh(c), one(p, "a", "b", "a/b", "c", "a/c", "no", "", strings.Repeat("x/", 1000),
			strings.Repeat("y", 4095), strings.Repeat("z", 4096))
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, unix.Symlinkat(c.Other, h.at(c), c.Path)
	}},
	{"readlink", 2, func(p *picker, c *call) { c.Path = p.existing(c, p.links) },
		func(h *hand, c *call) (answer, error) {
			b := make([]byte, 5000)
			n, err := unix.Readlinkat(h.at(c), c.Path, b)
			return answer{Data: b[:max(n, 0)]}, err
		}},
	{"mknod", 2, func(p *picker, c *call) {
		c.Path, c.Mode = p.fresh(c), one(p, uint32(unix.S_IFIFO), unix.S_IFSOCK, unix.S_IFREG, unix.S_IFCHR,
			unix.S_IFBLK, 0)|p.Uint32N(0o1000)
		if t := c.Mode & unix.S_IFMT; t == unix.S_IFCHR || t == unix.S_IFBLK { // no device has such a number
			c.Off = int(unix.Mkdev(4000+p.Uint32N(96), p.Uint32N(1<<20)))
		}
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, unix.Mknodat(h.at(c), c.Path, c.Mode, c.Off)
	}},
	{"list", 6, func(p *picker, c *call) { c.Path = p.dir(c) }, func(h *hand, c *call) (answer, error) {
		fd, err := unix.Openat(h.at(c), c.Path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return answer{}, err
		}
		defer unix.Close(fd)
		return list(fd)
	}},
	{"listopen", 4, func(p *picker, c *call) { c.Slot = p.slot(c, slotDir) }, func(h *hand, c *call) (answer, error) {
		return list(h.fds[c.Slot])
	}},
	{"tree", 1, func(*picker, *call) {}, func(*hand, *call) (answer, error) { return walk(), nil }},
}

// rename retries if the kernel still caches the old owner of an open file: see
// doc/reference/semantics.md.
func (h *hand) rename(c *call) (answer, error) {
	at := h.at(c)
	err := unix.Renameat2(at, c.Path, at, c.Other, uint(c.Flags))
	if err == unix.EPERM {
		var st unix.Stat_t
		_, _ = unix.Fstatat(at, c.Path, &st, 0), unix.Fstatat(at, c.Other, &st, 0)
		err = unix.Renameat2(at, c.Path, at, c.Other, uint(c.Flags))
	}
	return answer{}, err
}

// list reads an open directory from its beginning.
func list(fd int) (a answer, err error) {
	if _, err := unix.Seek(fd, 0, unix.SEEK_SET); err != nil {
		return a, err
	}
	if fd, err = unix.Dup(fd); err != nil {
		return a, err
	}
	f := os.NewFile(uintptr(fd), "")
	defer f.Close()
	names, err := f.ReadDir(-1)
	_, _ = unix.Seek(fd, 0, unix.SEEK_SET) // the meaning of other offsets differs between file systems
	for _, e := range names {
		a.Nodes = append(a.Nodes, node{Path: e.Name(), Text: e.Type().String()})
	}
	return a, err
}

// walk reads everything below the working directory. An error with an existing path becomes the
// text of its node.
func walk() (a answer) {
	queue := []string{"."}
	for len(queue) > 0 {
		path := queue[0]
		queue = queue[1:]
		var st unix.Stat_t
		err := unix.Lstat(path, &st)
		n := nodeOf(path, &st)
		if err == nil {
			n.Text, err = contents(path, st.Mode)
		}
		if err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			var names []os.DirEntry
			names, err = os.ReadDir(path)
			for _, e := range names {
				queue = append(queue, path+"/"+e.Name())
			}
		}
		if err != nil {
			n.Text = err.Error()
		}
		a.Nodes = append(a.Nodes, n)
	}
	return a
}

func nodeOf(path string, st *unix.Stat_t) node {
	return node{
		Path: path, Ino: st.Ino, Nlink: st.Nlink, Rdev: st.Rdev, Mode: st.Mode, UID: st.Uid, GID: st.Gid, Size: st.Size,
		Atime: st.Atim.Nano(), Mtime: st.Mtim.Nano(), Ctime: st.Ctim.Nano(),
	}
}

// contents describes the data of a file or link, and the xattrs.
func contents(path string, mode uint32) (text string, err error) {
	var data []byte
	switch mode & unix.S_IFMT {
	case unix.S_IFREG:
		data, err = os.ReadFile(path)
	case unix.S_IFLNK:
		var target string
		target, err = os.Readlink(path)
		data = []byte(target)
	}
	if err != nil {
		return "", err
	}
	text = digest(data)
	names, err := attrNames(func(b []byte) (int, error) { return unix.Llistxattr(path, b) })
	for _, name := range names {
		val := make([]byte, 1<<16)
		n, err := unix.Lgetxattr(path, name, val)
		if err != nil {
			return "", fmt.Errorf("getxattr %s, which is listed: %w", name, err)
		}
		text += " " + short(name) + "=" + digest(val[:n])
	}
	return text, err
}
