// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"math"
	"strings"
	"sync"
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/volume"
)

// maxInodeRead bounds the memory of one read by inode number.
const maxInodeRead = 4 << 20

// inodeCall serves the operations on an inode that is named by its number. See
// doc/reference/ioctls.md#inode_call.
func (r *request) inodeCall() (int, error) {
	if !r.fixCapabilities() {
		return 0, syscall.EPERM
	}
	r.mayWrite = sync.OnceValue(r.mayChangeAgain)
	if len(r.in) < format.InodeArgsSize {
		return 0, syscall.EFAULT
	}
	a := format.ParseInodeArgs(r.in)
	return r.inodeOp(&a)
}

// fixCapabilities reads the caller's capabilities once for the request. It reports whether they are
// those of archive software.
func (r *request) fixCapabilities() (isTrusted bool) {
	const needed = 1<<volume.CapSysAdmin | 1<<volume.CapDacOverride | 1<<volume.CapDacReadSearch
	caps := capabilitiesOf(&r.caller)
	r.caller.Capable = func(_ *volume.Caller, capability int) bool { return caps>>capability&1 != 0 }
	if caps&needed != needed {
		return false
	}
	r.mem.copier = nil
	return true
}

func (r *request) inodeOp(a *format.InodeArgs) (int, error) {
	switch r.ino = a.Ino; a.Op {
	case format.OpStat:
		return 0, r.statInode(a)
	case format.OpXattrs:
		return r.readXattrs(a)
	case format.OpExtents:
		room := a.Length / uint64(format.Size[format.IocExtent]())
		return r.storeExtents(format.IocGetExtentsArgs{Iblock: a.Offset >> format.SmallShift, ExtentsPtr: a.Ptr,
			NrExtents: room})
	case format.OpRead:
		return r.readOnline(a)
	case format.OpSpaceWaiters:
		return r.f.vol.SpaceWaiters(), nil
	case format.OpUnstable:
		return r.walkUnstable(a)
	case format.OpAwaitWaiters:
		return r.awaitWaiters(a)
	case format.OpWakeAgents:
		r.f.vol.WakeAgents()
		return 0, nil
	case format.OpBadChunks:
		return r.badChunks(a)
	case format.OpGaps:
		return r.gaps(a)
	case format.OpWaitingUser:
		return 0, r.waitingUser(a)
	case format.OpNames:
		return r.storeReferring(format.IocGetReferringArgs{Ino: a.Ino, EntriesPtr: a.Ptr,
			EntriesBytes: min(a.Length, maxInodeRead)})
	case format.OpGetXattr:
		return r.readXattr(a)
	case format.OpPath:
		return r.readPath(a)
	case format.OpBatch:
		return 0, r.batch(a)
	case format.OpProjectUsage:
		return 0, r.projectUsage(a)
	case format.OpSetHidden, format.OpRemoveHidden, format.OpStage, format.OpStageFrom,
		format.OpStageHole, format.OpRelease, format.OpRecreate, format.OpCountProject, format.OpFreePrealloc:
		return r.changeInode(a)
	}
	return 0, syscall.EINVAL
}

func (r *request) walkUnstable(a *format.InodeArgs) (int, error) {
	room := min(a.Length, maxInodeRead) / uint64(format.Size[format.IocWalkEntry]())
	list, err := r.f.vol.WalkUnstable(&r.caller, volume.WalkEntry{Major: a.Offset, Ino: a.Ino}, int(room))
	if err != nil {
		return 0, err
	}
	var b []byte
	for _, e := range list {
		b = append(b, format.Bytes(&format.IocWalkEntry{Major: e.Major, Ino: e.Ino})...)
	}
	return len(list), r.mem.write(a.Ptr, b)
}

func (r *request) statInode(a *format.InodeArgs) (err error) {
	if a.Length < uint64(format.Size[format.Inode]()) {
		return syscall.EINVAL
	}
	var attr volume.Attr
	if a.Flags&format.StatVersion != 0 {
		attr, err = r.f.vol.GetVersion(&r.caller, a.Ino)
	} else {
		attr, err = r.f.vol.Getattr(&r.caller, a.Ino)
		attr.DataVersion = min(attr.DataVersion, 1)
	}
	if err != nil {
		return err
	}
	return r.mem.write(a.Ptr, format.Bytes(&attr.Inode))
}

func (r *request) readXattrs(a *format.InodeArgs) (int, error) {
	if a.Length < format.XattrsHeadSize || a.Length < format.XattrsMinRoom && a.Flags&format.XattrsSmall == 0 {
		return 0, syscall.EINVAL
	}
	room := int(min(a.Length, maxInodeRead))
	b := make([]byte, format.XattrsHeadSize)
	want := func(name string) bool {
		return a.Flags&format.XattrsNoUser == 0 || !strings.HasPrefix(name, "user.")
	}
	hash, id, more, err := r.f.vol.ReadXattrs(&r.caller, a.Ino, uint32(a.Version), a.Offset, want,
		func(name string, val []byte) bool {
			longer := format.AppendXattr(b, name, val)
			if len(longer) > room {
				return false
			}
			b = longer
			return true
		})
	if err != nil {
		return 0, err
	}
	binary.LittleEndian.PutUint64(b, id)
	binary.LittleEndian.PutUint32(b[8:], hash)
	if more {
		b[12] = 1
	}
	return len(b), r.mem.write(a.Ptr, b)
}

