// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"bytes"
	"errors"
	"strings"
	"syscall"

	"scoutfs/base/dosattr"
	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

// checkXattrName refuses names outside of the name spaces.
// See doc/reference/semantics.md#xattrs.
func checkXattrName(name string) error {
	if isACLName(name) {
		return nil
	}
	for _, prefix := range [...]string{"user.", trustedPrefix, "security.", "scoutfs."} {
		if strings.HasPrefix(name, prefix) {
			if len(name) == len(prefix) {
				return syscall.EINVAL
			}
			return nil
		}
	}
	return syscall.EOPNOTSUPP
}

// xattr is a stored xattr as its first part tells.
type xattr struct {
	id     uint64
	valLen int
	parts  int
}

func xattrOf(key *format.Key, h format.XattrHdr) xattr {
	return xattr{id: key.Third, valLen: int(h.ValLen), parts: format.XattrParts(int(h.NameLen), int(h.ValLen))}
}

// findXattr looks an xattr up. The beginning of its value is returned in memory
// of o.buf. ENODATA if it is not there.
func (o *op) findXattr(lk *lock.Lock, ino format.Ino, name string) (x xattr, val []byte, err error) {
	return o.seekXattr(lk, ino, name, true)
}

// seekXattr is findXattr. Without mayWait it fails with EAGAIN unless the items are cached.
func (o *op) seekXattr(lk *lock.Lock, ino format.Ino, name string, mayWait bool) (x xattr, val []byte, err error) {
	hash := format.XattrNameHash(name)
	key := format.KeyXattr(ino, hash, 0, 0)
	last := format.KeyXattr(ino, hash, format.MaxKeyU64, 255)
	for {
		var n int
		if mayWait {
			n, err = o.v.engine.Next(&o.wait, lk, &key, &last, o.buf[:])
		} else {
			n, err = o.v.engine.CachedNext(lk, &key, &last, o.buf[:])
		}
		if notFound(err) {
			return x, nil, errNoAttr
		}
		if err != nil {
			return x, nil, err
		}
		if key.Fourth == 0 {
			h, got, val, ok := format.ParseXattr(o.buf[:min(n, len(o.buf))])
			if !ok {
				return x, nil, corrupt("xattr item %v of %d bytes", key, n)
			}
			if string(got) == name {
				return xattrOf(&key, h), val, nil
			}
		}
		if key.Third == format.MaxKeyU64 {
			return x, nil, errNoAttr
		}
		key.Third, key.Fourth = key.Third+1, 0
	}
}

// readXattr copies the value of an xattr to buf, which must have room for it.
// val is what findXattr returned.
func (o *op) readXattr(lk *lock.Lock, ino format.Ino, name string, x xattr, val, buf []byte) error {
	n := copy(buf, val)
	hash := format.XattrNameHash(name)
	for part := 1; part < x.parts; part++ {
		key := format.KeyXattr(ino, hash, x.id, uint8(part))
		got, err := o.v.engine.Lookup(&o.wait, lk, &key, o.buf[:])
		if err != nil && !notFound(err) {
			return err
		}
		if err != nil || got != min(format.MaxValue, x.valLen-n) {
			return corrupt("xattr item %v is missing or has %d bytes", key, got)
		}
		n += copy(buf[n:], o.buf[:got])
	}
	return nil
}

// Getxattr copies the value of an xattr to buf and returns its length; with an
// empty buf only the length. ENODATA, ERANGE, EOPNOTSUPP.
func (v *Volume) Getxattr(c *Caller, ino format.Ino, name string, buf []byte) (int, error) {
	if len(name) > format.MaxNameLen {
		return 0, errNoAttr
	}
	if err := checkXattrName(name); err != nil {
		return 0, err
	}
	if isACLName(name) && !v.acls {
		return 0, syscall.EOPNOTSUPP
	}
	o := v.start(c)
	defer o.end()
	lk, err := o.lockRead(ino)
	if err != nil {
		return 0, err
	}
	lk.NoteRead(ino, name, 1)
	st := &v.stripes[stripeOf(ino)]
	st.RLock()
	defer st.RUnlock()
	x, val, err := o.findXattr(lk, ino, name)
	if err != nil {
		return 0, err
	}
	if len(buf) == 0 {
		return x.valLen, nil
	}
	if len(buf) < x.valLen {
		return 0, syscall.ERANGE
	}
	return x.valLen, o.readXattr(lk, ino, name, x, val, buf)
}

