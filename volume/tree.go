// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"strings"
	"syscall"

	"scoutfs/format"
	"scoutfs/format/treecall"
)

// TreeCall is one call that puts, gets or removes many entries. The kernel checks nothing for it
// and does not learn of its changes. So it does only what the caller clearly may do, and leaves all
// other entries to ordinary calls. See doc/reference/ioctls.md#tree_call.
type TreeCall struct {
	Volume  *Volume
	Caller  *Caller
	Top     format.Ino // the directory at which paths start
	Options treecall.Options

	DirAtime    AtimeRule             // replaces Caller.Atime for the directory that a get lists
	MaxSize     uint64                // the size of the largest file that the caller may write
	MountPoints map[string]bool       // the last names in the paths of the caller's mount points
	IsOpen      func(format.Ino) bool // a program of this mount may have the file open
	Errno       func(error) syscall.Errno

	// Load and Store copy from and to the caller's data buffer, which has DataLen bytes.
	Load, Store func(off uint64, b []byte) error
	DataLen     uint64

	walked string // the last path that was followed
	trail  []step // where its names have led
}

// step is a name in a path, which ends before the offset end.
type step struct {
	end int
	ino format.Ino
}

func (t *TreeCall) isByNumber() bool { return t.Options&treecall.ByNumber != 0 }

// isCovered reports whether an entry can be a mount point.
func (t *TreeCall) isCovered(name string, ino format.Ino) bool {
	return t.MountPoints[name] && t.Volume.refs.Used(ino)
}

// walk follows a path as far as the caller may. It passes no symbolic link, no ".." and no mount
// point. It starts in the last directory that the path shares with the one before, as a caller with
// that directory open could. Otherwise each entry of a deep tree would cost a lookup a level.
func (t *TreeCall) walk(path string) (ino format.Ino, err error) {
	o := t.Volume.start(t.Caller)
	defer o.end()
	for len(t.trail) > 0 && !strings.HasPrefix(path, t.walked[:t.lastStep().end]+"/") {
		t.trail = t.trail[:len(t.trail)-1]
	}
	t.walked = path
	end, ino := t.lastStep().end, t.lastStep().ino
	for name := range strings.SplitSeq(path[end:], "/") {
		end += len(name) + 1
		if name == "" {
			continue
		}
		if err := t.Volume.Access(t.Caller, ino, maySearch); err != nil {
			return 0, err
		}
		if ino, err = o.resolve(ino, name); err != nil { // "." and ".." are not stored
			return 0, err
		}
		if t.isCovered(name, ino) {
			return 0, syscall.EXDEV
		}
		t.trail = append(t.trail, step{end - 1, ino})
	}
	return ino, nil
}

func (t *TreeCall) lastStep() step {
	if len(t.trail) == 0 {
		return step{ino: t.Top}
	}
	return t.trail[len(t.trail)-1]
}

// kernelHas reports whether the kernel can have cached anything of an inode. The kernel cannot get
// the inode while its stripe is locked.
func (v *Volume) kernelHas(ino format.Ino) bool { return ino == format.RootIno || v.refs.Used(ino) }

// showAttributes follows a change of an inode that the kernel has not asked for.
func (v *Volume) showAttributes(ino format.Ino) {
	if v.kernelHas(ino) {
		v.rules.DropAttributes(ino)
	}
}

// owns reports whether the caller may do what only the owner of an inode may.
func (c *Caller) owns(in *format.Inode) bool { return c.UID == in.UID || c.Has(CapFowner) }
