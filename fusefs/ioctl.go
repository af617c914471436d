// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"context"
	"encoding/binary"
	"math"
	"slices"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/format/treecall"
	"scoutfs/srch"
	"scoutfs/volume"
)

// request is one ioctl. The kernel has copied the argument by the number's
// direction bits; embedded pointers, and arguments whose direction lies, go
// through the caller's memory.
type request struct {
	f      *FS
	caller volume.Caller
	mem    memory
	ino    format.Ino // the inode that the call is about
	opened format.Ino // the inode of the descriptor
	handle uint64
	isDir  bool
	flags  uint32 // the flags with which the descriptor was opened
	arg    uint64 // address of the argument
	in     []byte
	out    []byte

	mayWrite func() error // set for an INODE_CALL; all calls of a batch share its answer
}

// ioctls are the numbers that are served, and how. The result is what
// ioctl(2) returns. Other numbers get ENOTTY.
var ioctls = map[format.IoctlNr]func(*request) (int, error){
	format.IocWalkInodes:          (*request).walkInodes,
	format.IocInoPath:             (*request).inoPath,
	format.IocRelease:             (*request).release,
	format.IocStage:               (*request).stage,
	format.IocDataWaiting:         (*request).dataWaiting,
	format.IocDataWaitErr:         (*request).dataWaitErr,
	format.IocSetattrMore:         (*request).setattrMore,
	format.IocSetAttrX:            (*request).setAttrX,
	format.IocMoveBlocks:          (*request).moveBlocks,
	format.IocPunchOffline:        (*request).punchOffline,
	format.IocInjectTotlDelta:     (*request).injectTotal,
	format.IocStatMore:            (*request).statMore,
	format.IocListxattrHidden:     (*request).listHidden,
	format.IocSearchXattrs:        (*request).searchXattrs,
	format.IocStatfsMore:          (*request).statfsMore,
	format.IocAllocDetail:         (*request).allocDetail,
	format.IocResizeDevices:       (*request).resizeDevices,
	format.IocReadXattrTotals:     (*request).readXattrTotals,
	format.IocGetAllocatedInos:    (*request).allocatedInos,
	format.IocGetReferringEntries: (*request).referringEntries,
	format.IocGetAttrX:            (*request).getAttrX,
	format.IocReadXattrIndex:      (*request).readXattrIndex,
	format.IocGetQuotaRules:       (*request).getQuotaRules,
	format.IocAddQuotaRule:        (*request).addQuotaRule,
	format.IocDelQuotaRule:        (*request).delQuotaRule,
	format.IocGetExtents:          (*request).getExtents,
	format.IocMetaPath:            (*request).metaPath,
	format.IocInodeCall:           (*request).inodeCall,
	format.IocPinView:             (*request).pinView,
	treecall.Ioctl:                (*request).treeCall,
	fitrim:                        (*request).trim,
}

// Ioctl serves the archive interface. See doc/reference/ioctls.md.
func (f *FS) Ioctl(
	cancel <-chan struct{}, in *fuse.IoctlIn, inbuf []byte, out *fuse.IoctlOut, outbuf []byte,
) fuse.Status {
	if in.Flags&fuse.IOCTL_DIR == 0 {
		f.asked.add(in.Fh)
	}
	fn := ioctls[format.IoctlNr(in.Cmd)]
	if fn == nil {
		return fuse.Status(syscall.ENOTTY)
	}
	r := request{
		f: f, caller: f.caller(&in.InHeader, cancel), ino: Ino(in.NodeId),
		opened: Ino(in.NodeId), handle: in.Fh, flags: uint32(in.Fh), arg: in.Arg, in: inbuf, out: outbuf,
		isDir: in.Flags&fuse.IOCTL_DIR != 0,
	}
	r.mem = memory{caller: &r.caller, copier: &f.copier}
	n, err := fn(&r)
	if err != nil {
		return f.errno(err)
	}
	out.Result = int32(n)
	return fuse.OK
}

// load returns the argument as the kernel copied it.
func load[T format.Fixed](r *request) (v T, err error) {
	v, ok := format.Load[T](r.in)
	if !ok {
		return v, syscall.EFAULT
	}
	return v, nil
}

// store is the argument's new contents, which the kernel copies back.
func store[T format.Fixed](r *request, v *T) error {
	if copy(r.out, format.Bytes(v)) < format.Size[T]() {
		return syscall.EFAULT
	}
	return nil
}

