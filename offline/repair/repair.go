// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package repair executes the plan of a check of an unmounted volume, see [check.Plan]: it
// corrects counters, frees space that nothing owns, rebuilds damaged records of free space and
// damaged quorum blocks, and deletes inodes that the original leaked. Each step ends with one
// write of the super block, so that after a power cut the volume is in the state before or after
// the step, and another check plans the rest.
//
//	Plan -> counters of the super -> counters of log trees, free space -> check again
//
// Metadata blocks are 64 KiB, data blocks 4 KiB. The package takes no locks: the caller keeps
// mounts of this host from using the volume, and [mkfs.CheckUnused] finds those of other hosts.
package repair

import (
	"context"
	"errors"
	"fmt"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum"
	"scoutfs/srch"
)

// Steps describes the plan, with a line for each change.
func Steps(p *check.Plan) (steps []string) {
	for _, c := range p.Counters {
		steps = append(steps, fmt.Sprintf("set %s of %s from %d to %d", c.Field, c.Structure, c.Was, c.Is))
	}
	for _, name := range p.Rebuild {
		steps = append(steps,
			fmt.Sprintf("empty %s, which is damaged, then make it anew from the rest of the volume", name))
	}
	steps = append(steps, freeSteps("metadata", p.Meta)...)
	steps = append(steps, freeSteps("data", p.Data)...)
	if n := len(p.Srch); n > 0 {
		steps = append(steps, fmt.Sprintf("add %d srch entries, so that searches find the xattrs that there are", n))
	}
	steps = append(steps, inodeSteps(p.Inodes)...)
	for _, slot := range p.Slots {
		steps = append(steps, fmt.Sprintf("replace the damaged block of quorum slot %d by an empty one", slot))
	}
	for _, b := range p.Blooms {
		steps = append(steps, fmt.Sprintf("set all bits of %s, which is damaged: block %d", b.Structure, b.Block))
	}
	return steps
}

// maxLines is how many extents [Steps] lists individually.
const maxLines = 100

func freeSteps(what string, list []check.Extent) (steps []string) {
	for _, x := range list[:min(len(list), maxLines)] {
		steps = append(steps, fmt.Sprintf("make %d %s blocks from %d on free", x.Blocks, what, x.Start))
	}
	if more := list[len(steps):]; len(more) > 0 {
		var blocks uint64
		for _, x := range more {
			blocks += x.Blocks
		}
		steps = append(steps,
			fmt.Sprintf("make %d %s blocks in %d further places free, which --json lists", blocks, what, len(more)))
	}
	return steps
}

// Apply executes a plan on the volume that it was made for, which must not have changed since. It
// blocks until all changes are durable. After an error, or when ctx is done, which ends it
// between two steps, a part of the plan may be done; check again and apply the new plan. The same
// is necessary after a plan that rebuilds a structure.
func Apply(ctx context.Context, meta block.Device, p *check.Plan, unused mkfs.Proof) error {
	if err := unused.Check(meta); err != nil {
		return fmt.Errorf("repair: %w", err)
	}
	free := p.Meta
	if err := server.ChangeSuper(meta, func(s *format.Super) (err error) {
		if s.Hdr != p.Super.Hdr {
			return errors.New("the volume has changed since it was checked: check it again")
		}
		*s = p.Super
		free, err = seed(meta, s, free)
		return err
	}); err != nil {
		return fmt.Errorf("repair: %w", err)
	}
	for _, slot := range p.Slots {
		if err := quorum.ResetSlot(meta, &p.Super, slot); err != nil {
			return fmt.Errorf("repair: %w", err)
		}
	}
	for _, b := range p.Blooms {
		if err := fillBloom(meta, p.Super.Hdr.Fsid, b); err != nil {
			return fmt.Errorf("repair: %w", err)
		}
	}
	if len(p.LogTrees)+len(p.Meta)+len(p.Data)+len(p.Srch)+len(p.Inodes) == 0 || len(p.Rebuild) > 0 {
		return nil
	}
	v, err := server.OpenOffline(meta)
	if err != nil {
		return fmt.Errorf("repair: %w", err)
	}
	defer v.Close()
	todo := work{logs: p.LogTrees, meta: free, data: p.Data, srch: p.Srch, inodes: p.Inodes, nextSeq: v.NextSeq}
	for !todo.done() {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("repair: %w", err)
		}
		if err := v.Commit(todo.some); err != nil {
			return fmt.Errorf("repair: %w", err)
		}
	}
	return nil
}

