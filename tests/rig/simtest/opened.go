// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	"scoutfs/volume"
)

// The calls of [mount] that go through the kernel's inode, and so wait for its lock.

func (v mount) opened(op string, ino format.Ino, name string, fn func(r *request) error) error {
	return v.call(op, ino, name, func(r *request) error {
		if err := r.open(ino); err != nil {
			return err
		}
		return fn(r)
	})
}

func (v mount) Release(ino format.Ino, version uint64, size int64) error {
	return v.opened("Release", ino, "", func(r *request) error {
		if size == 0 {
			return nil
		}
		return r.Release(r.c, ino, 0, wholeBlocks(size), version)
	})
}

func (v mount) Lookup(dir format.Ino, name string) (client.Stat, error) {
	return get(v, "Lookup", dir, name, func(r *request) (client.Stat, error) {
		a, err := r.lookup(dir, name)
		st := client.AttrsOf(a.Ino, &a.Inode).Stat
		st.Size = int64(a.Length())
		return st, err
	})
}

// readDir returns the entries from *pos on, as many as one getdents(2) of [client.Mount] does.
func (r *request) readDir(dir format.Ino, listing *volume.Listing, pos *uint64) (list []client.DirEntry, _ error) {
	if err := r.openDir(dir); err != nil {
		return nil, err
	}
	room := 16 << 10
	r.c.Listing = listing
	err := r.ReadDir(r.c, dir, *pos, func(e *volume.DirEntry) bool {
		if room -= (len(e.Name) + 27) &^ 7; room < 0 {
			return false
		}
		if *pos = e.Pos + 1; e.Pos > 1 {
			list = append(list, client.DirEntry{Name: string(e.Name), Ino: e.Ino, Type: uint32(e.Type) << 12})
		}
		return true
	})
	return list, err
}

func (v mount) ReadDir(dir format.Ino, fn func(client.DirEntry) error) error {
	var listing volume.Listing
	for pos := uint64(0); ; {
		list, err := get(v, "ReadDir", dir, "", func(r *request) ([]client.DirEntry, error) {
			return r.readDir(dir, &listing, &pos)
		})
		if len(list) == 0 {
			return err
		}
		for _, e := range list {
			if err := fn(e); err != nil {
				return err
			}
		}
	}
}

func (v mount) Mknod(dir format.Ino, name string, mode uint32, rdev uint64) (format.Ino, error) {
	a, err := get(v, "Mknod", dir, name, func(r *request) (volume.Attr, error) {
		r.c.Umask = 0o022
		return r.mknod(dir, name, mode, unix.Major(rdev)<<20|unix.Minor(rdev))
	})
	return a.Ino, err
}

func (v mount) Symlink(dir format.Ino, name, target string) (format.Ino, error) {
	a, err := get(v, "Symlink", dir, name, func(r *request) (volume.Attr, error) {
		if err := r.openDir(dir); err != nil {
			return volume.Attr{}, err
		}
		return r.entry(r.Symlink(r.c, dir, name, target))
	})
	return a.Ino, err
}

func (v mount) Link(ino, dir format.Ino, name string) error {
	return v.call("Link", dir, name, func(r *request) error { return r.link(ino, dir, name) })
}

func (v mount) Rename(oldDir format.Ino, oldName string, newDir format.Ino, newName string) error {
	return v.call("Rename", oldDir, oldName, func(r *request) error {
		return r.rename(oldDir, oldName, newDir, newName, volume.RenameNoreplace)
	})
}

func (v mount) Remove(dir format.Ino, name string) error {
	return v.call("Remove", dir, name, func(r *request) error { return r.remove(dir, name) })
}

func (v mount) Readlink(ino format.Ino) (string, error) {
	return get(v, "Readlink", ino, "", func(r *request) (string, error) {
		if err := r.open(ino); err != nil {
			return "", err
		}
		return r.Readlink(r.c, ino)
	})
}

func (r *request) chown(ino format.Ino, uid, gid uint32) error {
	return r.setattr(ino, volume.SetAttr{Valid: volume.SetUID | volume.SetGID, UID: uid, GID: gid})
}

func (v mount) Chown(ino format.Ino, uid, gid uint32) error {
	return v.call("Chown", ino, "", func(r *request) error { return r.chown(ino, uid, gid) })
}

func (v mount) Chmod(ino format.Ino, mode uint32) error {
	return v.call("Chmod", ino, "", func(r *request) error {
		return r.setattr(ino, volume.SetAttr{Valid: volume.SetMode, Mode: mode & 0o7777})
	})
}

func (r *request) setTimes(ino format.Ino, atime, mtime client.Time) error {
	at := func(t client.Time) format.Timespec { return format.Timespec{Sec: uint64(t[0]), Nsec: uint32(t[1])} }
	return r.setattr(ino, volume.SetAttr{Valid: volume.SetAtime | volume.SetMtime, Atime: at(atime), Mtime: at(mtime)})
}

func (v mount) SetTimes(ino format.Ino, atime, mtime client.Time) error {
	return v.call("SetTimes", ino, "", func(r *request) error { return r.setTimes(ino, atime, mtime) })
}

func (v mount) SetAttrX(ino format.Ino, x format.IocAttrX) error {
	return v.opened("SetAttrX", ino, "", func(r *request) error { return r.SetAttrX(r.c, ino, &x) })
}

func (v mount) GetXattr(ino format.Ino, name string) ([]byte, error) {
	return get(v, "GetXattr", ino, name, func(r *request) ([]byte, error) {
		if err := r.open(ino); err != nil {
			return nil, err
		}
		return r.getXattr(ino, name)
	})
}

func (v mount) SetXattr(ino format.Ino, name string, value []byte) error {
	return v.opened("SetXattr", ino, name, func(r *request) error {
		return r.Setxattr(r.c, ino, name, append([]byte{}, value...), 0)
	})
}

func (v mount) RemoveXattr(ino format.Ino, name string) error {
	return v.opened("RemoveXattr", ino, name, func(r *request) error { return r.Removexattr(r.c, ino, name) })
}

// ReadFile differs from that of [client.Mount]: it follows no symbolic link.
func (v mount) ReadFile(dir format.Ino, name string, limit int64) ([]byte, error) {
	return get(v, "ReadFile", dir, name, func(r *request) ([]byte, error) {
		a, err := r.openName(dir, name)
		if err != nil {
			return nil, err
		}
		if a.Mode&syscall.S_IFMT == syscall.S_IFDIR {
			return nil, syscall.EISDIR
		}
		return r.read(a.Ino, 0, min(limit, int64(a.Size)))
	})
}

func (v mount) WriteAt(ino format.Ino, b []byte, off int64) error {
	return v.opened("WriteAt", ino, "", func(r *request) error { return r.write(ino, b, off, 0) })
}
