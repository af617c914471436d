// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
	"scoutfs/volume"
)

// Patience is how long a call of a [User] waits for offline data or space. Then it fails with
// EINTR.
const Patience = time.Hour

// User works on a volume by paths from its root, such as "dir/file". It follows no symbolic link,
// and no permission is checked. An error fails the test, except within [User.Try] and [User.Go].
type User struct {
	host     *Host
	uid, gid uint32
	patience time.Duration // 0: Patience
	t        interface {
		Helper()
		Fatal(...any)
	}
}

// As returns a user whose new files have this owner.
func (u User) As(uid, gid uint32) User {
	u.uid, u.gid = uid, gid
	return u
}

// Within returns a user whose calls wait no longer than d.
func (u User) Within(d time.Duration) User {
	u.patience = d
	return u
}

// program takes the place of the test in [User.Go].
type program struct{ err error }

func (*program) Helper() {}

func (p *program) Fatal(args ...any) {
	p.err = args[0].(error)
	runtime.Goexit()
}

// Go runs fn in the background until its first error, which the channel then has.
func (u User) Go(fn func(u User)) <-chan error {
	p, done := new(program), make(chan error, 1)
	u.t = p
	go func() {
		defer func() { done <- p.err }()
		fn(u)
	}()
	return done
}

// Try runs fn until its first error, and returns that.
func (u User) Try(fn func(u User)) error { return <-u.Go(fn) }

func (u User) do(op, name string, fn func(r *request) error) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(u.host.ctx, cmp.Or(u.patience, Patience))
	defer cancel()
	if err := u.host.syscall(ctx, volume.Caller{UID: u.uid, GID: u.gid, Atime: volume.AtimeRelative}, fn); err != nil {
		u.t.Fatal(fmt.Errorf("%s %s on %s: %w", op, name, u.host.Name, err))
	}
}

// on is do with the inode of a path.
func (u User) on(op, name string, fn func(r *request, a volume.Attr) error) {
	u.t.Helper()
	u.do(op, name, func(r *request) error {
		a, err := r.walk(name, false)
		if err != nil {
			return err
		}
		return fn(r, a)
	})
}

// in is do with the directory and the last name of a path. It makes the directories that are
// missing.
func (u User) in(op, name string, fn func(r *request, dir format.Ino, base string) error) {
	u.t.Helper()
	u.do(op, name, func(r *request) error {
		dir, err := r.walk(path.Dir(name), true)
		if err != nil {
			return err
		}
		return fn(r, dir.Ino, path.Base(name))
	})
}

// walk finds a path. With mkdir it makes what is missing as directories.
func (r *request) walk(name string, mkdir bool) (a volume.Attr, err error) {
	if name = path.Clean(name); name == "." {
		return r.Getattr(r.c, format.RootIno)
	}
	dir, err := r.walk(path.Dir(strings.TrimLeft(name, "/")), mkdir)
	switch {
	case err != nil:
		return a, err
	case mkdir:
		return r.create(dir.Ino, path.Base(name), syscall.S_IFDIR|0o755)
	}
	return r.lookup(dir.Ino, path.Base(name))
}

// create finds a name, and makes it if it is missing.
func (r *request) create(dir format.Ino, name string, mode uint32) (a volume.Attr, err error) {
	for err = syscall.EEXIST; err == syscall.EEXIST; {
		if a, err = r.lookup(dir, name); err == syscall.ENOENT {
			a, err = r.mknod(dir, name, mode, 0)
		}
	}
	return a, err
}

func (r *request) truncate(ino format.Ino, size int64) error {
	unlock, err := r.lock(ino)
	if err != nil {
		return err
	}
	defer unlock()
	s := volume.SetAttr{Valid: volume.SetSize | volume.SetMtime | volume.SetMtimeNow, Size: uint64(size)}
	_, err = r.Setattr(r.c, ino, &s)
	return err
}

// toFile is do with a file, which it makes if it is missing, and its directories too.
func (u User) toFile(op, name string, fn func(r *request, a volume.Attr) error) {
	u.t.Helper()
	u.in(op, name, func(r *request, dir format.Ino, base string) error {
		a, err := r.create(dir, base, syscall.S_IFREG|0o644)
		if err != nil {
			return err
		}
		return fn(r, a)
	})
}

// Write replaces the contents of a file. It makes the file and its directories if they are missing.
func (u User) Write(name string, data []byte) {
	u.t.Helper()
	u.toFile("write", name, func(r *request, a volume.Attr) error {
		if a.Size > 0 {
			if err := r.truncate(a.Ino, 0); err != nil {
				return err
			}
		}
		return r.write(a.Ino, data, 0, 0)
	})
}

