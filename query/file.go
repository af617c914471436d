// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"iter"
	"path/filepath"
	"strings"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/btree/view/paths"
	"scoutfs/client"
	"scoutfs/format"
)

// File is an inode under one of its names. It is valid during one call. The loops of its inode may
// be used.
type File struct {
	*view.Inode
	Root *Root
	Dir  *paths.Dir // the directory that has the name; nil for a root
	Top  *paths.Dir // the directory of Root; nil for a root
	Name []byte     // the name in Dir; for a root, the last part of its path

	pos    uint64 // the position of the name in Dir
	pruned bool
	v      *visitor
}

// Depth is 0 for a root, 1 for its entries, and so on.
func (f *File) Depth() int {
	if f.Dir == nil {
		return 0
	}
	return f.Dir.Depth - f.Top.Depth + 1
}

// AppendPath appends the path as find(1) prints it: that of the root, and the names below it.
func (f *File) AppendPath(b []byte) []byte {
	if f.Dir == nil {
		return append(b, f.Root.Path...)
	}
	if p := &f.v.prefix; p.dir != f.Dir || p.root != f.Root {
		p.dir, p.root, p.text = f.Dir, f.Root, append(p.text[:0], f.Root.Path...)
		if !strings.HasSuffix(f.Root.Path, "/") {
			p.text = append(p.text, '/')
		}
		p.text = f.Dir.AppendPath(p.text, f.Top)
	}
	return append(append(b, f.v.prefix.text...), f.Name...)
}

func baseName(path string) []byte { return []byte(filepath.Base(path)) }

// Prune keeps a [Walk] out of this directory.
func (f *File) Prune() { f.pruned = true }

// Length is st_size.
func (f *File) Length() uint64 {
	if f.Type() == syscall.S_IFLNK && f.Size > 0 {
		return f.Size - 1 // the inode counts a NUL
	}
	return f.Size
}

// IsFirst reports whether [Want.Once] would visit the inode under this name.
func (f *File) IsFirst() bool { return f.v.isFirst() }

// OnlineBytes is the space on the data device.
func (f *File) OnlineBytes() uint64 {
	shown, held := f.Space()
	return (shown + held - f.OfflineBlocks) * format.SmallSize
}

// OfflineBytes is the data that is only in an archive.
func (f *File) OfflineBytes() uint64 { return f.OfflineBlocks * format.SmallSize }

// countedExtents is how many extents stat(2) looks at for preallocated blocks.
const countedExtents = 256

// Blocks is st_blocks in units of 4 KiB: the online and offline blocks, and those within the size
// that are preallocated.
func (f *File) Blocks() uint64 {
	shown, _ := f.Space()
	return shown
}

// Space returns [File.Blocks], and the preallocated blocks that the file holds beyond those.
func (f *File) Space() (shown, held uint64) {
	shown = f.OnlineBlocks + f.OfflineBlocks
	if f.Type() != syscall.S_IFREG {
		return shown, 0
	}
	end := f.endBlock()
	hasGaps := shown < end
	n := 0
	for e := range f.Extents() {
		n++
		if e.Blkno == 0 || e.Flags&format.ExtentUnwritten == 0 {
			continue
		}
		counted := uint64(0)
		if hasGaps && n <= countedExtents && e.First < end && e.Flags == format.ExtentUnwritten {
			counted = min(e.Blocks, end-e.First)
		}
		shown += counted
		held += e.Blocks - counted
	}
	return shown, held
}

// endBlock is the first block behind the end of the file.
func (f *File) endBlock() uint64 { return (f.Size + format.SmallSize - 1) / format.SmallSize }

// Unknown is the state of a file whose rule is unknown, because damage hides its path.
const Unknown = "unknown"

// State returns the state in the archive, as 'scoutfs archive ls' prints it. It is empty unless
// the file is regular and outside of the archive's own directory, and without [Query.UseArchive].
func (f *File) State() string { return f.v.verdict().state }

// Destinations returns the sorted destinations that have a good copy of the present data. The list
// may be kept, but not changed.
func (f *File) Destinations() []string { return f.v.verdict().destinations }

// judge has the functions of the archiver that tell a state.
type judge struct {
	wants        func(xattr []byte) bool
	of           func(*view.Inode, []client.Xattr, iter.Seq[string]) (string, []string)
	destinations []string
}
