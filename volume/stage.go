// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/txn"
)

// Stage writes n bytes at off of an offline file back from the archive, which holds them at the
// given data version, and returns how many. read fills a buffer with the next bytes; it is called
// without any lock, since the memory that it reads may be a mapping of a file of this volume. Only
// the block counts change, and waiting programs go on. Ranges can come in any order and at once.
//
// EINVAL unless ino is a regular file, off is aligned to 4096 bytes, and the range ends there too
// or at the end of the file; ESTALE if the file has another data version, unless the call heals
// chunks that have not changed since. A short count has no error. EPERM under retention without
// CAP_SYS_ADMIN.
func (v *Volume) Stage(c *Caller, ino format.Ino, version, off uint64, n int, read func([]byte) error) (int, error) {
	if n < 0 || off+uint64(n) > maxFileSize || off+uint64(n) < off || !isAligned(off) {
		return 0, syscall.EINVAL
	}
	st := staging{version: version, off: off, end: off + uint64(n)}
	if n > 0 {
		if err := v.checkStage(c, ino, &st); err != nil { // refuses a bad call before the caller's memory is read
			return 0, err
		}
	}
	killed := killableContext{c: c} // any other signal must not make the count short: callers take that for an error
	defer killed.end()
	buf := block.AlignedBuf(min(n+format.SmallSize-1, stageBytes) &^ (format.SmallSize - 1))
	defer block.FreeBuf(buf)
	for st.off < st.end {
		st.data = buf[:min(st.end-st.off, uint64(len(buf)))]
		err := read(st.data)
		if err == nil {
			err = v.stage(c, ino, &st)
		}
		if err == nil && st.off < st.end && killed.Err() != nil {
			err = syscall.EINTR
		}
		if err != nil && st.off == off {
			return 0, err
		}
		if err != nil {
			break
		}
	}
	return int(st.off - off), nil
}

// stageBytes is how much a stage takes at once. Each step waits for the reads of the file that are
// at the device, so small steps would starve beside a reader.
const stageBytes = 4 * maxStep << format.SmallShift

// staging is a stage and how far it got.
type staging struct {
	version  uint64
	off, end uint64 // bytes that are to come
	data     []byte // the next ones
	replaced bool   // the kernel may have pages of what was there
}

// check refuses to stage to a file that is not what the archive holds, or a range that it does not
// have.
func (st *staging) check(o *op, s *inodeEdit) error {
	in := &s.in
	if !isReg(in) || st.end > in.Size || st.end != in.Size && !isAligned(st.end) {
		return syscall.EINVAL
	}
	if in.DataVersion != st.version {
		if isHealable, err := o.isHealable(s, st.version, st.off, st.end); !isHealable {
			return cmp.Or(err, error(syscall.ESTALE))
		}
	}
	return o.checkRetention(in)
}

func (v *Volume) checkStage(c *Caller, ino format.Ino, st *staging) error {
	o := v.start(c)
	defer o.end()
	s, err := o.lockInode(ino)
	if err != nil {
		return err
	}
	stripe := &v.stripes[stripeOf(ino)]
	stripe.RLock()
	defer stripe.RUnlock()
	if err := o.readInode(s.lk, ino, &s.in); err != nil {
		return err
	}
	return st.check(o, s)
}

// stage writes st.data.
func (v *Volume) stage(c *Caller, ino format.Ino, st *staging) error {
	o := v.start(c)
	defer o.end()
	s, err := o.lockInode(ino)
	if err != nil {
		return err
	}
	for st.replaced = false; len(st.data) > 0; {
		step := func() error { return o.stageStep(s, st) }
		if err = o.changeFull(&v.m.DataWriteBeginENOBUFSRetry, txn.Allocating, step); err != nil {
			break
		}
	}
	if s.stripped {
		v.rules.DropAttributes(ino)
	}
	if st.replaced {
		v.waits.wakeHealing(ino, nil)
		v.rules.FlushPages(ino)
	}
	return err
}

// stageStep writes as much of st.data as one transaction can take. See
// doc/reference/semantics.md#stage.
func (o *op) stageStep(s *inodeEdit, st *staging) error {
	in := &s.in
	if err := st.check(o, s); err != nil {
		return err
	}
	if err := o.checkAlive(s); err != nil {
		return err
	}
	if err := o.dropPrivileges(s, true); err != nil {
		return err
	}
	end := st.off + uint64(len(st.data))
	p := piece{pos: st.off, end: end, first: st.off >> format.SmallShift, last: (end - 1) >> format.SmallShift}
	p.isStage = true
	if err := o.mapBlocks(s, &p); err != nil {
		return err
	}
	if p.end <= p.pos {
		return syscall.ENOBUFS
	}
	n := int(p.end - p.pos)
	if err := o.transfer(s, &p, st.data[:n]); err != nil {
		return err
	}
	if err := o.sumStaged(s, st.version, p.pos, st.data[:n]); err != nil {
		return err
	}
	if err := o.store(&o.win, o.tx, s.lk, s.ino); err != nil {
		return err
	}
	offline := in.OfflineBlocks
	if err := o.addBlocks(s, &o.win); err != nil {
		return err
	}
	// The data version and the times stay, so that the archive's copies remain valid.
	in.Version++
	if err := o.writeInode(s); err != nil {
		return err
	}
	s.staged = [2]uint64{p.first, p.last + 1}
	// If some of the blocks were online already, the kernel may have cached their old contents.
	st.replaced = st.replaced || offline-in.OfflineBlocks != p.last+1-p.first
	st.off, st.data = p.end, st.data[n:]
	return nil
}