// Setxattr sets an xattr. flags is 0, XattrCreate (EEXIST if it is there) or
// XattrReplace (ENODATA if it is not), and XattrKillSGID. ERANGE, E2BIG,
// EINVAL, EOPNOTSUPP, EPERM, ENOSPC. See doc/reference/semantics.md#xattrs.
func (v *Volume) Setxattr(c *Caller, ino format.Ino, name string, val []byte, flags uint32) error {
	switch {
	case len(name) > format.MaxNameLen:
		return syscall.ERANGE
	case len(val) > format.MaxXattrValue:
		return syscall.E2BIG
	case flags&^(XattrCreate|XattrReplace|XattrKillSGID) != 0 ||
		flags&(XattrCreate|XattrReplace) == XattrCreate|XattrReplace:
		return syscall.EINVAL
	}
	if isACLName(name) {
		return v.setACL(c, ino, name, val, flags)
	}
	if val == nil {
		val = []byte{}
	}
	return v.setXattr(c, ino, &xattrChange{name: name, val: val, flags: flags})
}

// Removexattr removes an xattr. ENODATA if it is not there.
func (v *Volume) Removexattr(c *Caller, ino format.Ino, name string) error {
	if len(name) > format.MaxNameLen {
		return syscall.ERANGE
	}
	if isACLName(name) {
		return v.setACL(c, ino, name, nil, XattrReplace)
	}
	return v.setXattr(c, ino, &xattrChange{name: name, flags: XattrReplace})
}

// xattrChange is what is to become of an xattr.
type xattrChange struct {
	name  string
	val   []byte // nil: remove it
	flags uint32
	tags  tagged

	keepCtime bool
	expected  *[]byte // if set, the value that the xattr must have; a missing one counts as empty

	totl, index *lock.Lock
}

// setXattr sets or removes an xattr that is no ACL.
func (v *Volume) setXattr(c *Caller, ino format.Ino, x *xattrChange) error {
	if err := checkXattrName(x.name); err != nil {
		return err
	}
	var err error
	if x.tags, err = parseTagged(x.name); err != nil {
		return err
	}
	if x.val != nil {
		if err := x.tags.checkValue(x.val); err != nil {
			return err
		}
	}
	if x.tags.set&format.TagIndx != 0 && v.vers < 2 {
		return syscall.EOPNOTSUPP
	}
	if x.tags.set != 0 && !c.Has(CapSysAdmin) || strings.HasPrefix(x.name, format.ProjectUsagePrefix) {
		return syscall.EPERM
	}
	if format.IsOfSums(x.name) && x.name != format.FirstSums || x.name == format.FirstSums && x.val != nil {
		return nil // only mounts keep checksums, but the agents of release 0.7 offer theirs
	}
	o := v.start(c)
	defer o.end()
	s, err := o.lockInode(ino)
	if err != nil {
		return err
	}
	switch {
	case x.name == format.FirstSums:
		return o.removeSums(s)
	case x.name == format.AppendsName && len(x.val) > 0:
		return syscall.EINVAL
	case x.name == format.AppendsName && x.val != nil:
		return o.beginAppends(s)
	case x.name == format.HeldName:
		return o.changeHolds(s, x)
	}
	if err := o.lockTags(x); err != nil {
		return err
	}
	err = o.change(kindOf(x.val != nil), func() error { return o.setXattrIn(s, x) })
	if err == nil && !x.keepCtime {
		o.showChange(ino, &s.old, &s.in)
	}
	return err
}

// kindOf is the kind of a change that needs more space or, like removing an xattr, does
// not. The original refuses to remove xattrs once metadata is low; here that helps.
func kindOf(grows bool) txn.Kind {
	if grows {
		return txn.Allocating
	}
	return txn.Freeing
}

// lockTags acquires what the tags of a name need.
func (o *op) lockTags(x *xattrChange) (err error) {
	if x.tags.set&format.TagTotl != 0 {
		if x.totl, err = o.acquire(lock.Totl(), format.LockWriteOnly); err != nil {
			return err
		}
	}
	if x.tags.set&format.TagIndx != 0 {
		x.index, err = o.acquire(lock.XattrIndex(), format.LockWriteOnly)
	}
	return err
}

