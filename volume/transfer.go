// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"time"

	"scoutfs/block"
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// Transfer is a direct read or overwrite whose one device operation the caller submits itself, so
// that a thread can have many under way. It holds what [Volume.Read] and an overwrite hold while
// the device works: the cluster lock, the inode's stripe for reading, and for a write the
// transaction. It may end on another goroutine. See doc/design/transport.md#pipelines.
type Transfer struct {
	FD int      // the descriptor of the data device
	Op block.Op // the caller sets Err

	o         *op
	s         *inodeEdit
	isChecked bool // o.expected has the checksums of the read
}

// StartTransfer begins t for the bytes of buf at off, without waiting for anything. It reports
// false, and has changed nothing, unless they are whole blocks of one written extent, and all locks
// and items are there. It leaves a part of a chunk with a checksum to [Volume.Read]. c must stay
// valid until t ends.
func (v *Volume) StartTransfer(t *Transfer, c *Caller, ino format.Ino, off int64, buf []byte, write bool) bool {
	if off < 0 || off%format.SmallSize != 0 || !alignedBuf(buf) {
		return false
	}
	o := v.start(c)
	*t = Transfer{Op: block.Op{Write: write, Buf: buf}, o: o, s: &o.inodes[o.addInode(ino)]}
	if !t.tryLock() {
		o.hold.Undo()
		o.end()
		return false
	}
	ok := t.cachedInode() && (!write || t.isPlainOverwrite()) && t.mapBlocks(uint64(off)) && t.prepareSums(uint64(off))
	if ok {
		t.FD, ok = block.BeginOp(v.data, &t.Op)
	}
	if !ok {
		t.unlock()
	}
	return ok
}

// prepareSums reports whether the chunks of t are known to have no read checksums, or t reads all
// of their bytes.
func (t *Transfer) prepareSums(off uint64) bool {
	end := off + uint64(len(t.Op.Buf))
	if t.Op.Write {
		return t.o.prepareOverwrite(t.s, off, end)
	}
	var err error
	t.isChecked, err = t.o.loadSums(t.s, off>>format.SmallShift, blocksOf(end), false)
	hasWholeChunks := off == chunkStart(off) && (end == chunkStart(end) || end == t.s.in.Size)
	return err == nil && (!t.isChecked || hasWholeChunks)
}

// tryAcquire is acquire without waiting; nil if it would have to.
func (o *op) tryAcquire(r lock.Range, mode format.LockMode) *lock.Lock {
	lk, err := o.v.locks.TryAcquire(r, mode)
	if err == nil {
		o.push(lk, mode)
	}
	return lk
}

// tryLock takes the locks of t, the stripe last.
func (t *Transfer) tryLock() bool {
	o, s := t.o, t.s
	mode := format.LockRead
	if t.Op.Write {
		mode = format.LockWrite
	}
	if s.lk = o.tryAcquire(lock.InodeGroup(s.ino), mode); s.lk == nil {
		return false
	}
	o.v.refs.MarkCached(s.ino)
	if t.Op.Write {
		// Quotas exist from format version 2 on. The lock keeps their cached rules valid.
		if o.v.vers >= 2 && o.tryAcquire(lock.Quota(), format.LockRead) == nil ||
			!o.v.engine.TryBeginIn(&o.wait, kindOf(true), &o.hold) {
			return false
		}
		s.data, o.seq, o.nindex = true, o.hold.Seq(), o.nlocks
	}
	return o.v.stripes[stripeOf(s.ino)].TryRLock()
}

func (t *Transfer) unlock() {
	t.o.v.stripes[stripeOf(t.s.ino)].RUnlock()
	t.o.hold.Undo() // does nothing after Done
	t.o.end()
	t.o, t.s = nil, nil
}

// cachedInode reads the inode if it is cached. For a write it must have been written in this
// transaction already: then its item is dirty and stays cached, and no index changes.
func (t *Transfer) cachedInode() bool {
	o, s := t.o, t.s
	key, val := format.KeyInode(s.ino), format.Bytes(&s.in)
	n, ok := o.v.engine.Cached(s.lk, &key, val)
	if !ok || n != format.InodeSize(o.v.vers) {
		return false
	}
	clear(val[n:])
	return !t.Op.Write || s.in.MetaSeq == o.seq && s.in.DataSeq == o.seq
}

