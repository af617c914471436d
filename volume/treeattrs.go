// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"bytes"
	"iter"
	"strings"
	"syscall"

	"scoutfs/format"
	"scoutfs/format/treecall"
)

// maxPutItems bounds the items of the xattrs of an entry, so that they need no more of a
// transaction than the largest xattr does.
const maxPutItems = 64

// xattrsFunc returns the xattrs of a new inode with the given data_seq.
type xattrsFunc func(dataSeq uint64) iter.Seq2[string, []byte]

// putAttributes follows the flags of an entry, and sets its xattrs. The caller owns s.
func (o *op) putAttributes(s *inodeEdit, e *treecall.Entry) error {
	in, mode := &s.in, e.Item.Mode&modePerm
	if e.Flags&(treecall.SetOwner|treecall.TryOwner) != 0 && !o.c.chown(in, e.Item.UID, e.Item.GID) {
		if e.Flags&treecall.SetOwner != 0 {
			return syscall.EPERM
		}
		o.c.chown(in, in.UID, e.Item.GID)
		mode &= 0o777
	}
	if !o.c.owns(in) {
		return syscall.EPERM
	}
	if e.Flags&treecall.DropACLs != 0 && in.NextXattrID != 0 && o.v.acls {
		for _, name := range [...]string{accessACL, defaultACL} {
			_, err := o.storeXattr(s, &xattrChange{name: name, flags: XattrReplace})
			if err != nil && err != errNoAttr {
				return err
			}
		}
	}
	for name := range e.Xattrs.All() {
		if !o.mayUseXattr(s, name, mayWrite) {
			return syscall.EOPNOTSUPP
		}
	}
	setsMode := e.Flags&treecall.SetMode != 0 && in.Mode&modeType != modeLnk
	if setsMode {
		in.Mode = in.Mode&modeType | mode
		if err := o.chmodACL(s); err != nil {
			return err
		}
	}
	if in.Mode&modeSGID != 0 && (setsMode || len(e.Xattrs) > 0) && !o.c.in(in.GID) && !o.c.Has(CapFsetid) {
		return syscall.EPERM // chmod and a new ACL would clear the bit
	}
	if e.Flags&treecall.SetAtime != 0 {
		o.v.atimes.forget(s.ino)
		in.Atime = e.Item.Atime
	}
	if e.Flags&treecall.SetMtime != 0 {
		in.Mtime = e.Item.Mtime
	}
	return o.storePlainXattrs(s, e.Xattrs.All())
}

// chown gives an inode an owner and a group, if the caller may do that.
func (c *Caller) chown(in *format.Inode, uid, gid uint32) bool {
	may := c.Has(CapChown) || c.UID == in.UID && uid == in.UID && (gid == in.GID || c.in(gid))
	if may {
		in.UID = uid
		in.GID = gid
	}
	return may
}

// mayUseXattr reports whether the caller can get an xattr as it is stored, or set it as the owner.
func (o *op) mayUseXattr(s *inodeEdit, name string, want uint16) bool {
	switch {
	case isACLName(name):
		return o.v.acls && s.in.Mode&modeType != modeLnk
	case strings.HasPrefix(name, trustedPrefix):
		return o.c.Has(CapSysAdmin)
	case name == "security.selinux", name == "security.NTACL": // whole trees of servers have these
		return want == mayRead || o.c.Has(CapSysAdmin)
	}
	return strings.HasPrefix(name, "user.") && !strings.HasPrefix(name, "user.scoutfs.") &&
		(isReg(&s.in) || isDir(&s.in)) && o.access(s, want) == nil
}

// storePlainXattrs stores xattrs that the kernel does not check, and that need no further lock.
func (o *op) storePlainXattrs(s *inodeEdit, xattrs iter.Seq2[string, []byte]) error {
	items := 0
	for name, val := range xattrs {
		if len(name) > format.MaxNameLen || strings.IndexByte(name, 0) >= 0 {
			return syscall.EINVAL
		}
		if err := checkXattrName(name); err != nil && !isACLName(name) {
			return err
		}
		tags, err := parseTagged(name)
		if err != nil {
			return err
		}
		items += format.XattrParts(len(name), len(val))
		if items > maxPutItems || tags.set&(format.TagTotl|format.TagIndx) != 0 || name == markName ||
			name == capabilities || isACLName(name) && !(o.v.acls && isStoredForm(&s.in, name, val)) {
			return syscall.EOPNOTSUPP
		}
		if val == nil {
			val = []byte{}
		}
		if _, err := o.storeXattr(s, &xattrChange{name: name, val: val, tags: tags}); err != nil {
			return err
		}
	}
	return nil
}

// isStoredForm reports whether setting an ACL would store just this value, and leave the mode
// alone.
func isStoredForm(in *format.Inode, name string, val []byte) bool {
	a, err := parseACL(val)
	if err != nil || !a.valid() || !bytes.Equal(a.bytes(), val) {
		return false
	}
	if name == defaultACL {
		return isDir(in)
	}
	mode, equivalent := a.mode()
	return !equivalent && mode == in.Mode&0o777
}