// readXattr replaces the name at the start of the buffer by the value.
func (r *request) readXattr(a *format.InodeArgs) (int, error) {
	if a.NameLen == 0 || a.NameLen > min(a.Length, format.MaxNameLen) {
		return 0, syscall.EINVAL
	}
	b := make([]byte, min(a.Length, format.MaxXattrValue))
	if err := r.mem.read(a.Ptr, b[:a.NameLen]); err != nil {
		return 0, err
	}
	n, err := r.f.vol.Getxattr(&r.caller, a.Ino, string(b[:a.NameLen]), b)
	if err != nil {
		return 0, err
	}
	return n, r.mem.write(a.Ptr, b[:n])
}

// readPath stores the first path of an inode.
func (r *request) readPath(a *format.InodeArgs) (int, error) {
	p, err := r.f.vol.InoPath(&r.caller, a.Ino, 0, 0, int(min(a.Length, math.MaxUint16)))
	if err != nil {
		return 0, err
	}
	return len(p.Path), r.mem.write(a.Ptr, p.Path)
}

func (r *request) readOnline(a *format.InodeArgs) (int, error) {
	if a.Length == 0 || a.Length > maxInodeRead {
		return 0, syscall.EINVAL
	}
	buf := block.AlignedBuf(int(a.Length+format.SmallSize-1) &^ (format.SmallSize - 1))
	defer block.FreeBuf(buf)
	read := r.f.vol.ReadUnchecked
	if a.Flags&format.ReadChecked != 0 {
		read = r.f.vol.ReadOnline
	}
	n, err := read(&r.caller, a.Ino, a.Version, int64(a.Offset), buf[:a.Length])
	if err != nil {
		return 0, err
	}
	const summed = format.ReadChecked | format.ReadSums
	if a.Flags&summed == summed && r.mayWrite() == nil {
		r.f.vol.SumRead(&r.caller, a.Ino, uint64(a.From), int64(a.Offset), buf[:n])
	}
	return n, r.mem.write(a.Ptr, buf[:n])
}

func (r *request) changeInode(a *format.InodeArgs) (int, error) {
	if err := r.mayWrite(); err != nil {
		return 0, err
	}
	vol := r.f.vol
	switch a.Op {
	case format.OpStage:
		if a.Length > math.MaxInt32 {
			return 0, syscall.EINVAL
		}
		return r.stageBuffer(format.IocStageArgs{DataVersion: a.Version, BufPtr: a.Ptr, Offset: a.Offset,
			Length: int32(a.Length)})
	case format.OpStageFrom:
		return 0, vol.MoveBlocks(&r.caller, &volume.Move{
			From: a.From, To: a.Ino, FromOff: a.Offset, ToOff: a.Offset, Len: a.Length, Stage: true, Version: a.Version,
		})
	case format.OpRecreate:
		return 0, r.recreate(a)
	case format.OpCountProject:
		return r.countProject(a)
	case format.OpFreePrealloc:
		return 0, vol.FreePreallocated(&r.caller, a.Ino, a.Offset, a.Length)
	case format.OpRelease:
		return 0, r.releaseForArchiver(a)
	case format.OpStageHole:
		return 0, vol.StageHole(&r.caller, a.Ino, a.Offset, a.Length, a.Version)
	}
	if a.NameLen > min(a.Length, format.MaxNameLen) || a.Length-a.NameLen > format.MaxXattrValue {
		return 0, syscall.EINVAL
	}
	b := make([]byte, a.Length)
	if err := r.mem.read(a.Ptr, b); err != nil {
		return 0, err
	}
	val := b[a.NameLen:]
	if a.Op == format.OpSetHidden && a.Flags == format.SetHiddenSwap {
		if a.Offset > uint64(len(val)) {
			return 0, syscall.EINVAL
		}
		return 0, vol.SwapHiddenXattr(&r.caller, a.Ino, string(b[:a.NameLen]), val[:a.Offset], val[a.Offset:])
	}
	if a.Op == format.OpRemoveHidden {
		val = nil
	}
	return 0, vol.SetHiddenXattr(&r.caller, a.Ino, string(b[:a.NameLen]), val, a.Flags)
}

// handleUser is a thread and the open file through which it calls.
type handleUser struct {
	thread int32
	handle uint64
}

func (r *request) handleUser() handleUser { return handleUser{r.caller.PID, r.handle} }

// mayChangeAgain is [request.mayChange] for a caller that makes many calls.
func (r *request) mayChangeAgain() error {
	_, err := r.f.writers.get(r.handleUser(), func() (struct{}, error) { return struct{}{}, r.mayChange() })
	return err
}
