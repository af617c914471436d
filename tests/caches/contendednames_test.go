// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestNamesInContendedDirectory: a name that comes in any way to a directory that mounts use in
// turn follows the changes of the other mount.
func TestNamesInContendedDirectory(t *testing.T) {
	nodes := NewCluster(t, 2)
	here, there := nodes[0], nodes[1]
	write := func(path string) error { return os.WriteFile(path, nil, 0o644) }
	outside := func(then func(from string) error) error {
		from := here.On("quiet/new")
		if err := write(from); err != nil {
			return err
		}
		return then(from)
	}
	ways := map[string]func(path string) error{
		"create":  write,
		"mkdir":   func(path string) error { return os.Mkdir(path, 0o755) },
		"mknod":   func(path string) error { return unix.Mkfifo(path, 0o644) },
		"symlink": func(path string) error { return os.Symlink("x", path) },
		"link": func(path string) error {
			return outside(func(from string) error { return os.Link(from, path) })
		},
		"rename": func(path string) error {
			return outside(func(from string) error { return os.Rename(from, path) })
		},
		"exchange": func(path string) error {
			NoError(t, "create", write(path))
			return outside(func(from string) error {
				return unix.Renameat2(unix.AT_FDCWD, path, unix.AT_FDCWD, from, unix.RENAME_EXCHANGE)
			})
		},
		"list": func(path string) error {
			NoError(t, "create", write(there.On(path[len(here.Mnt):])))
			_, err := os.ReadDir(here.On("busy"))
			return err
		},
	}
	Within(t, nodes, time.Minute, func() {
		for _, dir := range []string{"busy", "quiet"} {
			NoError(t, "mkdir", os.Mkdir(here.On(dir), 0o755))
		}
		for way, arrive := range ways {
			for i := range 6 {
				NoError(t, "create", write(nodes[i%2].On(fmt.Sprint("busy/", way, i))))
			}
			name, moved := "busy/"+way, "busy/"+way+".moved"
			NoError(t, way, arrive(here.On(name)))
			// The kernel keeps the name of an open file when it is asked to forget unused inodes.
			fd, err := unix.Open(here.On(name), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
			if !NoError(t, way, err) {
				continue
			}
			if _, err := os.Lstat(here.On(moved)); !os.IsNotExist(err) {
				t.Errorf("%s: the new name before the rename: %v", way, err)
			}
			NoError(t, "rename", os.Rename(there.On(name), there.On(moved)))
			if _, err := os.Lstat(here.On(name)); !os.IsNotExist(err) {
				t.Errorf("%s: the old name after the rename: %v", way, err)
			}
			_, err = os.Lstat(here.On(moved))
			NoError(t, way+": the new name after the rename", err)
			unix.Close(fd)
		}
	})
}