// storeAll stores at most room entries at the caller's address addr. next returns the
// next entries, at most limit, and whether there may be more after them; it returns none at the
// end. An error after the first entries is dropped, and the result is their number.
func storeAll[T format.Fixed](
	r *request, addr, room uint64, next func(limit int) (es []T, more bool, err error),
) (int, error) {
	const batch = 4096
	total, most := 0, int(min(room, math.MaxInt32))
	var b []byte
	for more := true; more && total < most && (r.caller.Err() == nil || !r.f.dying(&r.caller)); {
		var es []T
		var err error
		es, more, err = next(min(most-total, batch))
		if err == nil && len(es) > 0 {
			b = slices.Grow(b[:0], len(es)*format.Size[T]())
			for i := range es {
				b = append(b, format.Bytes(&es[i])...)
			}
			err = r.mem.write(addr+uint64(total*format.Size[T]()), b)
		}
		if err != nil && total == 0 {
			return 0, err
		}
		if err != nil || len(es) == 0 {
			break
		}
		total += len(es)
	}
	return total, nil
}

func (r *request) walkInodes() (int, error) {
	a, err := load[format.IocWalkInodesArgs](r)
	if err != nil {
		return 0, err
	}
	if a.Index > volume.IndexDataSeq {
		return 0, syscall.EINVAL
	}
	first := volume.WalkEntry{Major: a.First.Major, Ino: a.First.Ino}
	last := volume.WalkEntry{Major: a.Last.Major, Ino: a.Last.Ino}
	var out []format.IocWalkEntry
	return storeAll(r, a.EntriesPtr, uint64(a.NrEntries),
		func(limit int) (_ []format.IocWalkEntry, more bool, err error) {
			es, err := r.f.vol.WalkInodes(&r.caller, int(a.Index), first, last, limit)
			out = slices.Grow(out[:0], len(es))
			for _, e := range es {
				out = append(out, format.IocWalkEntry{Major: e.Major, Ino: e.Ino})
				first = e
			}
			if first.Ino++; first.Ino == 0 {
				first.Major++
			}
			return out, first != volume.WalkEntry{}, err
		})
}

func (r *request) inoPath() (int, error) {
	if !r.caller.Has(volume.CapDacReadSearch) {
		return 0, syscall.EPERM
	}
	a, err := load[format.IocInoPathArgs](r)
	if err != nil {
		return 0, err
	}
	head := format.Size[format.IocInoPathResult]()
	p, err := r.f.vol.InoPath(&r.caller, a.Ino, a.DirIno, a.DirPos, int(a.ResultBytes)-head)
	if err != nil {
		return 0, err
	}
	res := format.IocInoPathResult{DirIno: p.DirIno, DirPos: p.DirPos, PathBytes: uint16(len(p.Path) + 1)}
	b := append(append([]byte(nil), format.Bytes(&res)...), p.Path...)
	return 0, r.mem.write(a.ResultPtr, append(b, 0))
}

func (r *request) statMore() (int, error) {
	a, err := r.f.vol.GetVersion(&r.caller, r.ino)
	if err != nil {
		return 0, err
	}
	return 0, store(r, &format.IocStatMoreResult{
		MetaSeq: a.MetaSeq, DataSeq: a.DataSeq, DataVersion: a.DataVersion,
		OnlineBlocks: a.OnlineBlocks, OfflineBlocks: a.OfflineBlocks, CrtimeSec: a.Crtime.Sec,
		CrtimeNsec: a.Crtime.Nsec,
	})
}

func (r *request) statfsMore() (int, error) {
	s, err := r.f.vol.StatfsMore(&r.caller)
	if err != nil {
		return 0, err
	}
	return 0, store(r, &format.IocStatfsMoreResult{
		Fsid: s.Fsid, Rid: s.Rid, CommittedSeq: s.CommittedSeq,
		TotalMetaBlocks: s.TotalMetaBlocks, TotalDataBlocks: s.TotalDataBlocks,
		ReservedMetaBlocks: s.ReservedMetaBlocks,
	})
}

func (r *request) listHidden() (int, error) {
	a, err := load[format.IocListxattrHiddenArgs](r)
	if err != nil {
		return 0, err
	}
	if err := r.mayRead(); err != nil {
		return 0, err
	}
	buf := make([]byte, min(a.BufBytes, 64<<10))
	n, hash, id, err := r.f.vol.ListHidden(&r.caller, r.ino, a.HashPos, a.IDPos, buf)
	if err != nil {
		return 0, err
	}
	if err := r.mem.write(a.BufPtr, buf[:n]); err != nil {
		return 0, err
	}
	a.HashPos, a.IDPos = hash, id
	return n, store(r, &a)
}

