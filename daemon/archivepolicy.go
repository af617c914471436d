// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"encoding/json"
	"syscall"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/format"
	"scoutfs/volume"
)

// Parts of the state directory. See doc/guide/archive.md#set-up-an-archive.
const (
	policyFile  = "policy.toml"
	idXattr     = "trusted.archive.id"
	goodXattr   = "trusted.archive.policy"
	mediaXattr  = "trusted.archive.media"
	ownersXattr = "trusted.archive.owners"
)

// policyLife is how long a policy counts while its file looks unchanged.
const policyLife = time.Second

// stamp changes with the policy file. It is zero without one.
type stamp struct {
	ino   format.Ino
	size  uint64
	ctime format.Timespec
}

type parsedPolicy struct {
	*policy.Policy
	stamp stamp
	at    time.Time
}

// policy returns the policy that a command would put in force: that of the file, or the last good
// one. ENODATA if the volume has no archive.
func (s *archiveXattrs) policy(c *volume.Caller) (*policy.Policy, error) {
	dir, err := s.stateDir(c)
	if err != nil {
		return nil, err
	}
	file, err := s.vol.Lookup(c, dir, policyFile)
	if err == nil {
		s.vol.Forget(file.Ino, 1)
	} else if file = (volume.Attr{}); err != syscall.ENOENT {
		return nil, err
	}
	now := stamp{file.Ino, file.Size, file.Ctime}
	if last := s.parsed.Load(); last != nil && last.stamp == now && time.Since(last.at) < policyLife {
		return last.Policy, nil
	}
	owners, err := s.lastOwners(c, dir)
	if err != nil {
		return nil, err
	}
	p := s.readPolicy(c, &file, owners)
	if p == nil {
		text := make([]byte, format.MaxXattrValue)
		n, err := s.vol.Getxattr(c, dir, goodXattr, text)
		if err != nil {
			return nil, err
		}
		if p, err = policy.Parse([]byte(policy.Redacted(string(text[:n])))); err != nil {
			return nil, syscall.ENODATA
		}
		_ = p.UseOwners(owners) // the owners were known when this policy was accepted
	}
	s.parsed.Store(&parsedPolicy{p, now, time.Now()})
	return p, nil
}

// lastOwners returns the numbers that the archiver has found for the names in the policy. A request
// must not wait for a directory of users.
func (s *archiveXattrs) lastOwners(c *volume.Caller, dir format.Ino) (owners policy.OwnerIDs, _ error) {
	value, err := s.note(c, dir, ownersXattr)
	if len(value) > 0 {
		err = json.Unmarshal(value, &owners)
	}
	return owners, err
}

// note returns an xattr of the state directory, or nil if there is none.
func (s *archiveXattrs) note(c *volume.Caller, dir format.Ino, name string) ([]byte, error) {
	value := make([]byte, 1<<10)
	n, err := s.vol.Getxattr(c, dir, name, value)
	if err == syscall.ERANGE {
		value = make([]byte, format.MaxXattrValue)
		n, err = s.vol.Getxattr(c, dir, name, value)
	}
	switch err {
	case nil:
		return value[:n], nil
	case syscall.ENODATA:
		return nil, nil
	}
	return nil, err
}

// readPolicy returns nil if the file is missing or faulty. A file with an unclear value counts only
// once the archiver has stored it as the last good policy.
func (s *archiveXattrs) readPolicy(c *volume.Caller, file *volume.Attr, owners policy.OwnerIDs) *policy.Policy {
	if file.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return nil
	}
	text := make([]byte, min(file.Size, 4*policy.MaxSize))
	n, err := s.vol.ReadOnline(c, file.Ino, 0, 0, text)
	if err != nil {
		return nil
	}
	p, err := policy.Parse(text[:n])
	if err != nil || p.Unclear() != nil || p.UseOwners(owners) != nil {
		return nil
	}
	return p
}

// stateDir looks into the root directory only when it must, since all mounts need its lock.
func (s *archiveXattrs) stateDir(c *volume.Caller) (format.Ino, error) {
	if dir := format.Ino(s.dir.Load()); dir != 0 && s.checkDir(c, dir) == nil {
		return dir, nil
	}
	a, err := s.vol.Lookup(c, format.RootIno, container.Dir)
	if err == syscall.ENOENT {
		return 0, syscall.ENODATA
	}
	if err != nil {
		return 0, err
	}
	s.vol.Forget(a.Ino, 1)
	if err := s.checkDir(c, a.Ino); err != nil {
		return 0, err
	}
	s.dir.Store(uint64(a.Ino))
	return a.Ino, nil
}

// checkDir fails with ENODATA for a directory that has no archive, or that users can change.
func (s *archiveXattrs) checkDir(c *volume.Caller, dir format.Ino) error {
	a, err := s.vol.Getattr(c, dir)
	if err != nil {
		return err
	}
	if a.UID != 0 || a.Mode&(syscall.S_IFMT|0o022) != syscall.S_IFDIR {
		return syscall.ENODATA
	}
	_, err = s.vol.Getxattr(c, dir, idXattr, nil)
	return err
}
