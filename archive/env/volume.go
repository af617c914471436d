// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import (
	"context"
	"syscall"
	"time"

	"scoutfs/client"
	"scoutfs/format"
)

// Volume is a mount of the volume. The methods of [client.Mount] say what each call does.
type Volume interface {
	Dir() string
	Fsid() uint64
	Rid() uint64
	MountID() string
	AttrMask() uint64
	IsReadOnly() bool
	Keep(dir format.Ino) error
	Contains(hostDir string) bool
	Relative(hostPath string) (string, error)

	// The whole volume.
	Commit() error
	FlushPages() error
	StableSeq() (uint64, error)
	Space() (client.Space, error)
	IsMetadataFull() bool
	SpaceWaiters() (int, error)
	Changed(first format.IocWalkEntry, last uint64, n int) ([]format.IocWalkEntry, error)
	Unstable(first format.IocWalkEntry, n int) ([]format.IocWalkEntry, error)
	Allocated(first format.Ino, n int) ([]format.Ino, error)
	Search(name string, fn func([]format.Ino) error) error
	Totals(from [3]uint64, n int) ([]format.IocXattrTotal, error)
	QuotaRules() ([]format.QuotaRule, error)
	Waiting() ([]format.Ino, error)
	AwaitWaiters(ctx context.Context, seen uint32, limit time.Duration) (uint32, error)
	WaitingUser(ino format.Ino) (uint32, error)
	FailWaiters(ino format.Ino, errno syscall.Errno) error
	WaitingAt(ino format.Ino) ([]int64, error)
	BadChunks(ino format.Ino) ([]format.BadChunk, error)
	HasWaitingWriter(ino format.Ino) (bool, error)
	FailWaitersIn(ino format.Ino, off, n int64, errno syscall.Errno) error

	// One inode. These calls wait for no program.
	Stat(ino format.Ino) (client.Stat, error)
	Peek(ino format.Ino) (client.Attrs, error)
	Attrs(ino format.Ino) (client.Attrs, error)
	Names(ino format.Ino, fn func(client.Name) bool) error
	Path(ino format.Ino) (string, error)
	Xattrs(ino format.Ino, withUser bool, fn func(client.Xattr) (withUser bool)) error
	SetHidden(ino format.Ino, name, value string, flags int) error
	RemoveHidden(ino format.Ino, name string) error
	SwapHidden(ino format.Ino, name, old, value string) error
	Extents(ino format.Ino, off int64) ([]client.Extent, error)
	ReadOnline(ino format.Ino, version uint64, off int64, buf []byte) (int, error)
	ReadAndSum(ino format.Ino, version, seen uint64, off int64, buf []byte) (int, error)
	Gaps(ino format.Ino, version uint64, off int64) ([]format.Gap, error)
	ReadUnchecked(ino format.Ino, version uint64, off int64, buf []byte) (int, error)
	Stage(ino format.Ino, version uint64, off int64, b []byte) error
	StageFrom(ino, from format.Ino, version uint64, off, n int64) error
	StageHole(ino format.Ino, version uint64, off, n int64) error

	// These take the kernel's lock of an inode, or open it. A recall must not use them on a file of
	// a user that a program waits for.
	Release(ino format.Ino, version uint64, size int64) error
	IsOpenForWriting(ino format.Ino) (bool, error)
	Put(list []client.TreeEntry)
	Lookup(dir format.Ino, name string) (client.Stat, error)
	ReadDir(dir format.Ino, fn func(client.DirEntry) error) error
	Mknod(dir format.Ino, name string, mode uint32, rdev uint64) (format.Ino, error)
	Symlink(dir format.Ino, name, target string) (format.Ino, error)
	Link(ino, dir format.Ino, name string) error
	Rename(oldDir format.Ino, oldName string, newDir format.Ino, newName string) error
	Remove(dir format.Ino, name string) error
	Readlink(ino format.Ino) (string, error)
	Chown(ino format.Ino, uid, gid uint32) error
	Chmod(ino format.Ino, mode uint32) error
	SetTimes(ino format.Ino, atime, mtime client.Time) error
	SetAttrX(ino format.Ino, x format.IocAttrX) error
	GetXattr(ino format.Ino, name string) ([]byte, error)
	SetXattr(ino format.Ino, name string, value []byte) error
	RemoveXattr(ino format.Ino, name string) error
	ReadFile(dir format.Ino, name string, limit int64) ([]byte, error)
	OpenGauge(ino format.Ino) (client.Gauge, error)
	ReadGauge(ino format.Ino) (int64, error)
	WriteAt(ino format.Ino, b []byte, off int64) error
}

// FullMetadata ends the messages about work that [Volume.IsMetadataFull] prevents.
const FullMetadata = "the metadata device is full: delete files, or enlarge it with 'scoutfs resize-devices'"

// List returns the entries of a directory, in no order.
func List(v Volume, dir format.Ino) (list []client.DirEntry, _ error) {
	err := v.ReadDir(dir, func(e client.DirEntry) error { list = append(list, e); return nil })
	return list, err
}

// FlushPages passes on to the volume what programs have stored to mappings. The kernel writes all
// files, and reports the error of any one, such as its owner's quota. So only the commit says
// whether the volume works.
func (e *Env) FlushPages() error {
	err := e.Volume.FlushPages()
	if err == nil {
		return nil
	}
	e.Log.Warn("the volume has refused data that a program stored to a mapped file, so no copy has that data: "+
		"check the quotas, and see 'scoutfs health'", "err", err)
	return e.Volume.Commit()
}