// searchXattrs has a result in an argument that the kernel does not copy back.
func (r *request) searchXattrs() (int, error) {
	if err := r.admin(); err != nil {
		return 0, err
	}
	a, err := load[format.IocSearchXattrsArgs](r)
	if err != nil {
		return 0, err
	}
	if a.NameBytes > format.MaxNameLen {
		return 0, syscall.EINVAL
	}
	if a.NrInodes == 0 || a.LastIno < a.NextIno {
		return 0, nil
	}
	name := make([]byte, a.NameBytes)
	if err := r.mem.read(a.NamePtr, name); err != nil {
		return 0, err
	}
	inos, end, err := r.f.vol.SearchXattrs(&r.caller, string(name), a.NextIno, a.LastIno,
		int(min(a.NrInodes, srch.MaxFound)))
	if err != nil {
		return 0, err
	}
	if err := r.storeInos(a.InodesPtr, inos); err != nil {
		return 0, err
	}
	a.OutputFlags = 0
	if end {
		a.OutputFlags = format.IocSearchXattrsEnd
	}
	return len(inos), r.mem.write(r.arg, format.Bytes(&a))
}

func (r *request) allocDetail() (int, error) {
	a, err := load[format.IocAllocDetailArgs](r)
	if err != nil {
		return 0, err
	}
	es, err := r.f.vol.AllocDetail(&r.caller)
	if err != nil {
		return 0, err
	}
	if uint64(len(es)) > a.EntriesNr {
		return 0, syscall.EOVERFLOW
	}
	var b []byte
	for _, e := range es {
		d := format.IocAllocDetailEntry{ID: e.ID, Blocks: e.Blocks}
		if e.Meta {
			d.Bits |= format.IocAllocMeta
		}
		if e.Avail {
			d.Bits |= format.IocAllocAvail
		}
		b = append(b, format.Bytes(&d)...)
	}
	return len(es), r.mem.write(a.EntriesPtr, b)
}

// admin fails unless the file was opened for reading by a caller with CAP_SYS_ADMIN.
func (r *request) admin() error {
	if r.flags&syscall.O_ACCMODE == syscall.O_WRONLY {
		return syscall.EBADF
	}
	if !r.caller.Has(volume.CapSysAdmin) {
		return syscall.EPERM
	}
	return nil
}

func (r *request) resizeDevices() (int, error) {
	if err := r.admin(); err != nil {
		return 0, err
	}
	a, err := load[format.NetResize](r) // the ioctl has the same argument
	if err != nil {
		return 0, err
	}
	if r.f.opts.Resize == nil {
		return 0, syscall.ENOTTY
	}
	return 0, r.caller.Killable(func(ctx context.Context) error { return r.f.opts.Resize(ctx, a) })
}

func (r *request) readXattrTotals() (int, error) {
	if err := r.admin(); err != nil {
		return 0, err
	}
	a, err := load[format.IocReadXattrTotalsArgs](r)
	if err != nil {
		return 0, err
	}
	room := a.TotalsBytes / uint64(format.Size[format.IocXattrTotal]())
	if a.TotalsPtr%8 != 0 || room == 0 {
		return 0, syscall.EINVAL
	}
	return storeAll(r, a.TotalsPtr, room, func(limit int) (ts []format.IocXattrTotal, more bool, err error) {
		ts, err = r.f.vol.Totals(a.PosName, limit)
		if len(ts) > 0 {
			a.PosName, more = ts[len(ts)-1].Next()
		}
		return ts, more, err
	})
}

func (r *request) allocatedInos() (int, error) {
	if err := r.admin(); err != nil {
		return 0, err
	}
	a, err := load[format.IocGetAllocatedInosArgs](r)
	if err != nil {
		return 0, err
	}
	if a.InosPtr%8 != 0 || a.InosBytes < 8 {
		return 0, syscall.EINVAL
	}
	inos, err := r.f.vol.AllocatedInos(&r.caller, a.StartIno, int(min(a.InosBytes/8, format.LockGroup)))
	if err != nil {
		return 0, err
	}
	return len(inos), r.storeInos(a.InosPtr, inos)
}

// storeInos stores inode numbers at the caller's address addr.
func (r *request) storeInos(addr uint64, inos []format.Ino) error {
	b := make([]byte, 0, 8*len(inos))
	for _, ino := range inos {
		b = binary.LittleEndian.AppendUint64(b, uint64(ino))
	}
	return r.mem.write(addr, b)
}

