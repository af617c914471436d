// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/internal/client"
)

// join joins two paths without cleaning them, since a part can be a symbolic link.
func join(dir, name string) string {
	if dir == "" || name == "" {
		return dir + name
	}
	return strings.TrimSuffix(dir, "/") + "/" + name
}

// split splits a clean relative path. The directory of a single name is "".
func split(path string) (dir, name string) {
	i := strings.LastIndexByte(path, '/')
	return path[:max(i, 0)], path[i+1:]
}

func isWithin(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return dir == "." || ok && (rest == "" || rest[0] == '/')
}

func openAt(dir int, name string, flags int) (int, error) {
	return unix.Openat(dir, name, flags|unix.O_CLOEXEC|unix.O_NOCTTY, 0)
}

// procPath names the inode of a descriptor, for the calls that refuse one with O_PATH.
func procPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// eachName lists an open directory, until fn returns false. It closes the descriptor.
func eachName(fd int, fn func(fs.DirEntry) bool) error {
	dir := os.NewFile(uintptr(fd), procPath(fd))
	defer dir.Close()
	for {
		list, err := dir.ReadDir(100_000)
		if slices.ContainsFunc(list, func(d fs.DirEntry) bool { return !fn(d) }) || err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// isOnVolume reports whether an open file or directory belongs to a ScoutFS mount.
func isOnVolume(fd int) bool {
	var st unix.Statfs_t
	if unix.Fstatfs(fd, &st) != nil || st.Type != unix.FUSE_SUPER_MAGIC {
		return false
	}
	_, err := client.File{Fd: fd}.StatMore()
	return err == nil
}

// volumes remembers [isOnVolume] for each device.
type volumes map[uint64]bool

func (v volumes) has(dev uint64, fd int) bool {
	if _, ok := v[dev]; !ok {
		v[dev] = isOnVolume(fd)
	}
	return v[dev]
}

// cursor opens the directories below a top one name at a time, and keeps those of the last path
// open. So paths can have any length, and a symbolic link that takes a directory's place leads
// nowhere.
type cursor struct {
	top           int
	followsAll    bool
	followsInside bool // it follows the links that stay below the top
	names         []string
	fds           []int
}

// at returns a descriptor with O_PATH, which is valid until the next call.
func (c *cursor) at(dir string) (fd int, err error) {
	fd = c.top
	for depth, rest := 0, dir; rest != ""; depth++ {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		if depth < len(c.names) && c.names[depth] == name {
			fd = c.fds[depth]
			continue
		}
		c.closeFrom(depth)
		fd, err = openAt(fd, name, unix.O_PATH|unix.O_DIRECTORY|noFollowUnless(c.followsAll))
		if err == unix.ENOTDIR && c.followsInside {
			fd, err = unix.Openat2(c.top, dir[:len(dir)-len(rest)], &unix.OpenHow{
				Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH,
			})
		}
		if err == unix.EXDEV {
			err = errors.New("a symbolic link in its path leads out of the directory")
		}
		if err != nil {
			return -1, err
		}
		c.names = append(c.names, name)
		c.fds = append(c.fds, fd)
	}
	return fd, nil
}

// parent is [cursor.at] for the directory that has a path.
func (c *cursor) parent(path string) (fd int, name string, err error) {
	dir, name := split(path)
	fd, err = c.at(dir)
	return fd, name, err
}

func (c *cursor) open(path string, flags int) (int, error) {
	dir, name, err := c.parent(path)
	if err != nil {
		return -1, err
	}
	return openAt(dir, name, flags|noFollowUnless(c.followsAll))
}

func (c *cursor) closeFrom(depth int) {
	for _, fd := range c.fds[depth:] {
		unix.Close(fd)
	}
	c.names = c.names[:depth]
	c.fds = c.fds[:depth]
}

func noFollowUnless(follows bool) int {
	if follows {
		return 0
	}
	return unix.O_NOFOLLOW
}
