// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maker

import (
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/client"
	"scoutfs/format"
)

// The xattrs that grant rights.
const (
	AccessACL    = "system.posix_acl_access"
	DefaultACL   = "system.posix_acl_default"
	Capabilities = "security.capability"
)

// deepLevels is the depth from which directories are prepared in their parents, and files are
// linked there. For a rename from elsewhere, the volume and the kernel visit all directories
// above.
const deepLevels = 32

// Create makes an inode. It prepares the inode under another name and then renames it, so that it
// appears whole or not at all, and never replaces another. mark may be nil, and runs before the
// rename.
func (m *Maker) Create(e *container.Entry, at Spot, mark func(format.Ino) error) (format.Ino, error) {
	v := m.env.Volume
	home, tmp, ino, err := m.prepare(e, at.Dir)
	if err != nil {
		return 0, err
	}
	lost, err := m.Fill(ino, e)
	if err == nil && mark != nil {
		err = mark(ino)
	}
	if err == nil {
		err = m.mayPublish()
	}
	isLinked := !IsDir(e) && at.Dir.Depth >= deepLevels
	if err == nil && isLinked {
		err = v.Link(ino, at.Dir.Ino, at.Name)
	} else if err == nil {
		err = v.Rename(home, tmp, at.Dir.Ino, at.Name)
	}
	if err != nil || isLinked {
		_ = v.Remove(home, tmp) // otherwise when this worker exits
	}
	if err != nil {
		return 0, err
	}
	m.ReportXattrs(at.Path(), lost)
	return ino, nil
}

// ReportXattrs reports the first result of [Maker.Fill].
func (m *Maker) ReportXattrs(path string, lost error) {
	if lost != nil {
		m.Fail("a file is back without some of its xattrs", path, lost)
	}
}

// prepare makes an empty inode that only root can reach.
func (m *Maker) prepare(e *container.Entry, parent *Dir) (home format.Ino, tmp string, ino format.Ino, err error) {
	v := m.env.Volume
	if IsDir(e) && parent.Depth >= deepLevels && !m.IsForUser {
		tmp = fmt.Sprint(".scoutfs-restore-", e.Ino)
		ino, err = m.prepareInPlace(parent.Ino, tmp)
		return parent.Ino, tmp, ino, err
	}
	if home, err = m.findHome(); err != nil {
		return 0, "", 0, err
	}
	m.prepared++ // a name that could not be removed must not stop the next inode
	if tmp = fmt.Sprint("new-", m.prepared); e.Type() == unix.S_IFLNK {
		ino, err = v.Symlink(home, tmp, string(e.Target))
	} else if m.isMadeWithMode(e) {
		item := format.Inode{Mode: e.Type() | ModeBeforeACL(e)}
		ino, err = m.PutOne(client.TreeEntry{Parent: home, Name: tmp, Item: item, MaxIno: math.MaxUint64})
	} else {
		ino, err = v.Mknod(home, tmp, firstMode(e), e.Rdev)
	}
	if err != nil {
		m.homeSeen = time.Time{}
	}
	return home, tmp, ino, err
}

// isMadeWithMode reports whether a directory cannot get its mode later. The unit of an agent, which
// works for users, forbids the system calls that set these bits.
func (m *Maker) isMadeWithMode(e *container.Entry) bool {
	return m.IsForUser && IsDir(e) && e.Mode&(unix.S_ISUID|unix.S_ISGID) != 0
}

// ModeBeforeACL leaves out the bits that an ACL brings back. Without the ACL they would admit other
// users than it does.
func ModeBeforeACL(e *container.Entry) uint32 {
	if XattrOf(e, AccessACL) != nil {
		return e.Mode & 0o7700
	}
	return e.Mode & 0o7777
}

// findHome returns the directory of this worker, which only root can enter. Another worker takes
// it away only after minutes of silence, so one look in a second suffices.
func (m *Maker) findHome() (_ format.Ino, err error) {
	if time.Since(m.homeSeen) > time.Second {
		now := time.Now()
		if m.home, err = m.worker.Home(); err != nil {
			return 0, err
		}
		m.homeSeen = now
	}
	return m.home, nil
}

// firstMode returns the mode with which an inode is made. For most files that saves a chmod. Other
// users cannot write to a file before it is complete.
func firstMode(e *container.Entry) uint32 {
	if e.HasData() && XattrOf(e, AccessACL) == nil {
		return e.Mode & (unix.S_IFMT | 0o755)
	}
	return e.Type() | 0o600
}

