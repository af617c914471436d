// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// modelInode is what a user expects of an inode. Hard links share one.
type modelInode struct {
	mode  fs.FileMode
	uid   int
	data  string // or the target of a link
	xattr string
	mtime int64 // of a regular file, in nanoseconds
}

const modelXattr = "user.note"

func (n modelInode) describe(links int) string {
	if n.mode.IsDir() {
		return fmt.Sprintf("%v uid=%d xattr=%q", n.mode, n.uid, n.xattr)
	}
	return fmt.Sprintf("%v uid=%d xattr=%q links=%d mtime=%d size=%d sum=%.6x",
		n.mode, n.uid, n.xattr, links, n.mtime, len(n.data), sha256.Sum256([]byte(n.data)))
}

// modelUser works in one directory, and keeps a model of it that never reads from the volume.
type modelUser struct {
	rng   *rand.Rand
	home  string
	names map[string]*modelInode // keyed by the path from the root
}

func (u modelUser) clone() modelUser {
	clones := make(map[*modelInode]*modelInode)
	u.names = maps.Clone(u.names)
	for name, n := range u.names {
		if clones[n] == nil {
			clones[n] = new(*n)
		}
		u.names[name] = clones[n]
	}
	return u
}

// pick returns a name of some type, or "".
func (u modelUser) pick(kind fs.FileMode) string {
	list := slices.DeleteFunc(slices.Sorted(maps.Keys(u.names)), func(name string) bool {
		return u.names[name].mode.Type() != kind
	})
	if len(list) == 0 {
		return ""
	}
	return list[u.rng.IntN(len(list))]
}

func (u modelUser) freshName() string {
	return fmt.Sprintf("%s/%x", u.pick(fs.ModeDir), u.rng.Uint64()>>16)
}

func (u modelUser) mkdir(mnt, name string) error {
	u.names[name] = &modelInode{mode: fs.ModeDir | 0o700}
	return os.Mkdir(filepath.Join(mnt, name), 0o700)
}

// write replaces all from an offset on, which may leave a hole.
func (u modelUser) write(mnt, name string, off int) error {
	if u.names[name] == nil {
		u.names[name] = &modelInode{mode: 0o600}
	}
	n, path := u.names[name], filepath.Join(mnt, name)
	data := make([]byte, u.rng.IntN(1<<u.rng.IntN(21)))
	for i := range data {
		data[i] = byte(u.rng.Uint32())
	}
	n.data = (n.data + string(make([]byte, off)))[:off] + string(data)
	n.mtime = u.rng.Int64N(1e18)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, int64(off))
	return errors.Join(err, f.Truncate(int64(len(n.data))), f.Close(),
		os.Chtimes(path, time.Time{}, time.Unix(0, n.mtime)))
}

// move renames a file or a tree, or removes it if to is empty.
func (u modelUser) move(mnt, from, to string) error {
	if from == u.home || strings.HasPrefix(to, from+"/") || u.names[from] == u.names[to] {
		return nil
	}
	for name, n := range maps.Clone(u.names) {
		if name == from || strings.HasPrefix(name, from+"/") {
			delete(u.names, name)
			if to != "" {
				u.names[to+name[len(from):]] = n
			}
		}
	}
	if to == "" {
		return os.RemoveAll(filepath.Join(mnt, from))
	}
	return os.Rename(filepath.Join(mnt, from), filepath.Join(mnt, to))
}

func (u modelUser) setAttributes(mnt, name string) error {
	n, path := u.names[name], filepath.Join(mnt, name)
	n.mode = n.mode.Type() | fs.FileMode(u.rng.IntN(0o1000))
	n.uid = 1000 + u.rng.IntN(3)
	n.xattr = fmt.Sprint(u.rng.Uint32())
	return errors.Join(os.Chmod(path, n.mode), os.Chown(path, n.uid, -1),
		unix.Setxattr(path, modelXattr, []byte(n.xattr), 0))
}

// step makes one random change, or reads a file.
func (u modelUser) step(mnt string) error {
	file, dir := u.pick(0), u.pick(fs.ModeDir)
	fresh := u.freshName()
	create := func() error { return u.write(mnt, fresh, 0) }
	if file == "" {
		return create()
	}
	steps := []func() error{
		create, create, create, create, create,
		func() error { return u.write(mnt, file, 0) },
		func() error { return u.write(mnt, file, len(u.names[file].data)) },
		func() error { return u.write(mnt, file, u.rng.IntN(300_000)) },
		func() error { return errors.Join(u.mkdir(mnt, fresh), u.mkdir(mnt, fresh+"/sub")) },
		func() error { return u.move(mnt, file, fresh) },
		func() error { return u.move(mnt, file, u.pick(0)) },
		func() error { return u.move(mnt, file, "") },
		func() error { return u.move(mnt, dir, []string{fresh, fresh, ""}[u.rng.IntN(3)]) },
		func() error { return u.setAttributes(mnt, file) },
		func() error { return u.setAttributes(mnt, dir) },
		func() error {
			u.names[fresh] = u.names[file]
			return os.Link(filepath.Join(mnt, file), filepath.Join(mnt, fresh))
		},
		func() error {
			u.names[fresh] = &modelInode{mode: fs.ModeSymlink | 0o777, data: file}
			return os.Symlink(file, filepath.Join(mnt, fresh))
		},
		func() error {
			data, err := os.ReadFile(filepath.Join(mnt, file))
			if err == nil && string(data) != u.names[file].data {
				err = fmt.Errorf("%s has wrong data on %s", file, mnt)
			}
			return err
		},
	}
	return steps[u.rng.IntN(len(steps))]()
}

// describeInode is [modelInode.describe] for a real inode.
func describeInode(path string) (string, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return "", err
	}
	st := info.Sys().(*syscall.Stat_t)
	n := modelInode{mode: info.Mode(), uid: int(st.Uid)}
	buf := make([]byte, 64)
	if size, err := unix.Lgetxattr(path, modelXattr, buf); err == nil {
		n.xattr = string(buf[:size])
	}
	switch n.mode.Type() {
	case fs.ModeSymlink:
		n.data, err = os.Readlink(path)
	case 0:
		buf, err = os.ReadFile(path)
		n.data = string(buf)
		n.mtime = info.ModTime().UnixNano()
	}
	return n.describe(int(st.Nlink)), err
}

var errNotModel = errors.New("the files differ from the model")

// compareWithModel reads all of a mount.
func compareWithModel(mnt string, users []modelUser) error {
	want, links := make(map[string]*modelInode), make(map[*modelInode]int)
	for _, u := range users {
		for name, n := range u.names {
			want[filepath.Join(mnt, name)] = n
			links[n]++
		}
	}
	var lines []string
	err := filepath.WalkDir(mnt, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == mnt {
			return err
		}
		if e.Name() == ".scoutfs-archive" {
			return fs.SkipDir
		}
		got, err := describeInode(path)
		if n := want[path]; n == nil {
			lines = append(lines, path+" should not exist")
		} else if got != n.describe(links[n]) {
			lines = append(lines, fmt.Sprintf("%s has %s, want %s", path, got, n.describe(links[n])))
		}
		delete(want, path)
		return err
	})
	for path := range want {
		lines = append(lines, path+" is missing")
	}
	if err != nil || lines == nil {
		return err
	}
	return fmt.Errorf("%w in %d names:\n%s", errNotModel, len(lines), strings.Join(lines[:min(len(lines), 8)], "\n"))
}
