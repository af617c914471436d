// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package dump writes the metadata of a volume as text, or as JSON lines for scripts: the print
// command. It reads the metadata device as it is, whether the volume is mounted or not, verifies
// everything that it reads, and continues after damage.
//
// Block numbers and lengths are those of package format. [Print] ends for every volume: it prints
// no block of a tree twice, however many references lead to it, and no tree, list or file for two
// owners. It needs 3 MiB of memory, three bits for each metadata block of the device, and the
// values of the items of log trees and srch files. A call runs in one goroutine and takes no
// locks.
package dump

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"reflect"

	"scoutfs/block"
	"scoutfs/format"
)

// Options select the output. The zero value prints everything.
type Options struct {
	SkipLarge bool // leave out allocator trees, srch files of srch_root, fs_root and merged parts of it
	JSON      bool // a line with an object for each structure, instead of text
}

// Print writes the metadata of the volume on dev, a metadata device, to w. It blocks for the I/O.
// A line of the text names each damaged structure; Print returns the first such error, after
// everything else was printed. A data device gives an error that matches syscall.EINVAL after its
// super block. See doc/reference/interfaces.md#command-output.
func Print(w io.Writer, dev block.Device, o Options) error {
	p := &printer{
		w:      bufio.NewWriterSize(w, 1<<20),
		dev:    dev,
		blocks: uint64(max(dev.Size(), 0)) >> format.LargeShift,
		skip:   o.SkipLarge,
		buf:    block.AlignedBuf(format.LargeSize),
	}
	defer block.FreeBuf(p.buf)
	p.roots = p.newBitmap()
	if o.JSON {
		p.json = &jsonWriter{names: map[reflect.Type][]string{}}
	}
	p.volume()
	if err := p.w.Flush(); err != nil && p.err == nil {
		p.err = fmt.Errorf("dump: write the text: %w", err)
	}
	return p.err
}

// printer is the state of one call of Print.
type printer struct {
	w      *bufio.Writer
	dev    block.Device
	super  format.Super
	blocks uint64 // 64 KiB blocks of the device
	skip   bool
	buf    []byte // holds a block that is printed before the next is read
	err    error  // the first error
	broken bool   // w has failed

	json *jsonWriter // nil: text
	// In JSON, name is the structure that is being printed, and of is the one that it belongs to.
	of, name string
	roots    bitmap // first blocks of trees, lists and files that were printed

	trees    []format.LogTrees // items that refer to further structures
	compacts []format.SrchCompact
	merges   []mergePart
}

// f writes text, unless the output is JSON.
func (p *printer) f(text string, args ...any) {
	if p.json == nil {
		_, err := fmt.Fprintf(p.w, text, args...)
		p.written(err)
	}
}

func (p *printer) write(b []byte) {
	_, err := p.w.Write(b)
	p.written(err)
}

func (p *printer) written(err error) {
	if err != nil && !p.broken {
		p.broken = true
		p.keep(fmt.Errorf("dump: write the text: %w", err))
	}
}

// keep stores the first error.
func (p *printer) keep(err error) {
	p.fault(err)
	if p.err == nil {
		p.err = err
	}
}

// begin names the tree, list or file to print. It returns false if the root is null, or was
// printed already: then two structures claim to own it.
func (p *printer) begin(name string, ref format.BlockRef) bool {
	p.name = cmp.Or(name, "item_root")
	if ref.IsNull() {
		return false
	}
	if uint64(ref.Blkno) < p.blocks && p.roots.set(ref.Blkno) {
		p.f("%s blkno %d\n", name, ref.Blkno)
		p.bad(ref.Blkno, "%s %s starts with a block that another structure started with", p.of, name)
		return false
	}
	return true
}

// bad prints a line about damage in a block and stores it as the error.
func (p *printer) bad(blkno format.Blkno, text string, args ...any) {
	reason := fmt.Sprintf(text, args...)
	p.f("  corrupt: %s\n", reason)
	p.keep(&format.CorruptError{Device: p.dev.Name(), Blkno: blkno, Reason: reason})
}

