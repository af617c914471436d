// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/env"
	"scoutfs/base/syncs"
)

// Subtype follows "fuse." in the mount table.
const Subtype = "scoutfs-archive"

// server is what all nodes of a mount share.
type server struct {
	*Library
	env *env.Env
}

// Mount returns when the file system can be used. Only its owner can use it, and then reads all
// that the destinations let that user read. With admitsOthers Linux checks modes and ACLs instead.
func Mount(e *env.Env, l *Library, source, dir string, admitsOthers bool) (*fuse.Server, error) {
	o := &fs.Options{
		EntryTimeout: new(Freshness), NullPermissions: true,
		RootStableAttr: &fs.StableAttr{Ino: 1},
		MountOptions: fuse.MountOptions{
			Name: Subtype, FsName: source, Options: []string{"ro", "nosuid", "nodev"},
			DirectMount: true, DirectMountFlags: unix.MS_RDONLY, DirectMountStrict: os.Geteuid() == 0,
			AllowOther: admitsOthers, EnableAcl: admitsOthers, MaxWrite: 1 << 20, DisableSplice: true,
			SyncRead: true, // so a reader gets its offsets in order, and a signal ends its wait
			Logger:   slog.NewLogLogger(e.Log.Handler(), slog.LevelWarn),
		},
	}
	if admitsOthers {
		o.Options = append(o.Options, "default_permissions")
	}
	return fs.Mount(dir, &top{server: &server{l, e}}, o)
}

// signalGrace is how long a request goes on after a signal. Few programs expect EINTR from a file.
const signalGrace = time.Second

// await calls fn for the file at a path. After a signal fn may go on alone, so that a program which
// repeats its call finds the result in a cache. It repeats fn while a store fetches an object.
func await[T any](ctx context.Context, s *server, at *fs.Inode, fn func() (T, error)) (none T, _ syscall.Errno) {
	for pause := time.Second / 4; ; pause = min(2*pause, 30*time.Second) {
		var value T
		var err error
		done := make(chan struct{})
		go func() {
			defer close(done)
			value, err = fn()
		}()
		select {
		case <-done:
		case <-ctx.Done():
			select {
			case <-done:
			case <-time.After(signalGrace):
				return none, syscall.EINTR
			}
		}
		if err != ErrOrdered {
			return value, s.errnoOf(at, err)
		}
		if !syncs.Sleep(ctx, pause) {
			return none, syscall.EINTR
		}
	}
}

// errnoOf also logs the reason, which an errno cannot tell.
func (s *server) errnoOf(at *fs.Inode, err error) syscall.Errno {
	errno := syscall.EIO
	switch err {
	case nil:
		return 0
	case ErrNotFound:
		return syscall.ENOENT
	case ErrStale:
		errno = syscall.ESTALE
	case ErrNoCopy, ErrCold:
		errno = syscall.ENODATA
	}
	s.env.Rare.Error(errno.Error(), "a program cannot read from the archive", "path", at.Path(nil), "err", err)
	return errno
}

// latest is the name of the last state.
const latest = "latest"

// top is the directory of the times.
type top struct {
	fs.Inode
	*server
}

var _ interface {
	fs.NodeGetattrer
	fs.NodeReaddirer
	fs.NodeLookuper
	fs.NodeStatfser
} = (*top)(nil)

func (*server) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	out.Bsize, out.Frsize, out.NameLen = 4096, 4096, unix.NAME_MAX
	return 0
}

// Getattr serves the directories of times.
func (*server) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Attr = fuse.Attr{Mode: 0o555, Nlink: 1, Owner: *fuse.CurrentOwner()}
	return 0
}

func inoOf(at time.Time) uint64 { return uint64(at.UnixNano()) | 1<<62 }

func roundUp(at time.Time, unit time.Duration) time.Time { return at.Add(unit - 1).Truncate(unit) }

func (t *top) Readdir(ctx context.Context) (fs.DirStream, syscall.Errno) {
	times, errno := await(ctx, t.server, &t.Inode, t.Times)
	list := dots(&t.Inode)
	for _, at := range times {
		at = roundUp(at, time.Millisecond)
		list = append(list, fuse.DirEntry{Name: catalog.FormatTime(at), Mode: unix.S_IFDIR, Ino: inoOf(at)})
	}
	list = append(slices.Compact(list), fuse.DirEntry{Name: latest, Mode: unix.S_IFDIR, Ino: inoOf(time.Time{})})
	return fs.NewListDirStream(list), errno
}

func (t *top) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	if name == utcName {
		out.Nlink = 1
		return t.NewInode(ctx, &utcDir{server: t.server}, fs.StableAttr{Mode: unix.S_IFDIR, Ino: utcIno}), 0
	}
	if name == latest {
		return t.rootAt(ctx, &t.Inode, time.Time{}, out), 0
	}
	at, err := t.TimeOf(name)
	if err != nil {
		return nil, syscall.ENOENT
	}
	out.SetEntryTimeout(time.Second) // so the library learns that paths with this name are in use
	return t.rootAt(ctx, &t.Inode, at, out), 0
}

// rootAt opens no tree, since a listing looks each time up. The attributes are not valid, so the
// kernel asks for the real ones before it checks a right.
func (s *server) rootAt(ctx context.Context, dir *fs.Inode, at time.Time, out *fuse.EntryOut) *fs.Inode {
	out.Nlink = 1
	return dir.NewInode(ctx, &node{server: s, at: at}, fs.StableAttr{Mode: unix.S_IFDIR, Ino: inoOf(at)})
}
