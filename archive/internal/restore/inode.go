// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/format"
	"scoutfs/internal/client"
)

const (
	accessACL    = "system.posix_acl_access"
	defaultACL   = "system.posix_acl_default"
	capabilities = "security.capability"

	// deepLevels is the depth from which directories are prepared in their parents, and files are
	// linked there. For a rename from elsewhere, the volume and the kernel visit all directories
	// above.
	deepLevels = 32
)

// create makes an inode. It prepares the inode under another name and then renames it, so that it
// appears whole or not at all, and never replaces another. mark may be nil, and runs before the
// rename.
func (b *builder) create(e *container.Entry, at spot, mark func(format.Ino) error) (format.Ino, error) {
	v := b.env.Volume
	home, tmp, ino, err := b.prepare(e, at.dir)
	if err != nil {
		return 0, err
	}
	lost, err := b.fill(ino, e)
	if err == nil && mark != nil {
		err = mark(ino)
	}
	if err == nil {
		err = b.mayPublish()
	}
	isLinked := !isDir(e) && at.dir.depth >= deepLevels
	if err == nil && isLinked {
		err = v.Link(ino, at.dir.ino, at.name)
	} else if err == nil {
		err = v.Rename(home, tmp, at.dir.ino, at.name)
	}
	if err != nil || isLinked {
		_ = v.Remove(home, tmp) // otherwise when this worker exits
	}
	if err != nil {
		return 0, err
	}
	b.reportXattrs(at.path(), lost)
	return ino, nil
}

func (b *builder) reportXattrs(path string, lost error) {
	if lost != nil {
		b.fail("a file is back without some of its xattrs", path, lost)
	}
}

// prepare makes an empty inode that only root can reach.
func (b *builder) prepare(e *container.Entry, parent *dir) (home format.Ino, tmp string, ino format.Ino, err error) {
	v := b.env.Volume
	if isDir(e) && parent.depth >= deepLevels && b.user == nil {
		tmp = fmt.Sprint(".scoutfs-restore-", e.Ino)
		ino, err = b.prepareInPlace(parent.ino, tmp)
		return parent.ino, tmp, ino, err
	}
	if home, err = b.findHome(); err != nil {
		return 0, "", 0, err
	}
	b.prepared++ // a name that could not be removed must not stop the next inode
	if tmp = fmt.Sprint("new-", b.prepared); e.Type() == unix.S_IFLNK {
		ino, err = v.Symlink(home, tmp, string(e.Target))
	} else if b.isMadeWithMode(e) {
		item := format.Inode{Mode: e.Type() | modeBeforeACL(e)}
		ino, err = b.putOne(client.TreeEntry{Parent: home, Name: tmp, Item: item, MaxIno: math.MaxUint64})
	} else {
		ino, err = v.Mknod(home, tmp, firstMode(e), e.Rdev)
	}
	if err != nil {
		b.homeSeen = time.Time{}
	}
	return home, tmp, ino, err
}

// isMadeWithMode reports whether a directory cannot get its mode later. The unit of an agent, which
// works for users, forbids the system calls that set these bits.
func (b *builder) isMadeWithMode(e *container.Entry) bool {
	return b.user != nil && isDir(e) && e.Mode&(unix.S_ISUID|unix.S_ISGID) != 0
}

// modeBeforeACL leaves out the bits that an ACL brings back. Without the ACL they would admit other
// users than it does.
func modeBeforeACL(e *container.Entry) uint32 {
	if xattrOf(e, accessACL) != nil {
		return e.Mode & 0o7700
	}
	return e.Mode & 0o7777
}

// findHome returns the directory of this worker, which only root can enter. Another worker takes
// it away only after minutes of silence, so one look in a second suffices.
func (b *builder) findHome() (_ format.Ino, err error) {
	if time.Since(b.homeSeen) > time.Second {
		now := time.Now()
		if b.home, err = b.worker.Home(); err != nil {
			return 0, err
		}
		b.homeSeen = now
	}
	return b.home, nil
}

// firstMode returns the mode with which an inode is made. For most files that saves a chmod. Other
// users cannot write to a file before it is complete.
func firstMode(e *container.Entry) uint32 {
	if e.HasData() && xattrOf(e, accessACL) == nil {
		return e.Mode & (unix.S_IFMT | 0o755)
	}
	return e.Type() | 0o600
}

// prepareInPlace makes a directory in a parent that a user may change at any time.
func (b *builder) prepareInPlace(parent format.Ino, name string) (format.Ino, error) {
	v := b.env.Volume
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
	for _, inherited := range []string{accessACL, defaultACL} {
		if err := env.Ignore(v.RemoveXattr(ino, inherited), unix.ENODATA, unix.EOPNOTSUPP); err != nil {
			return 0, err
		}
	}
	return ino, nil
}