// setXattrIn makes all changes in the open transaction.
func (o *op) setXattrIn(s *inodeEdit, x *xattrChange) error {
	if err := o.checkAlive(s); err != nil {
		return err
	}
	if isRetained(&s.in) && strings.HasPrefix(x.name, "user.") {
		return syscall.EPERM
	}
	if x.name == markName {
		if err := o.marks.check(s); err != nil {
			return err
		}
	}
	if x.expected != nil {
		if err := o.compareXattr(s, x.name, *x.expected); err != nil {
			return err
		}
	}
	noop, err := o.storeXattr(s, x)
	if err != nil {
		return err
	}
	if !noop {
		s.in.Version++
	}
	if !noop && !x.keepCtime {
		s.in.Ctime = o.v.timestamp()
	}
	return o.writeInode(s)
}

// storeXattr replaces the items of an xattr and does what its tags say. It
// does not store the inode. noop says that nothing had to change.
func (o *op) storeXattr(s *inodeEdit, x *xattrChange) (noop bool, err error) {
	x.val = dosattr.Stored(x.name, x.val) // a program may have copied it from a released file
	old, val, err := o.findXattr(s.lk, s.ino, x.name)
	exists := err == nil
	switch {
	case err != nil && err != errNoAttr:
		return false, err
	case exists && x.flags&XattrCreate != 0:
		return false, syscall.EEXIST
	case !exists && x.flags&XattrReplace != 0:
		return false, errNoAttr
	case exists && x.val != nil && x.tags.set&format.TagIndx != 0:
		return true, nil
	}
	// Only administrators and the mount set tags. An inode has two ACLs at most, and its owner must
	// always be able to protect it.
	if x.val != nil && x.tags.set == 0 && !isACLName(x.name) {
		if err := o.checkXattrRoom(s, format.XattrParts(len(x.name), len(x.val))-old.parts); err != nil {
			return false, err
		}
	}
	var oldTotal uint64
	if exists && x.tags.set&format.TagTotl != 0 {
		if oldTotal, err = totlValue(val, old.valLen); err != nil {
			return false, err
		}
	}
	switch x.name {
	case format.DamageName:
		o.v.versions.withoutDamage.remove(s.ino)
	case capabilities:
		o.v.versions.withoutCapabilities.remove(s.ino)
	}
	id := old.id
	if !exists {
		id = s.in.NextXattrID
		s.in.NextXattrID++
	}
	if err := o.storeParts(s, x, id, old.parts); err != nil {
		return false, err
	}
	return false, o.tagEffects(s, x, id, exists, oldTotal)
}

// appendXattrHead appends what precedes the value in the first item of an xattr.
func appendXattrHead(b []byte, name string, valLen int) []byte {
	h := format.XattrHdr{ValLen: uint16(valLen), NameLen: uint8(len(name))}
	return append(append(b, format.Bytes(&h)...), name...)
}

// storeParts writes the items of an xattr that has oldParts of them now.
func (o *op) storeParts(s *inodeEdit, x *xattrChange, id uint64, oldParts int) error {
	hash := format.XattrNameHash(x.name)
	parts := 0
	if x.val != nil {
		parts = format.XattrParts(len(x.name), len(x.val))
	}
	rest := x.val
	for part := range parts {
		val := o.val[:0]
		if part == 0 {
			val = appendXattrHead(val, x.name, len(x.val))
		}
		n := min(len(rest), format.MaxValue-len(val))
		val = append(val, rest[:n]...)
		rest = rest[n:]
		key := format.KeyXattr(s.ino, hash, id, uint8(part))
		var err error
		if part < oldParts {
			err = o.tx.Update(s.lk, &key, val)
		} else {
			err = o.tx.Create(s.lk, &key, val)
		}
		if err != nil {
			return err
		}
	}
	for part := parts; part < oldParts; part++ {
		key := format.KeyXattr(s.ino, hash, id, uint8(part))
		if err := o.tx.Delete(s.lk, &key); err != nil {
			return entryError(err)
		}
	}
	return nil
}

// trustedPrefix begins the names of the xattrs that need CAP_SYS_ADMIN.
const trustedPrefix = "trusted."

