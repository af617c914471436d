// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestNamesInContendedDirectory: a name that comes in any way to a directory that mounts use in
// turn follows the changes of the other mount.
func TestNamesInContendedDirectory(t *testing.T) {
	nodes := newCluster(t, 2)
	here, there := nodes[0], nodes[1]
	write := func(path string) error { return os.WriteFile(path, nil, 0o644) }
	outside := func(then func(from string) error) error {
		from := here.on("quiet/new")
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
			noError(t, "create", write(path))
			return outside(func(from string) error {
				return unix.Renameat2(unix.AT_FDCWD, path, unix.AT_FDCWD, from, unix.RENAME_EXCHANGE)
			})
		},
		"list": func(path string) error {
			noError(t, "create", write(there.on(path[len(here.mnt):])))
			_, err := os.ReadDir(here.on("busy"))
			return err
		},
	}
	within(t, nodes, time.Minute, func() {
		for _, dir := range []string{"busy", "quiet"} {
			noError(t, "mkdir", os.Mkdir(here.on(dir), 0o755))
		}
		for way, arrive := range ways {
			for i := range 6 {
				noError(t, "create", write(nodes[i%2].on(fmt.Sprint("busy/", way, i))))
			}
			name, moved := "busy/"+way, "busy/"+way+".moved"
			noError(t, way, arrive(here.on(name)))
			// The kernel keeps the name of an open file when it is asked to forget unused inodes.
			fd, err := unix.Open(here.on(name), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
			if !noError(t, way, err) {
				continue
			}
			if _, err := os.Lstat(here.on(moved)); !os.IsNotExist(err) {
				t.Errorf("%s: the new name before the rename: %v", way, err)
			}
			noError(t, "rename", os.Rename(there.on(name), there.on(moved)))
			if _, err := os.Lstat(here.on(name)); !os.IsNotExist(err) {
				t.Errorf("%s: the old name after the rename: %v", way, err)
			}
			_, err = os.Lstat(here.on(moved))
			noError(t, way+": the new name after the rename", err)
			unix.Close(fd)
		}
	})
}
