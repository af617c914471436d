// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/txn"
)

// ErrChanged says that an attachment cannot be resumed.
var ErrChanged = errors.New("the file was changed or removed while its device had no daemon")

// attachments are the attached files of a mount.
type attachments struct {
	byIno     sync.Map // *Attachment; an entry changes with the inode's stripe locked
	gone      sync.Map // rids that have left the volume, which is for ever
	isMounted func(format.Rid) (bool, error)
}

func (t *attachments) get(ino format.Ino) *Attachment {
	a, _ := t.byIno.Load(ino)
	found, _ := a.(*Attachment)
	return found
}

// IsListed looks up a rid in the committed list of the volume's mounts. It may fail with a stale
// block while a server commits; callers retry.
func IsListed(cache *block.Cache, rid format.Rid) (bool, error) {
	super, err := cache.ReadSuper()
	if err != nil {
		return false, err
	}
	key := format.KeyMountedClient(rid)
	_, err = btree.Lookup(cache, &super.MountedClients, &key, nil)
	if errors.Is(err, syscall.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// lives reports whether another mount is still one of the volume's.
func (t *attachments) lives(rid format.Rid) (lives bool, err error) {
	if _, gone := t.gone.Load(rid); gone {
		return false, nil
	}
	for range 10 { // a commit of the server can make blocks stale
		if lives, err = t.isMounted(rid); err == nil {
			break
		}
	}
	if err == nil && !lives {
		t.gone.Store(rid, true)
	}
	return lives, err
}

// Attachment is the sole right to change a file's data, for a block device. Whatever one of its
// calls has done survives the death of the process; only a loss of power needs Sync. Many
// goroutines may call it at once, and Detach last.
type Attachment struct {
	v      *Volume
	ino    format.Ino
	token  uint64
	caller Caller

	archived atomic.Bool   // blocks may have been staged since the last commit, so that a crash would take them back
	reads    atomic.Uint64 // requests of the kernel for pages of the file
	dropped  atomic.Uint64 // how many of them came before the pages were last dropped
}

// Attach keeps all others from changing the data of a file: they get ETXTBSY. token names the
// attachment. With resume it continues the attachment with that token, whose mount has died, or
// fails with [ErrChanged]. c.Cancel also ends the waits of later calls. EINVAL for what is no file,
// EBUSY if it is attached or open for writing on this mount.
func (v *Volume) Attach(c *Caller, ino format.Ino, token uint64, resume bool) (*Attachment, error) {
	a := v.newAttachment(c, ino, token)
	err := a.edit(c, txn.Allocating, func(o *op, s *inodeEdit) error { return o.marks.attach(s, a, resume) })
	if resume && errors.Is(err, syscall.ESTALE) {
		err = ErrChanged
	}
	if err != nil {
		v.attached.byIno.CompareAndDelete(ino, a)
		return nil, err
	}
	if err := a.Sync(); err != nil {
		return nil, errors.Join(err, a.Detach(c))
	}
	return a, nil
}

func (v *Volume) newAttachment(c *Caller, ino format.Ino, token uint64) *Attachment {
	a := &Attachment{v: v, ino: ino, token: token}
	a.caller = Caller{Cancel: c.Cancel, attachment: a}
	a.reads.Store(1) // the kernel may have pages already
	if v.writeback != nil {
		v.writeback.ExpectWrites() // the next Sync also covers what an earlier attachment has written
	}
	return a
}

// AdoptAttachment continues an attachment of this mount's previous program, whose mark is
// committed. It waits for nothing, and has to precede all calls that change files.
func (v *Volume) AdoptAttachment(c *Caller, ino format.Ino, token uint64) *Attachment {
	a := v.newAttachment(c, ino, token)
	a.archived.Store(true) // the previous program may have staged blocks
	v.attached.byIno.Store(ino, a)
	return a
}

// edit changes the inode in a transaction.
func (a *Attachment) edit(c *Caller, kind txn.Kind, fn func(*op, *inodeEdit) error) error {
	o := a.v.start(c)
	defer o.end()
	s, err := o.lockInode(a.ino)
	if err != nil {
		return err
	}
	s.maySetData = true
	return o.changeTruncated(kind, func() error { return fn(o, s) })
}

// Detach removes the mark and commits.
func (a *Attachment) Detach(c *Caller) error {
	defer a.v.attached.byIno.CompareAndDelete(a.ino, a)
	err := a.edit(c, txn.Freeing, func(o *op, s *inodeEdit) error {
		o.v.attached.byIno.CompareAndDelete(a.ino, a)
		if found, marked, err := o.marks.read(s); !marked || found.token != a.token {
			return err
		}
		if _, err := o.storeXattr(s, &xattrChange{name: markName}); err != nil {
			return err
		}
		return o.writeInode(s)
	})
	if errors.Is(err, syscall.ESTALE) { // a mount that knows no marks has removed the file
		err = nil
	}
	return errors.Join(err, a.sync(&Caller{Cancel: c.Cancel}))
}

// Sync is [Volume.Fsync].
func (a *Attachment) Sync() error { return a.sync(&a.caller) }

func (a *Attachment) sync(c *Caller) error {
	err := a.v.Fsync(c, a.ino)
	a.ShowAttributes()
	return err
}

// ShowAttributes lets stat show the times and blocks that writes have left.
func (a *Attachment) ShowAttributes() { a.v.rules.DropAttributes(a.ino) }

// Read fills buf. It waits for offline data.
func (a *Attachment) Read(off int64, buf []byte) error {
	n, err := a.v.Read(&a.caller, a.ino, off, buf)
	if err == nil && n < len(buf) {
		return fmt.Errorf("the file has become shorter than its device: %w", syscall.EIO)
	}
	return err
}

// Write writes all of data. It syncs unless the write outlasts the daemon anyway.
func (a *Attachment) Write(off int64, data []byte) error {
	w := writing{off: uint64(off), data: data, direct: true}
	o := a.v.start(&a.caller)
	err := o.await(func() error { return o.write(a.ino, &w) })
	isLogged := o.wroteLogged
	o.end()
	a.DropPages()
	// also after an error: a later overwrite relies on the blocks of the part that was written
	if w.mapped || isLogged || a.archived.Load() {
		if err = errors.Join(a.Sync(), err); err == nil {
			a.archived.Store(false) // the write has waited for all of them
		}
	}
	return err
}

// Zero makes n bytes read as zeros, and syncs. It frees their blocks unless keep is set.
func (a *Attachment) Zero(off, n int64, keep bool) error {
	mode := uint32(FallocPunchHole | FallocKeepSize)
	if keep {
		mode = FallocZeroRange | FallocKeepSize
	}
	err := a.v.Fallocate(&a.caller, a.ino, mode, off, n)
	a.DropPages()
	return errors.Join(a.Sync(), err)
}

// Start is [Volume.StartTransfer]. DropPages has to follow a write.
func (a *Attachment) Start(t *Transfer, off int64, buf []byte, write bool) bool {
	return !(write && a.archived.Load()) && a.v.StartTransfer(t, &a.caller, a.ino, off, buf, write)
}

// HasPages reports whether DropPages has anything to do.
func (a *Attachment) HasPages() bool {
	return a.v.rules.HasKernel() && a.dropped.Load() < a.reads.Load()
}

// DropPages drops what the kernel has read of the file through the mount. A read that it does not
// count began after the writes that have ended.
func (a *Attachment) DropPages() {
	if n := a.reads.Load(); a.HasPages() {
		a.v.rules.DropPages(a.ino)
		a.dropped.Store(n) // a smaller number than another caller's only costs one more drop
	}
}
