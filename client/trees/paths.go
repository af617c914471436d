// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"cmp"
	"errors"
	"path"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/client"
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

// parentOf returns the directory that has the last name of any path.
func parentOf(name string) string {
	dir, _ := path.Split(strings.TrimRight(name, "/"))
	return cmp.Or(dir, ".")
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

// isOnVolume reports whether an open file or directory belongs to a ScoutFS mount.
func isOnVolume(fd int) bool {
	if !isOnFUSE(fd) {
		return false
	}
	_, err := client.File{Fd: fd}.StatMore()
	return err == nil
}

func isOnFUSE(fd int) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(fd, &st) == nil && st.Type == unix.FUSE_SUPER_MAGIC
}

// volumes is what a command knows of the mounts that it uses. Several goroutines may use it.
type volumes struct {
	isVolume sync.Map // the result of isOnVolume for each device
	refusal  sync.Once
}

func (v *volumes) has(dev uint64, fd int) bool {
	is, ok := v.isVolume.Load(dev)
	if !ok {
		is, _ = v.isVolume.LoadOrStore(dev, isOnVolume(fd))
	}
	return is.(bool)
}

// refuses reports whether the error of a tree call on fd says that no such call will work. The
// first time it tells the user why.
func (v *volumes) refuses(err error, fd int, o Observer) bool {
	if err != unix.ENOTTY {
		return false
	}
	v.refusal.Do(func() {
		why := client.File{Fd: fd}.WhyNoTreeCalls()
		o.Warn(errors.New("the volume takes one file at a time, which is slower, because " + why))
	})
	return true
}

// cursor opens the directories below a top one name at a time, and keeps those of the last path
// open. So paths can have any length, and a symbolic link that takes a directory's place leads
// nowhere.
type cursor struct {
	top           int
	followsAll    bool
	followsInside bool     // it follows the links that stay below the top
	commits       *commits // it gets each directory; nil for a cursor that only reads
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
		if c.commits != nil {
			c.commits.note(fd)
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