// read reads a large block into b. After an error it prints a line and returns false.
func (p *printer) read(what string, blkno format.Blkno, b []byte) bool {
	if p.broken {
		return false
	}
	if uint64(blkno) >= p.blocks {
		p.f("%s blkno %d\n", what, blkno)
		p.bad(blkno, "%s block is outside the device's %d blocks", what, p.blocks)
		return false
	}
	if err := block.ReadAt(p.dev, b, int64(blkno)<<format.LargeShift); err != nil {
		p.f("%s blkno %d\n  cannot be read: %v\n", what, blkno, err)
		p.keep(fmt.Errorf("dump: %w", err))
		return false
	}
	return true
}

// check compares the header of the large block b with the reference and prints a line for a
// difference. It returns false if the block is of another kind, so that its contents cannot be
// decoded.
func (p *printer) check(b []byte, magic format.Magic, ref format.BlockRef) bool {
	want := format.BlockHeader{Magic: magic, Fsid: p.super.Hdr.Fsid, Seq: ref.Seq, Blkno: ref.Blkno}
	if err := format.VerifyHeader(b, want); err != nil {
		p.bad(ref.Blkno, "%s block: %v", magic, err)
	}
	h, _ := format.Load[format.BlockHeader](b)
	return h.Magic == magic
}

// header prints a block header on one line.
func (p *printer) header(h *format.BlockHeader) {
	p.f("  hdr: crc %08x magic %08x fsid %016x blkno %d seq %d\n", h.CRC, uint32(h.Magic), h.Fsid, h.Blkno, h.Seq)
}

// volume prints all structures in the order of the original.
func (p *printer) volume() {
	if !p.readSuper() {
		return
	}
	s := &p.super
	for slot := range format.QuorumSlots {
		p.quorumBlock(slot)
	}
	p.keyBlocks()
	p.tree("mounted_clients", s.MountedClients, p.clientItem)
	p.tree("log_merge", s.LogMerge, p.mergeItem)
	for i := range s.ServerMetaAvail {
		p.list("", fmt.Sprintf("server_meta_avail[%d]", i), s.ServerMetaAvail[i].Ref)
	}
	for i := range s.ServerMetaFreed {
		p.list("", fmt.Sprintf("server_meta_freed[%d]", i), s.ServerMetaFreed[i].Ref)
	}
	if !p.skip {
		for i := range s.MetaAlloc {
			p.tree(fmt.Sprintf("meta_alloc[%d]", i), s.MetaAlloc[i].Root, p.extentItem)
		}
		p.tree("data_alloc", s.DataAlloc.Root, p.extentItem)
	}
	p.logs()
	if !p.skip {
		p.tree("fs_root", s.FSRoot, p.fsItem)
	}
	p.rest()
}

// logs prints srch_root, logs_root and the structures that their items refer to.
func (p *printer) logs() {
	var files []format.SrchFile
	p.tree("srch_root", p.super.SrchRoot, func(it *item) {
		if f := p.srchItem(it); f != nil && !p.skip {
			files = append(files, *f)
		}
	})
	p.tree("logs_root", p.super.LogsRoot, func(it *item) {
		if lt := p.logTreesItem(it); lt != nil {
			p.trees = append(p.trees, *lt)
		}
	})
	for i := range files {
		p.srchFile("srch_file", &files[i])
	}
	for i := range p.trees {
		lt := &p.trees[i]
		p.of = logTreesName(lt)
		p.lists("lt_", &lt.MetaAvail, &lt.MetaFreed)
		p.tree("data_avail", lt.DataAvail.Root, p.extentItem)
		p.tree("data_freed", lt.DataFreed.Root, p.extentItem)
		p.srchFile("srch_file", &lt.SrchFile)
		p.tree("", lt.ItemRoot, p.fsItem)
	}
	p.of = ""
}