// Listxattr copies the names of xattrs to buf, each with a NUL, and returns how many bytes they
// need; with an empty buf only that. It leaves out those with the tag hide, and the trusted ones
// unless the caller has CAP_SYS_ADMIN. ERANGE if buf is too small. See
// doc/reference/semantics.md#xattrs.
func (v *Volume) Listxattr(c *Caller, ino format.Ino, buf []byte) (int, error) {
	n := 0
	var isAsked, isAdmin bool // the question costs system calls
	err := v.walkXattrs(c, ino, 0, 0, func(_ uint32, _ uint64, name []byte, hidden bool) error {
		isTrusted := bytes.HasPrefix(name, []byte(trustedPrefix))
		if isTrusted && !isAsked {
			isAsked, isAdmin = true, c.Has(CapSysAdmin)
		}
		if hidden || isTrusted && !isAdmin {
			return nil
		}
		if len(buf) > 0 {
			if n+len(name)+1 > len(buf) {
				return syscall.ERANGE
			}
			copy(buf[n:], name)
			buf[n+len(name)] = 0
		}
		n += len(name) + 1
		return nil
	})
	if err != nil {
		return 0, err
	}
	return n, nil
}

// ListHidden copies names of xattrs with the tag hide to buf, each with a NUL,
// from the cursor (hash, id) on, and returns how many bytes it filled and the
// next cursor. It stops at the first name that does not fit.
func (v *Volume) ListHidden(
	c *Caller, ino format.Ino, hash uint32, id uint64, buf []byte,
) (n int, nextHash uint32, nextID uint64, err error) {
	nextHash, nextID = hash, id
	err = v.walkXattrs(c, ino, hash, id, func(hash uint32, id uint64, name []byte, hidden bool) error {
		if !hidden {
			return nil
		}
		if n+len(name)+1 > len(buf) {
			return errStop
		}
		n += copy(buf[n:], name)
		buf[n] = 0
		n++
		nextHash, nextID = hash, id+1
		return nil
	})
	if err == errStop {
		err = nil
	}
	return n, nextHash, nextID, err
}

// errStop ends a walk early.
var errStop = errors.New("volume: stop")

// walkXattrs calls fn for the names in order of (hash, id), from a position on. fn must not block.
func (v *Volume) walkXattrs(c *Caller, ino format.Ino, hash uint32, id uint64,
	fn func(hash uint32, id uint64, name []byte, hidden bool) error) error {
	o := v.start(c)
	defer o.end()
	lk, err := o.lockRead(ino)
	if err != nil {
		return err
	}
	st := &v.stripes[stripeOf(ino)]
	st.RLock()
	defer st.RUnlock()
	key := format.KeyXattr(ino, hash, id, 0)
	for {
		name, err := o.nextXattr(lk, &key)
		if notFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		tags, ok := format.ParseTags(string(name))
		if err := fn(uint32(key.Second), key.Third, name, ok && tags&format.TagHide != 0); err != nil {
			return err
		}
		if key, ok = afterXattr(key); !ok {
			return nil
		}
	}
}

// nextXattr reads the first part of an inode's first xattr at or after key, and sets key to
// its key. The name is in o.buf. ENOENT if there is none.
func (o *op) nextXattr(lk *lock.Lock, key *format.Key) (name []byte, err error) {
	_, name, _, err = o.nextXattrWithValue(lk, key)
	return name, err
}

// nextXattrWithValue is nextXattr that also returns what findXattr would.
func (o *op) nextXattrWithValue(lk *lock.Lock, key *format.Key) (x xattr, name, val []byte, err error) {
	last := format.KeyXattr(format.Ino(key.First), 1<<32-1, format.MaxKeyU64, 255)
	last.Second = format.MaxKeyU64
	for {
		n, err := o.v.engine.Next(&o.wait, lk, key, &last, o.buf[:])
		if err != nil {
			return x, nil, nil, err
		}
		if key.Fourth == 0 {
			h, name, val, ok := format.ParseXattr(o.buf[:min(n, len(o.buf))])
			if !ok {
				return x, nil, nil, corrupt("xattr item %v of %d bytes", *key, n)
			}
			return xattrOf(key, h), name, val, nil
		}
		var ok bool
		if *key, ok = afterXattr(*key); !ok {
			return x, nil, nil, syscall.ENOENT
		}
	}
}

// afterXattr is where the first xattr after that of key can begin.
func afterXattr(key format.Key) (format.Key, bool) {
	key.Fourth = 0
	if key.Third++; key.Third == 0 {
		key.Second++
	}
	return key, key.Third != 0 || key.Second != 0
}