// fill gives an inode the attributes and copies of e. lost is about the first xattr that it cannot
// have.
func (b *builder) fill(ino format.Ino, e *container.Entry) (lost, _ error) {
	v := b.env.Volume
	var now client.Attrs // known only for a file with data
	var err error
	if e.Type() == unix.S_IFREG || isDir(e) {
		err = b.setData(ino, e)
	}
	if err == nil && e.HasData() {
		if now, err = v.Attrs(ino); err == nil {
			err = b.addCopies(ino, e, now.DataSeq)
		}
	}
	if err == nil && (!e.HasData() || now.UID != e.UID || now.GID != e.GID) {
		err = v.Chown(ino, e.UID, e.GID) // first: it clears set-user-id and capabilities
	}
	if err != nil {
		return nil, err
	}
	mode := modeBeforeACL(e)
	if e.Type() != unix.S_IFLNK && now.Mode != e.Type()|mode && !b.isMadeWithMode(e) {
		if err := v.Chmod(ino, mode); err != nil {
			return nil, err
		}
	}
	return b.setXattrs(ino, e), v.SetTimes(ino, e.Atime, e.Mtime)
}

// setXattrs goes on after a failure, and returns the first one.
func (b *builder) setXattrs(ino format.Ino, e *container.Entry) (lost error) {
	for _, x := range e.Xattrs {
		if inode.IsMark(string(x.Name)) {
			continue
		}
		if err := b.env.Volume.SetXattr(ino, string(x.Name), x.Value); err != nil && lost == nil {
			lost = fmt.Errorf("set xattr %.255q: %v", x.Name, err) // its ENOSPC need not stop other files
		}
	}
	return lost
}

func xattrOf(e *container.Entry, name container.Name) []byte {
	if i := slices.IndexFunc(e.Xattrs, func(x container.Xattr) bool { return x.Name == name }); i >= 0 {
		return e.Xattrs[i].Value
	}
	return nil
}

func (b *builder) setData(ino format.Ino, e *container.Entry) error {
	v := b.env.Volume
	x := format.IocAttrX{
		Mask:      (format.IocAttrCrtime | format.IocAttrProjectID) & v.AttrMask(),
		CrtimeSec: uint64(e.Crtime[0]), CrtimeNsec: uint32(e.Crtime[1]),
		ProjectID: e.Project, DataVersion: max(e.Version, 1), Size: uint64(e.Size),
	}
	if e.Size > 0 && !isDir(e) {
		x.Mask |= format.IocAttrDataVersion | format.IocAttrSize
	}
	if e.HasData() {
		x.Flags = format.IocAttrSizeOffline
	}
	return v.SetAttrX(ino, x)
}

// noteRestored must precede the copies of an inode, so that no dump stops below that inode.
func (b *builder) noteRestored(ino format.Ino) error {
	if ino <= b.last {
		return nil
	}
	var last format.Ino
	if err := b.state.Note("restored", &last); err != nil {
		return err
	}
	last = max(last, ino|(format.LockGroup-1))
	if err := b.state.SetNote("restored", last); err != nil {
		return err
	}
	b.last = last
	return nil
}

func (b *builder) addCopies(ino format.Ino, e *container.Entry, dataSeq uint64) error {
	if err := b.noteRestored(ino); err != nil {
		return err
	}
	b.newest = max(b.newest, ino)
	for _, c := range e.Copies {
		c.DataSeq = dataSeq
		if err := b.inodes.AddCopy(ino, &c); err != nil {
			return err
		}
	}
	return nil
}

// retain comes last, since a file under retention cannot get names. It can be repeated.
func (b *builder) retain(ino format.Ino, e *container.Entry) error {
	v := b.env.Volume
	if !e.Retention {
		return nil
	}
	if attrs, err := v.Attrs(ino); err != nil || attrs.Retention {
		return err
	}
	x := format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention}
	return env.Wrap(v.SetAttrX(ino, x), "set retention")
}

// dropPrivileges takes from a file what would give its users the rights of others, and says what
// that was. The file may have been removed because it was dangerous.
func dropPrivileges(e *container.Entry) (dropped []string) {
	if e.Mode&unix.S_ISUID != 0 {
		dropped = append(dropped, "set-user-id")
	}
	if e.Mode&unix.S_ISGID != 0 {
		dropped = append(dropped, "set-group-id")
	}
	if xattrOf(e, capabilities) != nil {
		dropped = append(dropped, "capabilities")
	}
	e.Mode &^= unix.S_ISUID | unix.S_ISGID
	e.Xattrs = slices.DeleteFunc(e.Xattrs, func(x container.Xattr) bool { return x.Name == capabilities })
	return dropped
}
