// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/archive"
	"scoutfs/btree/view"
	"scoutfs/client"
	"scoutfs/format"
	"scoutfs/volume"
)

// This file computes the xattrs through which the archive serves ordinary users. They
// are not stored and not listed. See doc/reference/interfaces.md#computed-xattrs.

// maxPath bounds the work for one name of a file.
const maxPath = 64 << 10

// archiveXattrs computes the xattrs of one mount. Many goroutines may use it at once.
type archiveXattrs struct {
	vol    *volume.Volume
	secret string
	dir    atomic.Uint64 // the state directory as it was last found
	parsed atomic.Pointer[parsedPolicy]
}

func newArchiveXattrs(v *volume.Volume) *archiveXattrs {
	return &archiveXattrs{vol: v, secret: rand.Text()}
}

// Getxattr is [volume.Volume.Getxattr] with the computed xattrs. The kernel has checked that the
// caller may read the inode.
func (s *archiveXattrs) Getxattr(c *volume.Caller, ino format.Ino, name string, buf []byte) (int, error) {
	if challenge, ok := strings.CutPrefix(name, client.ProofXattr); ok && len(challenge) == client.ChallengeLen {
		if err := s.checkRecall(c, ino); err != nil {
			return 0, err
		}
		mac := hmac.New(sha256.New, []byte(s.secret))
		fmt.Fprint(mac, uint64(ino), " ", challenge)
		return deliver(buf, fmt.Sprintf("%.16x", mac.Sum(nil)))
	}
	// A stored xattr comes first: it is listed, so backups ask for its value.
	n, err := s.vol.Getxattr(c, ino, name, buf)
	if name != client.StateXattr && name != client.ReleaseXattr || err != syscall.ENODATA {
		return n, err
	}
	value, err := s.compute(&volume.Caller{Cancel: c.Cancel}, ino, name)
	if err != nil {
		return 0, err
	}
	return deliver(buf, value)
}

// checkRecall keeps a caller that may not recall a file from asking an agent to do that.
func (s *archiveXattrs) checkRecall(c *volume.Caller, ino format.Ino) error {
	if s.vol.MayRecall(c) {
		return nil
	}
	a, err := s.vol.Getattr(c, ino)
	if err == nil && a.OfflineBlocks > 0 {
		return syscall.EACCES
	}
	return err
}

func deliver(buf []byte, value string) (int, error) {
	if len(buf) > 0 && copy(buf, value) < len(value) {
		return 0, syscall.ERANGE
	}
	return len(value), nil
}

// compute returns an xattr that follows from the policy. An inode that `archive ls` does not show
// has no state. c has the rights of root.
func (s *archiveXattrs) compute(c *volume.Caller, ino format.Ino, xattr string) (string, error) {
	a, err := s.vol.Getattr(c, ino)
	if err != nil {
		return "", err
	}
	if a.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return "", syscall.ENODATA
	}
	p, err := s.policy(c)
	if err != nil {
		return "", err
	}
	if xattr == client.ReleaseXattr {
		mayRelease, err := s.mayRelease(c, &a, p)
		if mayRelease {
			return client.ReleaseAllowed, err
		}
		return client.ReleaseRefused, err
	}
	judge := archive.JudgeBy(p, time.Now())
	marks, err := s.marks(c, ino, judge.Wants)
	if err != nil {
		return "", err
	}
	state, _ := judge.Of(&view.Inode{Ino: ino, Inode: a.Inode}, marks, s.paths(c, ino, &err))
	if err == nil && state == "" {
		err = syscall.ENODATA
	}
	return state, err
}

// marks returns some xattrs of an inode.
func (s *archiveXattrs) marks(c *volume.Caller, ino format.Ino, wants func([]byte) bool) ([]client.Xattr, error) {
	var list []client.Xattr
	_, _, _, err := s.vol.ReadXattrs(c, ino, 0, 0, func(name string) bool { return wants([]byte(name)) },
		func(name string, value []byte) bool {
			list = append(list, client.Xattr{Name: name, Value: slices.Clone(value)})
			return true
		})
	return list, err
}

// paths yields the paths of an inode. It sets failure if it cannot find them all.
func (s *archiveXattrs) paths(c *volume.Caller, ino format.Ino, failure *error) iter.Seq[string] {
	return func(yield func(string) bool) {
		for at := (volume.Path{}); ; at.DirPos++ {
			var err error
			at, err = s.vol.InoPath(c, ino, at.DirIno, at.DirPos, maxPath)
			if err != nil && err != syscall.ENOENT {
				*failure = err
			}
			if err != nil || !yield(string(at.Path)) {
				return
			}
		}
	}
}