// work is the part of the plan that is still to be done.
type work struct {
	logs       []format.LogTrees
	meta, data []check.Extent
	srch       []format.SrchEntry
	inodes     []format.Ino
	nextSeq    func() uint64
}

func (w *work) done() bool {
	return len(w.logs)+len(w.meta)+len(w.data)+len(w.srch)+len(w.inodes) == 0
}

// some does as much as fits into one commit.
func (w *work) some(t *btree.Tx, s *format.Super) error {
	for ; len(w.logs) > 0; w.logs = w.logs[1:] {
		lt := &w.logs[0]
		if alloc.NeedRoom(t.Alloc, 2*int(s.LogsRoot.Height)) != nil {
			return nil // wait for the next commit
		}
		key := format.KeyLogTrees(lt.Rid, lt.Nr)
		if err := t.Update(&s.LogsRoot, &key, format.Bytes(lt)); err != nil {
			return err
		}
	}
	avail := &s.MetaAlloc[0]
	if s.MetaAlloc[1].TotalLen > avail.TotalLen {
		avail = &s.MetaAlloc[1]
	}
	if more, err := free(t, avail, &w.meta); more || err != nil {
		return err
	}
	if more, err := free(t, &s.DataAlloc, &w.data); more || err != nil {
		return err
	}
	if err := w.addEntries(t, s); err != nil || len(w.srch) > 0 {
		return err
	}
	return w.deleteInodes(t, s)
}

// addEntries puts srch entries into new files, which mounts compact later.
func (w *work) addEntries(t *btree.Tx, s *format.Super) error {
	const perFile, blocks = 25000, 40
	for len(w.srch) > 0 && alloc.NeedRoom(t.Alloc, blocks+2*int(s.SrchRoot.Height)) == nil {
		n := min(len(w.srch), perFile)
		var f format.SrchFile
		if err := srch.AppendLog(t, &f, w.srch[:n]); err != nil {
			return err
		}
		key := format.KeySrchLog(f.Ref.Blkno)
		if err := t.Insert(&s.SrchRoot, &key, format.Bytes(&f)); err != nil {
			return err
		}
		w.srch = w.srch[n:]
	}
	return nil
}

// free puts extents into a tree of free ones. more reports that the tree had no room for all of
// them.
func free(t *btree.Tx, root *format.AllocRoot, list *[]check.Extent) (more bool, err error) {
	for ; len(*list) > 0; *list = (*list)[1:] {
		err := alloc.InsertExtent(t, root, (*list)[0].Start, (*list)[0].Blocks)
		if errors.Is(err, alloc.ErrAgain) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// fillBloom writes a damaged bloom block again in its place: its old contents are of no use. The
// mount's next merge replaces it.
func fillBloom(meta block.Device, fsid uint64, b check.Bloom) error {
	l := format.BloomBlock{TotalSet: format.BloomBits}
	for i := range l.Bits {
		l.Bits[i] = 0xff
	}
	return writeBlock(meta, format.Bytes(&l), format.BlockHeader{
		Magic: format.MagicBloom, Fsid: fsid, Seq: b.Seq, Blkno: b.Block,
	})
}

// writeBlock writes a block that begins with text, after its header, and flushes the device.
func writeBlock(meta block.Device, text []byte, h format.BlockHeader) error {
	buf := block.AlignedBuf(format.LargeSize)
	defer block.FreeBuf(buf)
	clear(buf[copy(buf, text):])
	format.FillHeader(buf, h)
	if err := block.WriteAt(meta, buf, int64(h.Blkno)<<format.LargeShift); err != nil {
		return err
	}
	return meta.Flush()
}
