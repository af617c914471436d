// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/format"
)

// StatfsOf is [Volume.Statfs] for the caller of statfs on ino. In a project with limits, they are
// the size, and its usage is what is used. See doc/reference/semantics.md#statfs.
func (v *Volume) StatfsOf(c *Caller, ino format.Ino) (Statfs, error) {
	s, err := v.Statfs(c)
	if err != nil || v.vers < 2 || ino == format.RootIno {
		return s, err
	}
	id, limits, err := v.limitsAt(c, ino)
	if id == 0 || err != nil {
		return s, err
	}
	use, err := v.ProjectUsageAsIs(c, id) // for Statfs, the server has had all mounts commit
	if err != nil {
		return Statfs{}, err
	}
	limit, bytes, inodes := limits.Bytes, use.Bytes, use.Inodes
	// The limit that leaves less room is shown.
	if limits.Total != format.NoProjectLimit && limits.Total-min(limits.Total, use.Total) < limit-min(limit, bytes) {
		limit, bytes = limits.Total, use.Total
	}
	if limit != format.NoProjectLimit {
		s.Blocks = limit >> format.SmallShift
		s.Bfree = s.Blocks - min(s.Blocks, bytes>>format.SmallShift)
		s.Bavail = min(s.Bavail, s.Bfree)
	}
	if limits.Inodes != format.NoProjectLimit {
		s.Inodes = inodes
		s.Files = min(limits.Inodes, inodes+s.Ffree)
		s.Ffree = s.Files - min(s.Files, inodes)
	}
	return s, nil
}

// limitsAt returns the project whose limits apply to ino, or 0.
func (v *Volume) limitsAt(c *Caller, ino format.Ino) (id uint64, l format.ProjectLimits, err error) {
	if set := v.quota.Load(); set != nil && set.known && len(set.projects) == 0 {
		return 0, l, nil
	}
	o := v.start(c)
	defer o.end()
	lk, err := o.lockRead(ino)
	if err != nil {
		return 0, l, err
	}
	var in format.Inode
	if err := o.readInode(lk, ino, &in); err != nil || !mayBeCounted(&in) {
		if err == syscall.ESTALE { // a removed directory is still in the volume
			err = nil
		}
		return 0, l, err
	}
	return o.projects.limits(in.Proj)
}

// limits returns id and the limits of that project, or 0 if it has no rules.
func (p *projectOp) limits(id uint64) (_ uint64, l format.ProjectLimits, _ error) {
	if err := p.loadRules(); err != nil {
		return 0, l, err
	}
	l, ok := p.rules.projects[id]
	if !ok {
		return 0, l, nil
	}
	return id, l, nil
}
