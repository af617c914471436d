// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/format"
	"scoutfs/format/treecall"
)

// removalEntries is how many entries one call looks at, so that signals and upgrades need not wait.
const removalEntries = 4096

// removal is the state of [TreeCall.Remove].
type removal struct {
	*TreeCall
	seen, removed int
}

// Remove removes entries below a directory, and returns their number. The cursor has a position for
// each level that it may descend. These are all 0 at the start, and again after the last call.
func (t *TreeCall) Remove(path string, cursor []uint64) (int, error) {
	dir, err := t.walk(path)
	if err != nil {
		return 0, err
	}
	r := removal{TreeCall: t}
	r.empty(dir, cursor)
	return r.removed, nil
}

// empty returns false if the next call has to continue in dir. It drops errors, since the ordinary
// calls for the remaining entries meet them again.
func (r *removal) empty(dir format.Ino, cursor []uint64) (isDone bool) {
	v, c := r.Volume, r.Caller
	isDone = true
	if len(cursor) > 0 && v.Access(c, dir, mayRead|mayWrite|maySearch) == nil {
		_ = v.ReadDir(c, dir, max(cursor[0], format.FirstReaddirPos), func(e *DirEntry) bool {
			name, isDir := string(e.Name), e.Type == syscall.DT_DIR
			cursor[0] = e.Pos
			r.seen++
			isDone = r.seen <= removalEntries && (!isDir || r.isCovered(name, e.Ino) || r.empty(e.Ino, cursor[1:]))
			if isDone && !v.kernelHas(e.Ino) && r.remove(dir, name, isDir) == nil {
				r.removed++
			}
			return isDone
		})
		v.showAttributes(dir)
	}
	if isDone {
		clear(cursor)
	}
	return isDone
}

func (r *removal) remove(dir format.Ino, name string, isDir bool) error {
	o := r.Volume.start(r.Caller)
	defer o.end()
	o.wait.scan = true
	return o.remove(dir, name, isDir, func(dir, s *inodeEdit) error {
		if r.Options&treecall.OnlyWritable != 0 && o.access(s, mayWrite) != nil {
			return syscall.EACCES
		}
		return o.checkUnseenRemoval(dir, s)
	})
}

// checkUnseenRemoval makes the checks of the kernel for a removal of which it does not learn.
func (o *op) checkUnseenRemoval(dir, s *inodeEdit) error {
	switch {
	case o.v.kernelHas(s.ino): // it may be open, watched, or a mount point in any namespace
		return syscall.EBUSY
	case dir.in.Mode&syscall.S_ISVTX != 0 && !o.c.owns(&s.in) && !o.c.owns(&dir.in):
		return syscall.EPERM
	}
	return o.access(dir, mayWrite|maySearch)
}
