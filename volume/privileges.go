// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/format"
)

// The kernel checks nothing for the calls that archive software moves data with. This file has
// the rules that it applies to a write. See doc/design/security.md#permissions.

// checkRetention refuses to change the data of a file under retention, unless the caller is
// trusted to bring back the same contents.
func (o *op) checkRetention(in *format.Inode) error {
	if isRetained(in) && !o.c.Has(CapSysAdmin) {
		return syscall.EPERM
	}
	return nil
}

// dropPrivileges takes from a file what a write takes, in the transaction that changes its data.
// isExchange says that the change is a release or a stage. Those leave the contents as they are if
// archive software makes them, so a caller with CAP_SYS_ADMIN keeps the file's capabilities. The
// caller stores the inode, and tells the kernel if the mode has changed.
func (o *op) dropPrivileges(s *inodeEdit, isExchange bool) error {
	isKept := isRetained(&s.in) // only archive software gets here then
	if s.in.Mode&(modeSUID|modeSGID) != 0 && !isKept && !o.c.Has(CapFsetid) {
		o.killPriv(&s.in)
	}
	changed := s.in.Mode != s.old.Mode
	if s.in.NextXattrID != 0 && !(isExchange && o.c.Has(CapSysAdmin)) {
		_, err := o.storeXattr(s, &xattrChange{name: capabilities, flags: XattrReplace})
		if err != nil && err != errNoAttr {
			return err
		}
		changed = changed || err == nil
	}
	if changed {
		s.in.Ctime = o.v.timestamp()
		s.in.Version++
		s.stripped = true
	}
	return nil
}
