// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/client"
	"scoutfs/format"
)

// An undelete gives a user no inode that the user could not make.

var (
	errForeign = fmt.Errorf("it belonged to another user: ask the administrator, or use --at with --to: %w", unix.EPERM)
	errDevice  = fmt.Errorf("only root can make a device: %w", unix.EPERM)
)

// admit fails unless the user may make an inode at a spot, and returns what that inode gets.
func (b *builder) admit(old *container.Entry, at maker.Spot) (*container.Entry, error) {
	u, v := b.user, b.env.Volume
	switch {
	case u == nil:
		return old, nil
	case !u.owns(old):
		return nil, errForeign
	case old.Type() == unix.S_IFBLK || old.Type() == unix.S_IFCHR:
		return nil, errDevice
	case at.Dir.Ino == 0:
		return old, nil
	}
	parent, err := u.writable(v, at.Dir.Ino)
	if err != nil {
		return nil, err
	}
	e, losses := u.limit(old, parent)
	for _, loss := range losses {
		b.Warn(loss, at.Path())
	}
	_, err = b.charge(e)
	return e, err
}

// admitAll returns the inodes of a batch that an undelete makes without a warning or a refusal,
// and ties them to its flag.
func (b *builder) admitAll(list []*maker.Queued) []*maker.Queued {
	parents := make(map[format.Ino]*client.Attrs)
	for _, q := range list {
		parents[q.At.Dir.Ino] = nil
		q.Whole.Guard = b.flag
	}
	env.Together(b.env.Volume, sortedKeys(parents), func(v env.Volume, _ int, dir format.Ino) {
		if attrs, err := b.user.writable(v, dir); err == nil {
			parents[dir] = attrs
		}
	})
	return slices.DeleteFunc(slices.Clone(list), func(q *maker.Queued) bool {
		e, parent := &q.Entry, parents[q.At.Dir.Ino]
		isSetID := !maker.IsDir(e) && e.Mode&(unix.S_ISUID|unix.S_ISGID) != 0
		if parent == nil || !b.user.owns(e) || isSetID {
			return true
		}
		if b.user == nil { // only a rename takes an inode out of a project with limits
			return e.Project != 0 && e.Project != parent.Project
		}
		e, losses := b.user.limit(e, parent)
		q.Whole.Item.Proj = e.Project
		if losses == nil {
			q.Refund, _ = b.charge(e)
		}
		return q.Refund == nil
	})
}

// writable returns the attributes of a directory, and fails unless the user may add names to it.
func (u *User) writable(v env.Volume, dir format.Ino) (*client.Attrs, error) {
	attrs, err := v.Attrs(dir)
	return &attrs, env.First(err, u.mayUse(v, dir, unix.W_OK|unix.X_OK))
}

// limit returns what the user can give a new inode in a directory, and a warning for each loss.
func (u *User) limit(old *container.Entry, parent *client.Attrs) (e *container.Entry, losses []string) {
	e = new(*old)
	isPrivileged := func(x container.Xattr) bool {
		name := string(x.Name)
		isACL := name == maker.AccessACL || name == maker.DefaultACL
		isOfArchiver := inode.IsMark(name) || name == inode.ImportXattr || name == inode.HoldXattr
		return !strings.HasPrefix(name, "user.") && !isACL && !isOfArchiver
	}
	e.Xattrs = slices.DeleteFunc(slices.Clone(e.Xattrs), isPrivileged)
	if len(e.Xattrs) < len(old.Xattrs) || e.Retention {
		losses = append(losses, "a file comes back without retention and without the xattrs of the system")
	}
	gid := u.Groups[0]
	if parent.Mode&unix.S_ISGID != 0 {
		gid = parent.GID
	}
	if e.GID != gid && !slices.Contains(u.Groups, e.GID) {
		e.GID = gid
		catalog.MakePrivate(e)
		losses = append(losses, "you are not in the old group of a file, so only you can use it: change its mode")
	}
	e.Project = parent.Project
	return e, losses
}

func (b *builder) charge(e *container.Entry) (refund func(), err error) {
	if b.allowance == nil {
		if b.allowance, err = newAllowance(b.env.Volume); err != nil {
			return nil, err
		}
	}
	return b.allowance.charge(e)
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
func (a *allowance) charge(e *container.Entry) (refund func(), _ error) {
	owners := format.QuotaOwners{
		format.QuotaProj: e.Project, format.QuotaUID: uint64(e.UID), format.QuotaGID: uint64(e.GID),
	}
	charged := make(map[*format.IocXattrTotal]bool)
	for r, name := range format.ApplyingRules(a.rules, &owners) {
		isOfProject := name[0] == client.ProjectTotal
		if isOfProject {
			e.Project = 0
		}
		if r.Op == format.QuotaOpData && !e.HasData() || r.Op == format.QuotaOpInode && isOfProject {
			continue
		}
		total, err := a.total(name)
		if err != nil {
			return nil, err
		}
		used := total.Total
		if r.RuleFlags&format.QuotaCount != 0 {
			used = total.Count
		}
		if used >= r.Limit {
			return nil, unix.EDQUOT
		}
		charged[total] = true
	}
	add := func(files int64) {
		for total := range charged {
			total.Count += uint64(files)
			if total.Name[0] == inode.SizeTotal && e.HasData() { // the others count online bytes
				total.Total += uint64(files * e.Size)
			}
		}
	}
	add(1)
	return func() { add(-1) }, nil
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
