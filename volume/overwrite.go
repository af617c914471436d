// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/format"
)

// overwrite writes the rest of w in place, if it is a direct write that changes nothing of the file
// but data, times and versions. done is false if it is not, and then nothing has changed that the
// usual way does not write again.
//
// Many overwrites of one file run at once, and reads with them: the inode's stripe is locked for
// reading while the device works, which keeps the blocks where they are. Only the short change of
// the inode item is exclusive.
func (o *op) overwrite(s *inodeEdit, w *writing) (done bool, err error) {
	if data := w.data[w.done:]; !w.direct || w.add || w.off%format.SmallSize != 0 || !alignedBuf(data) ||
		len(data) > maxStep<<format.SmallShift {
		return false, nil
	}
	if err := o.readInodes(); err != nil {
		return false, err
	}
	n := o.nlocks
	defer func() {
		o.releaseFrom(n)
		o.nindex = 0
	}()
	s.data = true
	defer o.hold.Undo() // does nothing after Done
	for {
		if err := o.lockIndexes(o.v.engine.Seq()); err != nil {
			return false, err
		}
		if o.v.engine.BeginIn(&o.wait, kindOf(true), &o.hold) != nil {
			return false, nil // the caller falls back to writeStep, which handles the error
		}
		if o.hold.Seq() == o.seq {
			break
		}
		// A block device would commit after the usual way, and its next write would get here again.
		o.hold.Undo()
		o.releaseFrom(n)
	}
	st := &o.v.stripes[stripeOf(s.ino)]
	st.RLock()
	defer st.RUnlock()
	if ok, err := o.mapInPlace(s, w); !ok || err != nil {
		return false, err
	}
	if err := o.doOps(); err != nil {
		return false, err
	}
	edits := o.v.editsOf(s.ino)
	edits.Lock()
	defer edits.Unlock()
	return o.finishOverwrite(s, w)
}

// editsOf returns the mutex for changes of an inode whose stripe is locked for reading.
func (v *Volume) editsOf(ino format.Ino) *syncs.Mutex {
	return &v.edits[stripeOf(ino)%uint16(len(v.edits))]
}

// mapInPlace collects the operations that write w, unless anything else than these has to happen.
func (o *op) mapInPlace(s *inodeEdit, w *writing) (ok bool, err error) {
	if err := o.readInodes(); err != nil {
		return false, err
	}
	in, data := &s.in, w.data[w.done:]
	pos := w.off + uint64(w.done)
	if !isReg(in) || pos+uint64(len(data)) > in.Size || in.OfflineBlocks > 0 ||
		in.Flags&(format.InodeRetention|format.InodeTruncate) != 0 {
		return false, nil
	}
	// If a program may have seen the data version, the blocks may need new places (version.go).
	if !o.v.versions.isUnseen(s.ino, o.seq) || !o.prepareOverwrite(s, pos, pos+uint64(len(data))) {
		return false, nil
	}
	// The file may have xattrs: the mark of an attachment, or capabilities that a write removes.
	if in.NextXattrID != 0 {
		if err := o.marks.check(s); err != nil {
			return false, err
		}
		if _, _, err := o.findXattr(s.lk, s.ino, capabilities); err != errNoAttr {
			return false, err
		}
	}
	o.ops = o.ops[:0]
	for b, end := pos>>format.SmallShift, blocksOf(pos+uint64(len(data))); b < end; {
		e, err := o.nextExtent(o.v.engine, s.lk, s.ino, b)
		if notFound(err) || err == nil && (e.Iblock > b || !e.written()) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		x := e.part(b, min(e.end(), end))
		if err := o.v.checkRange(&x); err != nil {
			return false, err
		}
		from := b<<format.SmallShift - pos
		o.ops = append(o.ops, block.Op{
			Write: true, Off: int64(x.Blkno) << format.SmallShift, Buf: data[from:][:x.Blocks<<format.SmallShift],
		})
		b += x.Blocks
	}
	return true, nil
}

// finishOverwrite stores the inode after the data of w was written, and ends the hold.
func (o *op) finishOverwrite(s *inodeEdit, w *writing) (done bool, err error) {
	if err := o.readInodes(); err != nil || !o.covered() {
		return false, err
	}
	o.tx = &o.hold
	defer func() { o.tx = nil }()
	if w.kill {
		mode := s.in.Mode
		o.killPriv(&s.in)
		w.killed = w.killed || s.in.Mode != mode
	}
	if err := o.recordWrite(s, toTheEnd); err != nil {
		o.hold.Undo() // undone here, before another overwrite can change the inode
		return false, err
	}
	o.endHold()
	w.done, w.attr = len(w.data), s.attr()
	return true, nil
}
