// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/txn"
)

// A file that serves as a block device has a mark, a hidden xattr. It counts while the mount that
// it names is one of the volume's. See doc/reference/semantics.md#the-mark.
const (
	markName = "scoutfs.hide.block"

	// markedIDs is where the xattr ids of a file continue when it gets its first mark. So the inode
	// shows whether a file can have one, and no other file pays for a lookup.
	markedIDs = 1 << 40
)

// mark is the value of the xattr.
type mark struct {
	rid     format.Rid
	token   uint64 // names the device
	dataSeq uint64 // the inode's data_seq after the owner's last change; any other change alters it
}

// markOp is the part of an operation that keeps the marks of attached files, and refuses the
// changes that they forbid. Its state outlasts the operation, and so is in Volume.attached.
type markOp struct{ op *op }

// attach gives s to a. See [Volume.Attach].
func (m *markOp) attach(s *inodeEdit, a *Attachment, resume bool) error {
	if !isReg(&s.in) {
		return fmt.Errorf("it is not a regular file: %w", text.Explained(syscall.EINVAL))
	}
	found, marked, err := m.read(s)
	if err != nil {
		return err
	}
	switch other := m.op.v.attached.get(s.ino); {
	case resume && (!marked || found.token != a.token || found.dataSeq != s.in.DataSeq || s.in.Nlink == 0):
		return ErrChanged
	case other != nil && other != a:
		return fmt.Errorf("it is attached already, see scoutfs block list: %w", syscall.EBUSY)
	case resume:
	case s.in.Nlink == 0:
		return syscall.ENOENT
	case m.op.v.rules.IsWritable(s.ino):
		return fmt.Errorf("a program has it open for writing: %w", syscall.EBUSY)
	default:
		if err := m.check(s); err == syscall.ETXTBSY {
			return fmt.Errorf("the mount with rid %016x has it attached, see scoutfs mounts: %w",
				uint64(found.rid), syscall.EBUSY)
		} else if err != nil {
			return err
		}
	}
	// The last overwrites of a dead owner are in the file, but not in its version.
	s.data = marked && s.in.OfflineBlocks == 0 && !isRetained(&s.in)
	if s.data {
		s.in.DataVersion++
	}
	s.in.NextXattrID = max(s.in.NextXattrID, markedIDs)
	a.archived.Store(s.in.OfflineBlocks > 0)
	m.op.v.attached.byIno.Store(s.ino, a)
	return m.op.writeInode(s)
}

// read returns the mark of a file, if it has one.
func (m *markOp) read(s *inodeEdit) (_ mark, marked bool, err error) {
	if s.in.NextXattrID < markedIDs {
		return mark{}, false, nil
	}
	_, val, err := m.op.findXattr(s.lk, s.ino, markName)
	if err == errNoAttr || err == nil && len(val) != 24 {
		return mark{}, false, nil
	}
	if err != nil {
		return mark{}, false, err
	}
	le := binary.LittleEndian
	return mark{format.Rid(le.Uint64(val)), le.Uint64(val[8:]), le.Uint64(val[16:])}, true, nil
}

// update keeps the mark of a file that is attached here up to date with s.in, which is about to
// be stored.
func (m *markOp) update(s *inodeEdit) error {
	a := m.op.v.attached.get(s.ino)
	if a == nil || m.isOwner() && s.in.DataSeq == s.old.DataSeq {
		return nil
	}
	le := binary.LittleEndian
	val := le.AppendUint64(le.AppendUint64(le.AppendUint64(nil, uint64(m.op.v.rid)), a.token), s.in.DataSeq)
	_, err := m.op.storeXattr(s, &xattrChange{name: markName, val: val})
	return err
}

func (m *markOp) isOwner() bool { return m.op.c != nil && m.op.c.attachment != nil }

// mayApply reports whether the file can have a mark that binds the caller. Only then can check
// fail.
func (m *markOp) mayApply(in *format.Inode) bool { return in.NextXattrID >= markedIDs && !m.isOwner() }

// check refuses to change a file that is attached, unless its device is the caller. The
// inode's stripe is locked.
func (m *markOp) check(s *inodeEdit) error {
	if !m.mayApply(&s.in) {
		return nil
	}
	if m.op.v.attached.get(s.ino) != nil {
		return syscall.ETXTBSY
	}
	found, marked, err := m.read(s)
	if !marked || found.rid == m.op.v.rid {
		return err
	}
	lives, err := m.op.v.attached.lives(found.rid)
	if lives {
		return syscall.ETXTBSY
	}
	return err
}

// checkUnless is check for a change that the mount of the device allows if it keeps
// all data.
func (m *markOp) checkUnless(keepsData bool, s *inodeEdit) error {
	if keepsData && m.mayApply(&s.in) && m.op.v.attached.get(s.ino) != nil {
		return nil
	}
	return m.check(s)
}

// checkLastName refuses to remove the last name of an attached file.
func (m *markOp) checkLastName(s *inodeEdit) error {
	if s.in.Nlink > 1 {
		return nil
	}
	return m.check(s)
}

// dropDead removes a mark whose mount has died, before a release. The last overwrites of its
// device may be in the file but not in its version, so the archive's copy is out of date.
func (m *markOp) dropDead(s *inodeEdit) error {
	if !m.mayApply(&s.in) {
		return nil
	}
	s.data = true
	defer func() { s.data = false }()
	return m.op.change(txn.Freeing, func() error {
		if err := cmp.Or(m.op.checkAlive(s), m.check(s)); err != nil {
			return err
		}
		if _, marked, err := m.read(s); !marked {
			return err
		}
		if _, err := m.op.storeXattr(s, &xattrChange{name: markName}); err != nil {
			return err
		}
		if s.data = s.in.OfflineBlocks == 0; s.data { // else the device could not write
			s.in.DataVersion++
		}
		return m.op.writeInode(s)
	})
}

// notePages notes that the kernel reads pages of a file.
func (m *markOp) notePages(ino format.Ino, in *format.Inode) {
	if in.NextXattrID >= markedIDs && m.op.kernel.Pages {
		if a := m.op.v.attached.get(ino); a != nil {
			a.reads.Add(1)
		}
	}
}
