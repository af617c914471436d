// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/disk/treecall"
)

// maxReadRun is how many files share one batch of the device, and have their stripes locked for it.
const maxReadRun = 64

// readFiles stores the contents of the entries with HasData, which lie side by side in the caller's
// buffer. It takes the flag from those that have changed or cannot be read.
func (t *TreeCall) readFiles(list []treecall.Entry) error {
	var files []*treecall.Entry
	for i := range list {
		if list[i].Flags&treecall.HasData != 0 {
			files = append(files, &list[i])
		}
	}
	buf := block.AlignedBuf(treecall.MaxFile)
	defer block.FreeBuf(buf)
	for len(files) > 0 {
		first := files[0]
		end := func(e *treecall.Entry) uint64 { return e.Off + treecall.Room(e.Item.Size) - first.Off }
		n := 1
		for n < min(len(files), maxReadRun) && group(files[n].Ino) == group(first.Ino) &&
			end(files[n]) <= treecall.MaxFile {
			n++
		}
		items := t.readRun(files[:n], buf)
		for i, e := range files[:n] {
			rest := buf[e.Off-first.Off : end(e)] // must show neither other files nor what was cut off
			if items[i].Mode == 0 {
				e.Flags &^= treecall.HasData
			} else {
				rest = rest[e.Item.Size:]
				if t.Volume.accessed(t.Caller, e.Ino, &items[i]) {
					t.Volume.showAttributes(e.Ino)
				}
			}
			clear(rest)
		}
		if err := t.Store(first.Off, buf[:end(files[n-1])]); err != nil {
			return err
		}
		files = files[n:]
	}
	return nil
}

// readRun reads files of one lock group into buf. It returns the items of those that it has read.
func (t *TreeCall) readRun(files []*treecall.Entry, buf []byte) (items []format.Inode) {
	o := t.Volume.start(t.Caller)
	defer o.end()
	defer o.forgetOps()
	items = make([]format.Inode, len(files))
	lk, err := o.lockRead(files[0].Ino)
	if err != nil {
		return items
	}
	stripes := make([]uint16, 0, maxReadRun)
	for _, e := range files {
		stripes = append(stripes, stripeOf(e.Ino))
	}
	slices.Sort(stripes)
	for _, n := range slices.Compact(stripes) {
		o.v.stripes[n].RLock()
		defer o.v.stripes[n].RUnlock()
	}
	var ops []block.Op
	for i, e := range files {
		in := &items[i]
		if o.readInode(lk, e.Ino, in) != nil || !isReg(in) || in.OfflineBlocks > 0 || in.Size != e.Item.Size ||
			in.DataVersion != e.Item.DataVersion ||
			o.collectReads(lk, e.Ino, 0, blocksOf(in.Size), buf[e.Off-files[0].Off:]) != nil {
			*in = format.Inode{}
			continue
		}
		ops = joinReads(ops, o.ops)
	}
	if len(ops) > 0 && o.v.data.Do(ops) != nil {
		clear(items)
	}
	return items
}

// joinReads appends reads into one buffer, and joins those of neighbours.
func joinReads(ops, more []block.Op) []block.Op {
	for _, x := range more {
		if n := len(ops) - 1; n >= 0 && ops[n].Off+int64(len(ops[n].Buf)) == x.Off &&
			cap(ops[n].Buf)-len(ops[n].Buf) == cap(x.Buf) {
			ops[n].Buf = ops[n].Buf[:len(ops[n].Buf)+len(x.Buf)]
		} else {
			ops = append(ops, x)
		}
	}
	return ops
}
