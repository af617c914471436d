// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"context"
	"fmt"
	"io"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/format"
)

const scrubAdvice = "this repair reads no file data, so it cannot know whether the contents of files are " +
	"intact: mount the volume and run 'scoutfs archive scrub', and compare files without a copy with a backup"

// WarnOfData is for a data device that has lost its super block. It says that file data may be lost
// too, and names the files with data in the edges of the device. It reads all inodes.
func WarnOfData(ctx context.Context, w io.Writer, meta block.Device) {
	fmt.Fprintln(w, "repair: what has destroyed the super block of the data device may have overwritten files too")
	fmt.Fprintln(w, "repair: "+scrubAdvice)
	n, err := printEdgeFiles(ctx, w, meta)
	if err != nil {
		fmt.Fprintln(w, "repair: further files may have data in the first or the last MiB of the data device, but "+
			"cannot be named: "+text.SafeLine(err.Error()))
	} else if n == 0 {
		fmt.Fprintln(w, "repair: no file has data in the first or the last MiB of the data device")
	}
}

func printEdgeFiles(ctx context.Context, w io.Writer, meta block.Device) (n int, _ error) {
	v, err := view.Newest(meta)
	if err != nil {
		return 0, err
	}
	inodes := v.Cursor()
	defer inodes.Close()
	for in := range inodes.Inodes(format.RootIno, format.Ino(format.MaxKeyU64)) {
		if err := ctx.Err(); err != nil {
			return n, err
		}
		if edge := edgeOf(in); edge != "" {
			n++
			fmt.Fprintf(w, "unsure: %s: inode %d: it has data in the %s MiB of the data device\n",
				text.SafeName(pathOf(v, in.Ino)), in.Ino, edge)
		}
	}
	return n, inodes.Err()
}

// edgeOf returns "first" or "last" if a file has data in that edge of the data device.
func edgeOf(in *view.Inode) (edge string) {
	for x := range in.Extents() {
		switch {
		case x.Blkno == 0, x.Flags&format.ExtentUnwritten != 0:
		case format.Blkno(x.Blkno) < format.DataEdge:
			return "first"
		case uint64(x.Blkno)+x.Blocks+uint64(format.DataEdge) > in.View().Super().TotalDataBlocks:
			edge = "last"
		}
	}
	return edge
}

// pathOf returns the first path of an inode. A question mark stands for a part that is unknown.
func pathOf(v *view.View, ino format.Ino) (path string) {
	c := v.Cursor()
	defer c.Close()
	for seen := map[format.Ino]bool{}; ino != format.RootIno; {
		in := c.Inode(ino)
		if in == nil || seen[ino] {
			return "?" + path
		}
		seen[ino] = true
		for name := range in.Names() {
			path = "/" + string(name.Name) + path
			ino = name.Dir
			break
		}
	}
	return path
}