// readXattrIndex has an argument that the kernel takes for a result: it copies
// nothing in, and back what it gets.
func (r *request) readXattrIndex() (int, error) {
	if !r.caller.Has(volume.CapSysAdmin) {
		return 0, syscall.EPERM
	}
	if err := r.mem.read(r.arg, r.out); err != nil {
		return 0, err
	}
	a, ok := format.Load[format.IocReadXattrIndexArgs](r.out)
	if !ok {
		return 0, syscall.EFAULT
	}
	if a.Last.Less(&a.First) {
		return 0, syscall.EINVAL
	}
	return storeAll(r, a.EntriesPtr, a.EntriesNr,
		func(limit int) (es []format.IocXattrIndexEntry, more bool, err error) {
			es, err = r.f.vol.XattrIndex(&a.First, &a.Last, limit)
			if len(es) > 0 {
				a.First, more = es[len(es)-1].Next()
				more = more && !a.Last.Less(&a.First)
			}
			return es, more, err
		})
}

// getQuotaRules has an argument that the kernel only copies back, as that of
// readXattrIndex.
func (r *request) getQuotaRules() (int, error) {
	if !r.caller.Has(volume.CapSysAdmin) {
		return 0, syscall.EPERM
	}
	if err := r.mem.read(r.arg, r.out); err != nil {
		return 0, err
	}
	a, ok := format.Load[format.IocGetQuotaRulesArgs](r.out)
	if !ok {
		return 0, syscall.EFAULT
	}
	n, err := storeAll(r, a.RulesPtr, a.RulesNr, func(limit int) (rules []format.QuotaRule, more bool, err error) {
		rules, a.Iterator, err = r.f.vol.QuotaRules(&r.caller, a.Iterator, limit)
		return rules, len(rules) == limit, err
	})
	if err != nil {
		return 0, err
	}
	return n, store(r, &a)
}

// getExtents needs a descriptor that is open for reading. See
// doc/reference/ioctls.md#get_extents.
func (r *request) getExtents() (int, error) {
	if r.flags&syscall.O_ACCMODE == syscall.O_WRONLY {
		return 0, syscall.EBADF
	}
	a, err := load[format.IocGetExtentsArgs](r)
	if err != nil {
		return 0, err
	}
	return r.storeExtents(a)
}

func (r *request) storeExtents(a format.IocGetExtentsArgs) (int, error) {
	return storeAll(r, a.ExtentsPtr, a.NrExtents, func(limit int) (out []format.IocExtent, more bool, err error) {
		es, err := r.f.vol.Extents(&r.caller, r.ino, a.Iblock, limit)
		for _, e := range es {
			x := format.IocExtent{Logical: e.Iblock, Physical: uint64(e.Blkno), Blocks: e.Blocks, Flags: e.Flags}
			if e.Flags&format.ExtentOffline != 0 {
				x.Physical, x.Flags = 0, format.ExtentOffline
			}
			out, a.Iblock = append(out, x), e.Iblock+e.Blocks
		}
		return out, len(es) == limit, err
	})
}

func (r *request) addQuotaRule() (int, error) { return r.changeQuotaRule(r.f.vol.AddQuotaRule) }

func (r *request) delQuotaRule() (int, error) { return r.changeQuotaRule(r.f.vol.DeleteQuotaRule) }

func (r *request) changeQuotaRule(change func(c *volume.Caller, rule format.QuotaRule) error) (int, error) {
	if !r.caller.Has(volume.CapSysAdmin) {
		return 0, syscall.EPERM
	}
	rule, err := load[format.QuotaRule](r)
	if err != nil {
		return 0, err
	}
	return 0, change(&r.caller, rule)
}

func (r *request) referringEntries() (int, error) {
	if !r.caller.Has(volume.CapDacReadSearch) {
		return 0, syscall.EPERM
	}
	a, err := load[format.IocGetReferringArgs](r)
	if err != nil {
		return 0, err
	}
	return r.storeReferring(a)
}

func (r *request) storeReferring(a format.IocGetReferringArgs) (int, error) {
	const batch = 256
	stored, dir, pos := 0, a.DirIno, a.DirPos
	var b []byte
	for {
		es, err := r.f.vol.ReferringEntries(&r.caller, a.Ino, dir, pos, batch)
		if err != nil {
			return 0, err
		}
		for _, e := range es {
			next := format.AppendReferringEntry(b, &format.ReferringEntry{
				DirIno: e.DirIno, DirPos: e.DirPos, Ino: e.Ino, Last: e.Last, DType: e.Type, Name: []byte(e.Name),
			})
			if uint64(len(next)) > a.EntriesBytes {
				if stored == 0 {
					return 0, syscall.EINVAL
				}
				return stored, r.mem.write(a.EntriesPtr, b)
			}
			b = next
			stored++
		}
		if len(es) == 0 || es[len(es)-1].Last {
			return stored, r.mem.write(a.EntriesPtr, b)
		}
		dir, pos = es[len(es)-1].DirIno, es[len(es)-1].DirPos+1
		if pos == 0 {
			dir++
		}
	}
}