// WriteAt writes at an offset. It makes what is missing, as Write does.
func (u User) WriteAt(name string, data []byte, off int64) {
	u.t.Helper()
	u.toFile("write", name, func(r *request, a volume.Attr) error { return r.write(a.Ino, data, off, 0) })
}

// Append writes at the end. It makes what is missing, as Write does.
func (u User) Append(name string, data []byte) {
	u.t.Helper()
	u.toFile("append to", name, func(r *request, a volume.Attr) error {
		return r.write(a.Ino, data, 0, volume.WriteAppend)
	})
}

// Truncate sets the size. It makes what is missing, as Write does.
func (u User) Truncate(name string, size int64) {
	u.t.Helper()
	u.toFile("truncate", name, func(r *request, a volume.Attr) error { return r.truncate(a.Ino, size) })
}

// Read returns the contents of a file. It waits for offline data.
func (u User) Read(name string) (data []byte) {
	u.t.Helper()
	u.on("read", name, func(r *request, a volume.Attr) (err error) {
		data, err = r.read(a.Ino, 0, int64(a.Size))
		return err
	})
	return data
}

// ReadAt returns up to n bytes from an offset. It waits for offline data.
func (u User) ReadAt(name string, off, n int64) (data []byte) {
	u.t.Helper()
	u.on("read", name, func(r *request, a volume.Attr) (err error) { data, err = r.read(a.Ino, off, n); return err })
	return data
}

// Mkdir makes a directory and those above it.
func (u User) Mkdir(name string) {
	u.t.Helper()
	u.do("mkdir", name, func(r *request) error { _, err := r.walk(name, true); return err })
}

// Symlink makes a symbolic link.
func (u User) Symlink(target, name string) {
	u.t.Helper()
	u.in("symlink", name, func(r *request, dir format.Ino, base string) error {
		_, err := r.entry(r.Symlink(r.c, dir, base, target))
		return err
	})
}

// Readlink returns the target of a symbolic link.
func (u User) Readlink(name string) (target string) {
	u.t.Helper()
	u.on("readlink", name, func(r *request, a volume.Attr) (err error) {
		target, err = r.Readlink(r.c, a.Ino)
		return err
	})
	return target
}

// Link makes a hard link.
func (u User) Link(old, name string) {
	u.t.Helper()
	u.in("link "+old+" to", name, func(r *request, dir format.Ino, base string) error {
		a, err := r.walk(old, false)
		if err != nil {
			return err
		}
		return r.link(a.Ino, dir, base)
	})
}

// Rename moves a name, and replaces what has the new one.
func (u User) Rename(old, name string) {
	u.t.Helper()
	u.in("rename "+old+" to", name, func(r *request, dir format.Ino, base string) error {
		from, err := r.walk(path.Dir(old), false)
		if err != nil {
			return err
		}
		return r.rename(from.Ino, path.Base(old), dir, base, 0)
	})
}

// Remove removes a name, and all that is below it.
func (u User) Remove(name string) {
	u.t.Helper()
	if st := u.Stat(name); st.Type() == syscall.S_IFDIR {
		for _, entry := range u.List(name) {
			u.Remove(path.Join(name, entry))
		}
	}
	u.in("remove", name, (*request).remove)
}

// List returns the sorted names in a directory.
func (u User) List(name string) (names []string) {
	u.t.Helper()
	u.on("list", name, func(r *request, a volume.Attr) error {
		return r.ReadDir(r.c, a.Ino, 2, func(e *volume.DirEntry) bool {
			names = append(names, string(e.Name))
			return true
		})
	})
	slices.Sort(names)
	return names
}

// Stat returns the attributes. Unlike a real program it sees the data version without a commit.
func (u User) Stat(name string) (attrs client.Attrs) {
	u.t.Helper()
	u.on("stat", name, func(_ *request, a volume.Attr) error { attrs = client.AttrsOf(a.Ino, &a.Inode); return nil })
	return attrs
}

// Exists reports whether a path is there.
func (u User) Exists(name string) (found bool) {
	u.t.Helper()
	u.do("stat", name, func(r *request) error {
		_, err := r.walk(name, false)
		if found = err == nil; err == syscall.ENOENT || err == syscall.ENOTDIR {
			return nil
		}
		return err
	})
	return found
}

// Chown sets the owner and the group.
func (u User) Chown(name string, uid, gid uint32) {
	u.t.Helper()
	u.on("chown", name, func(r *request, a volume.Attr) error { return r.chown(a.Ino, uid, gid) })
}

