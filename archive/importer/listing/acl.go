// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"scoutfs/archive/container"
	"scoutfs/base/pax"
)

const aclXattr = "system.posix_acl_"

// appendACL appends the xattr of an ACL in the form of getfacl, unless that is empty.
func (l *Lister) appendACL(list []container.Xattr, kind, text string) ([]container.Xattr, error) {
	value, err := pax.ParseACL(text, l.idOf)
	if value == nil {
		return list, err
	}
	return append(list, container.Xattr{Name: container.Name(aclXattr + kind), Value: value}), err
}

// followACL gives the mode the bits that the access ACL will set, so that one step of the volume
// can make the file. The mask follows the group in an ACL, and so overrides it.
func (it *Item) followACL() {
	const header, entry = 4, 8                                                          // bytes
	shifts := [...]struct{ tag, bits byte }{{0x01, 6}, {0x04, 3}, {0x10, 3}, {0x20, 0}} // owner, group, mask, others
	for _, x := range it.Xattrs {
		for at := header; x.Name == aclXattr+"access" && at+entry <= len(x.Value); at += entry {
			for _, s := range shifts {
				if x.Value[at] == s.tag {
					it.Mode = it.Mode&^(7<<s.bits) | uint32(x.Value[at+2]&7)<<s.bits
				}
			}
		}
	}
}
