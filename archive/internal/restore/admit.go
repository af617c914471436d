// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/format"
	"scoutfs/internal/client"
)

// An undelete gives a user no inode that the user could not make.

var (
	errForeign = fmt.Errorf("it belonged to another user: ask the administrator, or use --at with --to: %w", unix.EPERM)
	errDevice  = fmt.Errorf("only root can make a device: %w", unix.EPERM)
)

// admit fails unless the user may make an inode at a spot, and returns what that inode gets.
func (b *builder) admit(old *container.Entry, at spot) (*container.Entry, error) {
	u, v := b.user, b.env.Volume
	switch {
	case u == nil:
		return old, nil
	case !u.owns(old):
		return nil, errForeign
	case old.Type() == unix.S_IFBLK || old.Type() == unix.S_IFCHR:
		return nil, errDevice
	case at.dir.ino == 0:
		return old, nil
	}
	parent, err := v.Attrs(at.dir.ino)
	if err := env.First(err, u.mayUse(v, at.dir.ino, unix.W_OK|unix.X_OK)); err != nil {
		return nil, err
	}
	e := new(*old)
	isPrivileged := func(x container.Xattr) bool {
		name := string(x.Name)
		return !strings.HasPrefix(name, "user.") && name != accessACL && name != defaultACL && !inode.IsMark(name) &&
			name != inode.ImportXattr
	}
	e.Xattrs = slices.DeleteFunc(slices.Clone(e.Xattrs), isPrivileged)
	if len(e.Xattrs) < len(old.Xattrs) || e.Retention {
		b.warn("a file comes back without retention and without the xattrs of the system", at.path())
	}
	gid := u.Groups[0]
	if parent.Mode&unix.S_ISGID != 0 {
		gid = parent.GID
	}
	if e.GID != gid && !slices.Contains(u.Groups, e.GID) {
		e.GID = gid
		makePrivate(e)
		b.warn("you are not in the old group of a file, so only you can use it: change its mode", at.path())
	}
	e.Project = parent.Project
	if b.allowance == nil {
		if b.allowance, err = newAllowance(v); err != nil {
			return nil, err
		}
	}
	return e, b.allowance.charge(e)
}

// allowance applies the quota rules to the inodes of an undelete, since the volume sees only root
// make them. Totals lag, so it reads each once, and adds what the undelete has made.
type allowance struct {
	volume env.Volume
	rules  []format.QuotaRule // the greatest first
	totals map[[3]uint64]*format.IocXattrTotal
}

func newAllowance(v env.Volume) (*allowance, error) {
	rules, err := v.QuotaRules()
	if env.Ignore(err, unix.EOPNOTSUPP) != nil {
		return nil, err
	}
	slices.SortFunc(rules, func(x, y format.QuotaRule) int { return y.Compare(&x) })
	return &allowance{v, rules, make(map[[3]uint64]*format.IocXattrTotal)}, nil
}

// charge fails with EDQUOT if the user could not create e, or not write to it. It takes a project
// with limits from e: the rename into that project then checks its exact number of inodes.
func (a *allowance) charge(e *container.Entry) error {
	owners := [4]uint64{format.QuotaProj: e.Project, format.QuotaUID: uint64(e.UID), format.QuotaGID: uint64(e.GID)}
	isDecided := make(map[uint8]bool) // by operation
	charged := make(map[*format.IocXattrTotal]bool)
	for _, r := range a.rules {
		name, applies := totalOf(&r, owners)
		isOfProject := name[0] == client.ProjectTotal
		if !applies || isDecided[r.Op] && !isOfProject {
			continue
		}
		if isOfProject {
			e.Project = 0
		} else {
			isDecided[r.Op] = true
		}
		if r.Op == format.QuotaOpData && !e.HasData() || r.Op == format.QuotaOpInode && isOfProject {
			continue
		}
		total, err := a.total(name)
		if err != nil {
			return err
		}
		used := total.Total
		if r.RuleFlags&format.QuotaCount != 0 {
			used = total.Count
		}
		if used >= r.Limit {
			return unix.EDQUOT
		}
		charged[total] = true
	}
	for total := range charged {
		total.Count++
		if total.Name[0] == inode.SizeTotal && e.HasData() { // the others count online bytes
			total.Total += uint64(e.Size)
		}
	}
	return nil
}

// totalOf returns the total that a rule limits for some owners.
func totalOf(r *format.QuotaRule, owners [4]uint64) (name [3]uint64, applies bool) {
	name = r.NameVal
	for i, source := range r.NameSource {
		if source != format.QuotaLiteral && int(source) < len(owners) {
			name[i] = owners[source]
		}
		if r.NameFlags[i]&format.QuotaSelect != 0 && name[i] != r.NameVal[i] {
			return name, false
		}
	}
	return name, true
}

func (a *allowance) total(name [3]uint64) (*format.IocXattrTotal, error) {
	if a.totals[name] == nil {
		list, err := a.volume.Totals(name, 1)
		if err != nil {
			return nil, err
		}
		a.totals[name] = &format.IocXattrTotal{Name: name}
		if len(list) > 0 && list[0].Name == name {
			a.totals[name] = &list[0]
		}
	}
	return a.totals[name], nil
}