// Chmod sets the permission bits.
func (u User) Chmod(name string, mode uint32) {
	u.t.Helper()
	u.on("chmod", name, func(r *request, a volume.Attr) error {
		return r.setattr(a.Ino, volume.SetAttr{Valid: volume.SetMode, Mode: mode})
	})
}

// Touch sets atime and mtime.
func (u User) Touch(name string, t time.Time) {
	u.t.Helper()
	at := client.Time{t.Unix(), int64(t.Nanosecond())}
	u.on("touch", name, func(r *request, a volume.Attr) error { return r.setTimes(a.Ino, at, at) })
}

// SetXattr sets an xattr.
func (u User) SetXattr(name, xattr, value string) {
	u.t.Helper()
	u.on("set "+xattr+" of", name, func(r *request, a volume.Attr) error {
		return r.Setxattr(r.c, a.Ino, xattr, append([]byte{}, value...), 0)
	})
}

// RemoveXattr removes an xattr.
func (u User) RemoveXattr(name, xattr string) {
	u.t.Helper()
	u.on("remove "+xattr+" of", name, func(r *request, a volume.Attr) error { return r.Removexattr(r.c, a.Ino, xattr) })
}

// Xattrs returns all xattrs, the hidden ones too.
func (u User) Xattrs(name string) map[string]string {
	u.t.Helper()
	all := make(map[string]string)
	u.on("list the xattrs of", name, func(r *request, a volume.Attr) error {
		list, err := r.xattrs(a.Ino, true)
		for _, x := range list {
			all[x.Name] = string(x.Value)
		}
		return err
	})
	return all
}

// Sync is fsync, which usually writes a record.
func (u User) Sync() {
	u.t.Helper()
	u.do("sync", ".", func(r *request) error { return r.Fsync(r.c, 0) })
}

// SyncAll is syncfs, which commits.
func (u User) SyncAll() {
	u.t.Helper()
	u.do("sync", ".", func(r *request) error { return r.Commit(r.c) })
}

// Do calls fn with the mount and the inode of a path, for what has no method here.
func (u User) Do(name string, fn func(v *volume.Volume, c *volume.Caller, ino format.Ino) error) {
	u.t.Helper()
	u.on("use", name, func(r *request, a volume.Attr) error { return fn(r.Volume, r.c, a.Ino) })
}

// Rot commits, and inverts a byte of a file on the data device. ENXIO if the byte is not there.
func (u User) Rot(name string, off int64) {
	u.t.Helper()
	u.host.Mount.Of.Data.Corrupt(u.Place(name, off), 1)
}

// ReadUnchecked is [User.Read] for an online file that may be damaged.
func (u User) ReadUnchecked(name string) (data []byte) {
	u.t.Helper()
	u.on("read", name, func(r *request, a volume.Attr) error {
		data = make([]byte, a.Size)
		_, err := r.ReadUnchecked(r.c, a.Ino, 0, 0, data)
		return err
	})
	return data
}

// Place commits, and returns where a byte of a file is on the data device.
func (u User) Place(name string, off int64) (at int64) {
	u.t.Helper()
	u.SyncAll()
	u.on("find", name, func(r *request, a volume.Attr) error {
		iblock := uint64(off) / format.SmallSize
		list, err := r.Extents(r.c, a.Ino, iblock, 1)
		if err != nil {
			return err
		}
		if len(list) == 0 || list[0].Iblock > iblock || list[0].Flags != 0 {
			return syscall.ENXIO
		}
		blkno := uint64(list[0].Blkno) + iblock - list[0].Iblock
		at = int64(blkno)*format.SmallSize + off%format.SmallSize
		return nil
	})
	return at
}

// PolicyFile is the path of the policy.
const PolicyFile = container.Dir + "/" + state.PolicyFile

// EditPolicy replaces texts in the policy file: the first by the second, the third by the fourth,
// and so on. It is an error if a text is not there. The new file appears whole.
func (u User) EditPolicy(oldNew ...string) {
	u.t.Helper()
	text := string(u.Read(PolicyFile))
	for pair := range slices.Chunk(oldNew, 2) {
		if !strings.Contains(text, pair[0]) {
			u.t.Fatal(fmt.Errorf("the policy does not contain %q", pair[0]))
		}
		text = strings.ReplaceAll(text, pair[0], pair[1])
	}
	u.Write(PolicyFile+".new", []byte(text))
	u.Rename(PolicyFile+".new", PolicyFile)
}
