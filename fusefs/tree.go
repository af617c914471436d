// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"context"
	"encoding/binary"
	"path"
	"slices"
	"sync"
	"syscall"

	"scoutfs/format"
	"scoutfs/format/treecall"
	"scoutfs/host/procfs"
	"scoutfs/volume"
)

var treeLists = sync.Pool{New: func() any { return new([256]treecall.Entry) }}

// treeCall puts, gets or removes many entries. See doc/reference/ioctls.md#tree_call.
func (r *request) treeCall() (int, error) {
	var a treecall.Args
	if _, err := binary.Decode(r.in, binary.LittleEndian, &a); err != nil {
		return 0, syscall.EFAULT
	}
	if !r.isDir || a.ListLen > a.ListRoom || a.ListRoom > treecall.MaxList || a.Options >= 2*treecall.ByNumber {
		return 0, syscall.EINVAL
	}
	if a.Options&treecall.ByNumber == 0 { // the archiver is trusted, and must not wait for root's copies
		release, err := r.takeTreeTurn()
		if err != nil {
			return 0, err
		}
		defer release()
	}
	t := &volume.TreeCall{
		Volume: r.f.vol, Caller: &r.caller, Top: r.ino, Options: a.Options, DataLen: uint64(a.DataLen),
		IsOpen: r.f.opens.mayHave,
		Errno:  func(err error) syscall.Errno { return syscall.Errno(r.f.errno(err)) },
		Load:   func(off uint64, b []byte) error { return r.mem.read(a.DataPtr+off, b) },
		Store:  func(off uint64, b []byte) error { return r.mem.write(a.DataPtr+off, b) },
	}
	if err := r.admitTreeCall(t, &a); err != nil {
		return 0, err
	}
	buf := windows.Get().(*[]byte)
	defer windows.Put(buf)
	*buf = slices.Grow((*buf)[:0], int(a.ListLen))[:a.ListLen]
	if err := r.mem.read(a.ListPtr, *buf); err != nil {
		return 0, err
	}
	room := treeLists.Get().(*[256]treecall.Entry)
	defer treeLists.Put(room)
	list, ok := treecall.Parse(room[:0], *buf)
	if !ok || len(list) == 0 {
		return 0, syscall.EINVAL
	}
	reply, err := serveTree(t, &a, list, (*buf)[:0])
	changesNames := a.Op != treecall.Get && a.Options&treecall.ByNumber == 0
	if err == nil && changesNames && r.f.isPromised(changeOfNames, r.ino, r.caller.PID) {
		err = r.f.vol.Persist()
	}
	if err != nil {
		return 0, err
	}
	*buf = reply
	return len(reply), r.mem.write(a.ListPtr, reply)
}

// takeTreeTurn waits until the caller's user has few enough tree calls under way.
func (r *request) takeTreeTurn() (release func(), err error) {
	err = r.caller.Killable(func(ctx context.Context) (err error) {
		release, err = r.f.treeTurns.Take(ctx, r.caller.PID, r.caller.UID)
		return err
	})
	return release, err
}

// serveTree does the work of a call, and appends the reply to b.
func serveTree(t *volume.TreeCall, a *treecall.Args, list []treecall.Entry, b []byte) ([]byte, error) {
	le, hasPaths := binary.LittleEndian, a.Options&treecall.ByNumber == 0
	switch {
	case a.Op == treecall.Put:
		for i := range t.Put(list) {
			result := uint64(list[i].Ino)
			if list[i].Err != 0 {
				result = -uint64(list[i].Err)
			}
			b = le.AppendUint64(b, result)
		}
		return b, nil
	case a.Op == treecall.Get:
		var next uint64
		var err error
		if hasPaths {
			list, next, err = t.Get(list[0].Dir, list[0].Pos, int(a.ListRoom)-8)
		} else {
			err = t.GetByNumber(list, int(a.ListRoom-a.ListLen)-8)
		}
		b = le.AppendUint64(b, next)
		for i := range list {
			b = list[i].Append(b)
		}
		return b, err
	case a.Op == treecall.Remove && hasPaths && a.DataLen == 8*treecall.MaxDepth:
		cursor, encoded := make([]uint64, treecall.MaxDepth), make([]byte, a.DataLen)
		if err := t.Load(0, encoded); err != nil {
			return nil, err
		}
		_, _ = binary.Decode(encoded, le, cursor)
		n, err := t.Remove(list[0].Dir, cursor)
		if err != nil {
			return nil, err
		}
		_, _ = binary.Encode(encoded, le, cursor)
		return le.AppendUint64(b, uint64(n)), t.Store(0, encoded)
	}
	return nil, syscall.EINVAL
}

// admitTreeCall finds out all that the kernel would check the caller's ordinary calls by. It fails
// with ENOTTY if it cannot.
func (r *request) admitTreeCall(t *volume.TreeCall, a *treecall.Args) error {
	c := &r.caller
	switch isTrusted := r.fixCapabilities(); {
	case a.Options&treecall.ByNumber == 0:
	case !isTrusted:
		return syscall.EPERM
	case a.Op == treecall.Get:
		return nil
	default:
		return r.mayChangeAgain()
	}
	rights, err := procfs.RightsOf(c.PID)
	if err != nil || rights.Confinement != "" || r.f.opts.NoTreeCalls || !sameUserNamespace(c) {
		return syscall.ENOTTY
	}
	m, err := r.f.treeMounts.get(r.handleUser(), func() (treeMount, error) { return r.findTreeMount(a.Fd) })
	if err == nil && m.isReadOnly && a.Op != treecall.Get {
		return syscall.EROFS
	}
	if a.Op == treecall.Put {
		t.MaxSize = procfs.FileSizeLimit(c.PID)
	}
	t.DataLen = min(t.DataLen, treecall.MaxData)
	t.MountPoints = m.points
	c.UID, c.GID, c.Umask = rights.UID, rights.GID, rights.Umask
	c.Sticky = nil // a removal has its own check
	c.Member = func(_ *volume.Caller, gid uint32) bool {
		_, found := slices.BinarySearch(rights.Groups, gid)
		return found
	}
	if a.Op == treecall.Get { // O_NOATIME of the descriptor gives no right to other inodes
		c.Atime = r.f.atimeRule(0, false)
		t.DirAtime = r.f.atimeRule(0, true)
	}
	return err
}

// treeMount is the mount through which a tree call works.
type treeMount struct {
	isReadOnly bool
	points     map[string]bool // see [volume.TreeCall]
}

// findTreeMount looks a descriptor up. A caller gains nothing by naming another one of the same
// directory, since it could have made the call through that.
func (r *request) findTreeMount(fd uint32) (treeMount, error) {
	open, err := procfs.OpenFile(r.caller.PID, uint64(fd))
	table := mountsOf(&r.caller)
	i := slices.IndexFunc(table, func(m procfs.Mount) bool { return m.ID == open.MountID })
	if err != nil || i < 0 || table[i].Dev != r.f.kernel.Device() || format.Ino(open.Ino) != r.opened ||
		hasOption(table[i].Options, "idmapped") {
		return treeMount{}, syscall.ENOTTY
	}
	found := treeMount{isReadOnly(table[i]), make(map[string]bool)}
	for _, m := range table {
		if m.Parent == open.MountID {
			found.points[path.Base(m.Point)] = true
		}
	}
	return found, nil
}
