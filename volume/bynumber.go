// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"bytes"
	"syscall"

	"scoutfs/format"
)

// Calls for archive software that names an inode by its number and has not opened it.

// checkAlive refuses to change an inode that a deletion may have begun with: what the change adds
// would stay behind. Each step has to check, since no open file protects such a caller.
func (o *op) checkAlive(s *inodeEdit) error {
	if s.in.Nlink == 0 && !o.v.refs.Used(s.ino) {
		return syscall.ESTALE
	}
	return nil
}

// ReadXattrs calls fn with the xattrs whose names want accepts, hidden ones too, from the cursor
// (hash, id) on. If fn refuses one, more is true and the next cursor is at that xattr. The value is
// valid only during the call of fn. Of the read checksums it gives only a summary.
func (v *Volume) ReadXattrs(c *Caller, ino format.Ino, hash uint32, id uint64, want func(name string) bool,
	fn func(name string, val []byte) bool) (nextHash uint32, nextID uint64, more bool, err error) {
	type found struct {
		hash uint32
		id   uint64
		name string
	}
	if hash == 0 && id == 0 {
		give := func(name string, val []byte) bool { return !want(name) || fn(name, val) }
		err := v.lookAtSums(c, ino, func(f *fileSums) { more = !f.eachOfSummary(give) })
		if err != nil && err != syscall.ESTALE || more { // a deleted file has no xattrs
			return 0, 0, more, err
		}
	}
	const batch = 64
	val := make([]byte, format.MaxValue)
	for err = errStop; err == errStop; {
		var list []found
		err = v.walkXattrs(c, ino, hash, id, func(h uint32, i uint64, name []byte, _ bool) error {
			hash, id = h, i
			if len(list) == batch {
				return errStop
			}
			if !format.IsOfSums(name) && want(string(name)) {
				list = append(list, found{h, i, string(name)})
			}
			return nil
		})
		for _, x := range list {
			n, err := v.Getxattr(c, ino, x.name, val)
			if err == syscall.ERANGE {
				val = make([]byte, format.MaxXattrValue)
				n, err = v.Getxattr(c, ino, x.name, val)
			}
			switch {
			case err == errNoAttr || err == syscall.EOPNOTSUPP: // it was removed, or is an ACL and these are off
			case err != nil:
				return 0, 0, false, err
			case !fn(x.name, val[:n]):
				return x.hash, x.id, true, nil
			}
		}
	}
	return 0, 0, false, err
}

// SetHiddenXattr is [Volume.Setxattr] for a name with the tag hide, or [Volume.Removexattr] if val
// is nil. It leaves ctime alone, since programs cannot see the change. EINVAL for other names.
func (v *Volume) SetHiddenXattr(c *Caller, ino format.Ino, name string, val []byte, flags uint32) error {
	tags, ok := format.ParseTags(name)
	switch {
	case len(name) > format.MaxNameLen:
		return syscall.ERANGE
	case len(val) > format.MaxXattrValue:
		return syscall.E2BIG
	case !ok || tags&format.TagHide == 0 || flags != 0 && flags != XattrCreate && flags != XattrReplace:
		return syscall.EINVAL
	case val == nil:
		flags = XattrReplace
	}
	return v.setXattr(c, ino, &xattrChange{name: name, val: val, flags: flags, keepCtime: true})
}

// SwapHiddenXattr is [Volume.SetHiddenXattr] if the xattr has the value old, and otherwise fails
// with EAGAIN. In old, an empty value also stands for a missing xattr. An empty val removes it.
func (v *Volume) SwapHiddenXattr(c *Caller, ino format.Ino, name string, old, val []byte) error {
	tags, ok := format.ParseTags(name)
	if !ok || tags&format.TagHide == 0 || len(name) > format.MaxNameLen || len(val) > format.MaxXattrValue {
		return syscall.EINVAL
	}
	x := &xattrChange{name: name, val: val, keepCtime: true, expected: &old}
	if len(val) == 0 {
		x.val, x.flags = nil, XattrReplace
	}
	return v.setXattr(c, ino, x)
}

// valueOf returns the value of an xattr, which is empty if that is missing.
func (o *op) valueOf(s *inodeEdit, name string) ([]byte, error) {
	x, start, err := o.findXattr(s.lk, s.ino, name)
	if err != nil && err != errNoAttr {
		return nil, err
	}
	value := make([]byte, x.valLen)
	return value, o.readXattr(s.lk, s.ino, name, x, start, value)
}

// compareXattr returns EAGAIN unless an xattr has a value.
func (o *op) compareXattr(s *inodeEdit, name string, want []byte) error {
	got, err := o.valueOf(s, name)
	if err == nil && !bytes.Equal(got, want) {
		return syscall.EAGAIN
	}
	return err
}

// ReadOnline is [Volume.Read] that never waits for an agent. ESTALE if it meets offline data, or if
// the file does not have the data version afterwards. Version 0 stands for any.
func (v *Volume) ReadOnline(c *Caller, ino format.Ino, version uint64, off int64, buf []byte) (int, error) {
	return v.readOnline(c, ino, version, off, buf, allChecks)
}

// ReadUnchecked is [Volume.ReadOnline] that also returns bytes which do not have their checksum.
func (v *Volume) ReadUnchecked(c *Caller, ino format.Ino, version uint64, off int64, buf []byte) (int, error) {
	return v.readOnline(c, ino, version, off, buf, noChecks)
}

func (v *Volume) readOnline(c *Caller, ino format.Ino, version uint64, off int64, buf []byte,
	checks readChecks) (int, error) {
	if off < 0 {
		return 0, syscall.EINVAL
	}
	reader := *c
	reader.Atime, reader.Kernel = AtimeNever, &KernelRequest{Readahead: true}
	o := v.start(&reader)
	o.checks = checks
	var n int
	err := o.await(func() (err error) {
		n, err = o.read(ino, uint64(off), buf)
		return err
	})
	o.end()
	if err == errReadahead {
		return 0, syscall.ESTALE
	}
	if err != nil || version == 0 {
		return n, err
	}
	return n, v.confirmVersion(c, ino, version)
}

// confirmVersion fails with ESTALE unless the data that was just read is of a version.
func (v *Volume) confirmVersion(c *Caller, ino format.Ino, version uint64) error {
	o := v.start(c)
	defer o.end()
	lk, err := o.lockRead(ino)
	if err != nil {
		return err
	}
	st := &v.stripes[stripeOf(ino)]
	st.Lock() // a direct overwrite shares the stripe with reads, and moves the version at its end
	defer st.Unlock()
	var in format.Inode
	if err := o.readInode(lk, ino, &in); err != nil {
		return err
	}
	return checkArchived(&in, version)
}

// StageHole is [Volume.PunchOffline] for a range in which the archived file has a hole. That brings
// back what the file had, so retention allows it as it allows [Volume.Stage].
func (v *Volume) StageHole(c *Caller, ino format.Ino, off, n, version uint64) error {
	return v.punchOffline(c, ino, off, n, version, true)
}