// isPlainOverwrite reports whether a write is known to be allowed in place, and to take no
// privileges off the file.
func (t *Transfer) isPlainOverwrite() bool {
	o, s := t.o, t.s
	if s.in.Flags&(format.InodeRetention|format.InodeTruncate) != 0 || s.in.Mode&(modeSUID|modeSGID) != 0 ||
		o.marks.mayApply(&s.in) {
		return false
	}
	if !o.v.versions.isUnseen(s.ino, o.seq) {
		return false
	}
	if s.in.NextXattrID != 0 {
		hash := format.XattrNameHash(capabilities)
		key, last := format.KeyXattr(s.ino, hash, 0, 0), format.KeyXattr(s.ino, hash, format.MaxKeyU64, 255)
		if _, err := o.v.engine.CachedNext(s.lk, &key, &last, o.buf[:]); !notFound(err) {
			return false
		}
	}
	return o.v.vers < 2 || o.v.quota.Load().isKnownToAllow(useOf(format.QuotaOpData, s.in.Proj, s.in.UID, s.in.GID))
}

// isKnownToAllow is checkQuota without reading rules or totals. set may be nil.
func (set *quotaSet) isKnownToAllow(u quotaUse) bool {
	if set == nil || !set.known {
		return false
	}
	if len(set.rules) == 0 {
		return true
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	a := set.answers[u]
	return !a.over && time.Now().Before(a.until)
}

// mapBlocks sets the offset on the device, which checks its range.
func (t *Transfer) mapBlocks(off uint64) bool {
	o, s, end := t.o, t.s, off+uint64(len(t.Op.Buf))
	if !isReg(&s.in) || end > s.in.Size || s.in.OfflineBlocks > 0 {
		return false
	}
	first := off >> format.SmallShift
	o.extKey, o.extLast = format.KeyExtent(s.ino, first, 0), format.KeyExtent(s.ino, format.MaxKeyU64, format.MaxKeyU64)
	n, err := o.v.engine.CachedNext(s.lk, &o.extKey, &o.extLast, o.buf[:])
	if err != nil {
		return false
	}
	e, err := decodeExtent(&o.extKey, o.buf[:min(n, len(o.buf))])
	if err != nil || !e.written() || e.Iblock > first || e.end() < blocksOf(end) {
		return false
	}
	blkno := uint64(e.part(first, blocksOf(end)).Blkno)
	t.Op.Off = int64(blkno) << format.SmallShift
	return blkno < uint64(o.v.data.Size())>>format.SmallShift
}

// editSpins is how often TryFinish tries the mutex of an inode's changes. Another CPU holds it for
// a few microseconds, which is less than it costs to pass a transfer to a thread that may wait.
const editSpins = 10000

// TryFinish is Finish without waiting. If ended is false, it has done nothing.
func (t *Transfer) TryFinish() (done, ended bool) {
	if t.Op.Write {
		edits := t.o.v.editsOf(t.s.ino)
		for n := 0; !edits.TryLock(); n++ {
			if n == editSpins {
				return false, false
			}
		}
	}
	return t.finishLocked(), true
}

// Finish ends t when the device has completed its operation. If done is false, the caller repeats
// the call with [Volume.Read] or [Volume.Write], which report errors.
func (t *Transfer) Finish() (done bool) {
	if t.Op.Write {
		t.o.v.editsOf(t.s.ino).Lock()
	}
	return t.finishLocked()
}

// finishLocked ends t. For a write the caller has locked the inode's edits, which it unlocks.
func (t *Transfer) finishLocked() (done bool) {
	o, s := t.o, t.s
	defer t.unlock()
	block.EndOp(o.v.data, &t.Op)
	if !t.Op.Write {
		o.v.accessed(o.c, s.ino, &s.in)
		return t.Op.Err == nil && (!t.isChecked || o.matchesSums(t.Op.Buf))
	}
	defer o.v.editsOf(s.ino).Unlock()
	if t.Op.Err == nil && t.cachedInode() {
		done, _ = o.finishOverwrite(s, &writing{}) // the repeated call reports the error
	}
	return done
}