// prepareInPlace makes a directory in a parent that a user may change at any time.
func (m *Maker) prepareInPlace(parent format.Ino, name string) (format.Ino, error) {
	v := m.env.Volume
	ino, err := v.Mknod(parent, name, unix.S_IFDIR|0o700, 0)
	if err == unix.EEXIST { // an interrupted run has left it
		if st, _ := v.Lookup(parent, name); st.Type() == unix.S_IFDIR && v.Remove(parent, name) == nil {
			ino, err = v.Mknod(parent, name, unix.S_IFDIR|0o700, 0)
		}
	}
	if err != nil {
		return 0, err
	}
	st, err := v.Stat(ino)
	if err != nil {
		return 0, err
	}
	if list, err := env.List(v, ino); err != nil || len(list) > 0 || st.UID != 0 || st.Mode&0o77 != 0 {
		return 0, fmt.Errorf("another program has replaced the new directory: %w", unix.EAGAIN)
	}
	for _, inherited := range []string{AccessACL, DefaultACL} {
		if err := env.Ignore(v.RemoveXattr(ino, inherited), unix.ENODATA, unix.EOPNOTSUPP); err != nil {
			return 0, err
		}
	}
	return ino, nil
}

// Fill gives an inode the attributes and copies of e. lost is about the first xattr that it cannot
// have.
func (m *Maker) Fill(ino format.Ino, e *container.Entry) (lost, _ error) {
	v := m.env.Volume
	var now client.Attrs // known only for a file with data
	var err error
	if e.Type() == unix.S_IFREG || IsDir(e) {
		err = m.setData(ino, e)
	}
	if err == nil && e.HasData() {
		if now, err = v.Attrs(ino); err == nil {
			err = m.addCopies(ino, e, now.DataSeq)
		}
	}
	if err == nil && (!e.HasData() || now.UID != e.UID || now.GID != e.GID) {
		err = v.Chown(ino, e.UID, e.GID) // first: it clears set-user-id and capabilities
	}
	if err != nil {
		return nil, err
	}
	mode := ModeBeforeACL(e)
	if e.Type() != unix.S_IFLNK && now.Mode != e.Type()|mode && !m.isMadeWithMode(e) {
		if err := v.Chmod(ino, mode); err != nil {
			return nil, err
		}
	}
	return m.SetXattrs(ino, e), v.SetTimes(ino, e.Atime, e.Mtime)
}

// SetXattrs goes on after a failure, and returns the first one.
func (m *Maker) SetXattrs(ino format.Ino, e *container.Entry) (lost error) {
	for _, x := range e.Xattrs {
		if inode.IsMark(string(x.Name)) || x.Name == inode.HoldXattr && !m.KeepsHolds {
			continue
		}
		if err := m.env.Volume.SetXattr(ino, string(x.Name), x.Value); err != nil && lost == nil {
			lost = fmt.Errorf("set xattr %.255q: %v", x.Name, err) // its ENOSPC need not stop other files
		}
	}
	return lost
}

// XattrOf returns nil if the entry lacks the xattr.
func XattrOf(e *container.Entry, name container.Name) []byte {
	if i := slices.IndexFunc(e.Xattrs, func(x container.Xattr) bool { return x.Name == name }); i >= 0 {
		return e.Xattrs[i].Value
	}
	return nil
}

func (m *Maker) setData(ino format.Ino, e *container.Entry) error {
	v := m.env.Volume
	x := format.IocAttrX{
		Mask:      (format.IocAttrCrtime | format.IocAttrProjectID) & v.AttrMask(),
		CrtimeSec: uint64(e.Crtime[0]), CrtimeNsec: uint32(e.Crtime[1]),
		ProjectID: e.Project, DataVersion: max(e.Version, 1), Size: uint64(e.Size),
	}
	if e.Size > 0 && !IsDir(e) {
		x.Mask |= format.IocAttrDataVersion | format.IocAttrSize
	}
	if e.HasData() {
		x.Flags = format.IocAttrSizeOffline
	}
	return v.SetAttrX(ino, x)
}

// NoteRestored must precede the copies of an inode, so that no dump stops below that inode.
func (m *Maker) NoteRestored(ino format.Ino) error {
	if ino <= m.last {
		return nil
	}
	var last format.Ino
	if err := m.state.Note("restored", &last); err != nil {
		return err
	}
	last = max(last, ino|(format.LockGroup-1))
	if err := m.state.SetNote("restored", last); err != nil {
		return err
	}
	m.last = last
	return nil
}

func (m *Maker) addCopies(ino format.Ino, e *container.Entry, dataSeq uint64) error {
	if err := m.NoteRestored(ino); err != nil {
		return err
	}
	m.newest = max(m.newest, ino)
	for _, c := range e.Copies {
		c.DataSeq = dataSeq
		if err := m.inodes.AddCopy(ino, &c); err != nil {
			return err
		}
	}
	return nil
}

// DropPrivileges takes from a file what would give its users the rights of others, and says what
// that was. The file may have been removed because it was dangerous.
func DropPrivileges(e *container.Entry) (dropped []string) {
	if e.Mode&unix.S_ISUID != 0 {
		dropped = append(dropped, "set-user-id")
	}
	if e.Mode&unix.S_ISGID != 0 {
		dropped = append(dropped, "set-group-id")
	}
	if XattrOf(e, Capabilities) != nil {
		dropped = append(dropped, "capabilities")
	}
	e.Mode &^= unix.S_ISUID | unix.S_ISGID
	e.Xattrs = slices.DeleteFunc(e.Xattrs, func(x container.Xattr) bool { return x.Name == Capabilities })
	return dropped
}
