// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"math"
	"slices"
	"strings"
	"syscall"

	"scoutfs/format"
)

// CountProject gives a project to up to limit entries of dir from position pos on, and makes each
// count with the blocks that it has. Position 0 is dir itself, which may be of any type. Project 0
// stops the counting. It leaves out the top directories of other projects, and can be repeated at
// any time.
//
// It returns the directories among these entries, the next position or 0 at the end, and how many
// inodes it has changed. EPERM without CAP_SYS_ADMIN, EOPNOTSUPP with format version 1, EINVAL for
// the root, ENOENT or ESTALE if dir was removed. See doc/reference/semantics.md#project-limits.
func (v *Volume) CountProject(
	c *Caller, dir format.Ino, id, pos uint64, limit int,
) (dirs []format.Ino, next uint64, changed int, err error) {
	switch {
	case !c.Has(CapSysAdmin):
		return nil, 0, 0, syscall.EPERM
	case v.vers < 2:
		return nil, 0, 0, syscall.EOPNOTSUPP
	case dir == format.RootIno || limit < 1:
		return nil, 0, 0, syscall.EINVAL
	}
	type entry struct {
		ino  format.Ino
		name string
	}
	var entries []entry
	quiet := *c
	quiet.Atime = AtimeNever
	err = v.ReadDir(&quiet, dir, pos, func(e *DirEntry) bool {
		switch {
		case len(entries) == limit:
			return false
		case e.Pos == 0:
			entries = append(entries, entry{ino: dir})
		case e.Pos >= format.FirstReaddirPos:
			entries = append(entries, entry{e.Ino, string(e.Name)})
		}
		next = e.Pos + 1
		return true
	})
	if err == syscall.ENOTDIR && pos == 0 {
		entries, err = []entry{{ino: dir}}, nil
	}
	if err != nil {
		return nil, 0, 0, err
	}
	// Only an empty batch ends the directory, because an entry that is renamed during this call
	// gets a later position.
	if len(entries) == 0 {
		next = 0
	}
	for _, e := range entries {
		descend, isChanged, err := v.countEntry(c, dir, e.ino, e.name, id)
		switch {
		case err == errAgain || err == syscall.ESTALE || notFound(err): // it has moved or is gone
			continue
		case err != nil:
			return nil, 0, 0, err
		case descend:
			dirs = append(dirs, e.ino)
		}
		if isChanged {
			changed++
		}
	}
	return dirs, next, changed, nil
}

// countEntry counts ino if it still has the name in dir. The name is empty for dir itself.
func (v *Volume) countEntry(c *Caller, dir, ino format.Ino, name string, id uint64) (descend, changed bool, _ error) {
	o := v.start(c)
	defer o.end()
	d, s := &o.inodes[o.addInode(dir)], &o.inodes[o.addInode(ino)]
	if err := o.lockInodes(); err != nil {
		return false, false, err
	}
	o.projects.prepareRecount()
	err := o.changeFull(nil, kindOf(id != 0), func() (err error) {
		if name != "" {
			if _, err := o.expect(d, s, name); err != nil {
				return err
			}
			if isTop, err := o.projects.isTop(s); isTop || err != nil {
				return err
			}
			descend = isDir(&s.in)
		} else if s.in.Nlink == 0 {
			return syscall.ESTALE
		}
		if changed, err = o.projects.recount(s, id); !changed || err != nil {
			return err
		}
		s.in.Version++
		return o.writeInode(s)
	})
	return descend, changed, err
}

// prepareRecount comes before a change that calls recount.
func (p *projectOp) prepareRecount() { p.recounts = true }

// recount makes s count for project id and no other, whatever the original has done to it.
func (p *projectOp) recount(s *inodeEdit, id uint64) (changed bool, err error) {
	stale, err := p.otherUsages(s, id)
	if err != nil {
		return false, err
	}
	for _, name := range stale {
		if err := p.storeUsage(s, name, nil); err != nil {
			return false, err
		}
	}
	changed = len(stale) > 0 || s.in.Proj != id
	s.in.Proj = id
	if id == 0 {
		return changed, nil
	}
	bytes, err := p.sumExtents(s, math.MaxInt)
	if err != nil {
		return false, err
	}
	old, isCounted, err := p.usageOf(s)
	if err == nil && (!isCounted || old != bytes) {
		changed, err = true, p.setUsage(s, bytes)
	}
	if err != nil {
		return false, err
	}
	wasStale, err := p.setOffline(s, offlineBytes(&s.in))
	return changed || wasStale, err
}

// otherUsages returns the names of the usage xattrs of s for other projects than id.
func (p *projectOp) otherUsages(s *inodeEdit, id uint64) (names []string, err error) {
	own := []string{format.ProjectUsageXattr(id), format.ProjectOfflineXattr(id)}
	for key, more := format.KeyXattr(s.ino, 0, 0, 0), s.in.NextXattrID != 0; more; key, more = afterXattr(key) {
		b, err := p.op.nextXattr(s.lk, &key)
		if notFound(err) {
			break
		}
		if err != nil {
			return nil, err
		}
		if name := string(b); strings.HasPrefix(name, format.ProjectUsagePrefix) && !slices.Contains(own, name) {
			names = append(names, name)
		}
	}
	return names, nil
}
