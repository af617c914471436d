// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"

	"scoutfs/block"
	"scoutfs/format/treecall"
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
	inodes := make([]inodeEdit, min(len(files), maxReadRun))
	for v := t.Volume; len(files) > 0; {
		first := files[0]
		end := func(e *treecall.Entry) uint64 { return e.Off + treecall.Room(e.Item.Size) - first.Off }
		n := 1
		for n < min(len(files), maxReadRun) && group(files[n].Ino) == group(first.Ino) &&
			end(files[n]) <= treecall.MaxFile {
			n++
		}
		err := t.readRun(files[:n], inodes, buf)
		for i, e := range files[:n] {
			if err != nil || t.isByNumber() && v.confirmVersion(t.Caller, e.Ino, e.Item.DataVersion) != nil {
				e.Flags &^= treecall.HasData
			}
			rest := buf[e.Off-first.Off : end(e)] // must show neither other files nor what was cut off
			if e.Flags&treecall.HasData != 0 {
				if t.isByNumber() && e.Flags&treecall.Sum != 0 {
					v.SumRead(t.Caller, e.Ino, e.Item.DataVersion, 0, rest[:e.Item.Size])
				}
				rest = rest[e.Item.Size:]
				if v.accessed(t.Caller, e.Ino, &inodes[i].in) {
					v.showAttributes(e.Ino)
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

// readRun reads files of one lock group into buf, and their items into inodes.
func (t *TreeCall) readRun(files []*treecall.Entry, inodes []inodeEdit, buf []byte) error {
	o := t.Volume.start(t.Caller)
	defer o.end()
	lk, err := o.lockRead(files[0].Ino)
	if err != nil {
		return err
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
	o.ops = o.ops[:0]
	for i, e := range files {
		inodes[i] = inodeEdit{ino: e.Ino, lk: lk}
		in := &inodes[i].in
		if o.readInode(lk, e.Ino, in) != nil || !isReg(in) || in.OfflineBlocks > 0 || in.Size != e.Item.Size ||
			in.DataVersion != e.Item.DataVersion ||
			o.addReads(lk, e.Ino, 0, blocksOf(in.Size), buf[e.Off-files[0].Off:]) != nil {
			e.Flags &^= treecall.HasData
		}
	}
	o.ops = joinReads(o.ops)
	if err := o.doOps(); err != nil {
		return err
	}
	for i, e := range files {
		isChecked, err := o.loadSums(&inodes[i], 0, blocksOf(e.Item.Size), true)
		if err != nil || isChecked && !o.matchesSums(buf[e.Off-files[0].Off:][:e.Item.Size]) {
			e.Flags &^= treecall.HasData // an ordinary read reports the damage, and has it healed
		}
	}
	return nil
}

// joinReads joins reads into one buffer that are neighbours there and on the device.
func joinReads(ops []block.Op) []block.Op {
	joined := ops[:0]
	for _, x := range ops {
		if n := len(joined) - 1; n >= 0 && joined[n].Off+int64(len(joined[n].Buf)) == x.Off &&
			cap(joined[n].Buf)-len(joined[n].Buf) == cap(x.Buf) {
			joined[n].Buf = joined[n].Buf[:len(joined[n].Buf)+len(x.Buf)]
		} else {
			joined = append(joined, x)
		}
	}
	return joined
}
