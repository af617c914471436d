// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/archive"
	"scoutfs/format"
	"scoutfs/internal/client"
	"scoutfs/internal/disk/view"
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
	if xattr == client.ReleaseXattr && !p.RequiresCopy() {
		return "", syscall.ENODATA
	}
	judge := archive.JudgeBy(p, time.Now())
	var marks []client.Xattr
	_, _, _, err = s.vol.ReadXattrs(c, ino, 0, 0, func(name string) bool { return judge.Wants([]byte(name)) },
		func(name string, value []byte) bool {
			marks = append(marks, client.Xattr{Name: name, Value: slices.Clone(value)})
			return true
		})
	if err != nil {
		return "", err
	}
	state, copies := judge.Of(&view.Inode{Ino: ino, Inode: a.Inode}, marks, func(yield func(string) bool) {
		for at := (volume.Path{}); ; at.DirPos++ {
			if at, err = s.vol.InoPath(c, ino, at.DirIno, at.DirPos, maxPath); err != nil || !yield(string(at.Path)) {
				return
			}
		}
	})
	hasCopy := slices.ContainsFunc(copies, func(name string) bool { return p.Destinations[name] != "" })
	switch {
	case err != nil && err != syscall.ENOENT:
		return "", err
	case xattr == client.ReleaseXattr && (hasCopy || a.Size == 0):
		return client.ReleaseAllowed, nil
	case xattr == client.ReleaseXattr:
		return client.ReleaseRefused, nil
	case state == "":
		return "", syscall.ENODATA
	}
	return state, nil
}
