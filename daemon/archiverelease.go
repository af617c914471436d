// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"syscall"
	"time"

	"scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/volume"
)

// CheckRelease keeps the ioctls from freeing data that the archive of the volume could not bring
// back. See doc/reference/archiver.md#releases.
func (s *archiveXattrs) CheckRelease(c *volume.Caller, ino format.Ino, version uint64, isArchiver bool) error {
	a, err := s.vol.Getattr(c, ino)
	switch {
	case err != nil:
		return err
	case a.Mode&syscall.S_IFMT != syscall.S_IFREG:
		return syscall.EINVAL
	case a.DataVersion != version: // the file could get that version after the check
		return syscall.ESTALE
	}
	if isArchiver { // it knows more than the daemon, and its policy may be of a later release
		judge := archive.JudgeBy(nil, time.Now())
		marks, err := s.marks(c, ino, judge.Wants)
		if err != nil || judge.HasVerifiedCopy(&view.Inode{Ino: ino, Inode: a.Inode}, marks) {
			return err
		}
	}
	if hasArchive, err := s.hasArchive(c); !hasArchive || hasNothingToLose(&a) {
		return err
	}
	p, err := s.policy(c)
	switch {
	case isArchiver, err == syscall.ENODATA: // without a policy that can be trusted, no copy counts
		return syscall.EPERM
	case err != nil:
		return err
	}
	if mayRelease, err := s.mayRelease(c, &a, p); !mayRelease {
		return cmp.Or(err, error(syscall.EPERM))
	}
	return nil
}

func hasNothingToLose(a *volume.Attr) bool { return a.OnlineBlocks == 0 || a.Size == 0 }

// hasArchive reports whether root has made an archive, even if users can change its directory now.
func (s *archiveXattrs) hasArchive(c *volume.Caller) (bool, error) {
	if dir := format.Ino(s.dir.Load()); dir != 0 && s.checkDir(c, dir) == nil {
		return true, nil
	}
	a, err := s.vol.Lookup(c, format.RootIno, container.Dir)
	if err == nil {
		defer s.vol.Forget(a.Ino, 1)
		_, err = s.vol.Getxattr(c, a.Ino, idXattr, nil)
	}
	if err == syscall.ENOENT || err == syscall.ENODATA {
		return false, nil
	}
	return err == nil, err
}

// mayRelease judges a regular file by what the archiver has recorded. It follows
// [archiveXattrs.policy], which finds the state directory.
func (s *archiveXattrs) mayRelease(c *volume.Caller, a *volume.Attr, p *policy.Policy) (bool, error) {
	if hasNothingToLose(a) {
		return true, nil
	}
	media, err := s.note(c, format.Ino(s.dir.Load()), mediaXattr)
	if err != nil {
		return false, err
	}
	judge := archive.JudgeBy(p, time.Now())
	marks, err := s.marks(c, a.Ino, judge.Wants)
	if err != nil {
		return false, err
	}
	mayRelease := judge.MayRelease(&view.Inode{Ino: a.Ino, Inode: a.Inode}, marks, s.paths(c, a.Ino, &err), media)
	return mayRelease && err == nil, err
}
