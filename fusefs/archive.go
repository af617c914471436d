// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"math"
	"syscall"

	"scoutfs/format"
	"scoutfs/volume"
)

// Ioctls that archive software moves data with. Which errors come first is part of the interface.
// See doc/reference/ioctls.md.

// mayExchange checks what release, stage and punch need: a descriptor that was opened for writing.
func (r *request) mayExchange() error {
	if err := r.mayChange(); err != nil {
		return err
	}
	if !writable(r.flags) {
		return syscall.EINVAL
	}
	return nil
}

func (r *request) release() (int, error) {
	a, err := load[format.IocReleaseArgs](r)
	if err != nil || a.Length == 0 {
		return 0, err
	}
	if (a.Offset|a.Length)%format.SmallSize != 0 || a.Offset+a.Length-1 < a.Offset {
		return 0, syscall.EINVAL
	}
	if err := r.mayExchange(); err != nil {
		return 0, err
	}
	return 0, r.releaseChecked(a.Offset, a.Length, a.DataVersion, false)
}

// releaseChecked is the only way to [volume.Volume.Release]. A write after the check changes the
// data version, so the volume then refuses the call.
func (r *request) releaseChecked(off, n, version uint64, isArchiver bool) error {
	if check := r.f.opts.CheckRelease; check != nil && n > 0 {
		if err := check(&volume.Caller{Cancel: r.caller.Cancel}, r.ino, version, isArchiver); err != nil {
			return err
		}
	}
	return r.f.vol.Release(&r.caller, r.ino, off, n, version)
}

// stage reads the caller's buffer piece by piece: it can have 2 GiB.
func (r *request) stage() (int, error) {
	a, err := load[format.IocStageArgs](r)
	if err != nil {
		return 0, err
	}
	if a.Length < 0 || a.Offset%format.SmallSize != 0 || a.Offset > math.MaxInt64-uint64(a.Length) {
		return 0, syscall.EINVAL
	}
	if a.Length == 0 {
		return 0, nil
	}
	if err := r.mayExchange(); err != nil {
		return 0, err
	}
	if r.flags&(syscall.O_APPEND|syscall.O_DIRECT|syscall.O_DSYNC) != 0 {
		return 0, syscall.EINVAL
	}
	return r.stageBuffer(a)
}

func (r *request) stageBuffer(a format.IocStageArgs) (int, error) {
	return r.f.vol.Stage(&r.caller, r.ino, a.DataVersion, a.Offset, int(a.Length), func(buf []byte) error {
		err := r.mem.read(a.BufPtr, buf)
		a.BufPtr += uint64(len(buf))
		return err
	})
}

func (r *request) dataWaiting() (int, error) {
	a, err := load[format.IocDataWaitingArgs](r)
	if err != nil {
		return 0, err
	}
	if a.Flags != 0 {
		return 0, syscall.EINVAL
	}
	ws := r.f.vol.DataWaiting(a.AfterIno, a.AfterIblock, int(a.EntsNr))
	b := make([]byte, 0, len(ws)*format.Size[format.IocDataWaitingEntry]())
	for _, w := range ws {
		b = append(b, format.Bytes(&format.IocDataWaitingEntry{Ino: w.Ino, Iblock: w.Iblock, Op: w.Op})...)
	}
	return len(ws), r.mem.write(a.EntsPtr, b)
}

func (r *request) dataWaitErr() (int, error) {
	if !r.caller.Has(volume.CapSysAdmin) {
		return 0, syscall.EPERM
	}
	a, err := load[format.IocDataWaitErrArgs](r)
	if err != nil || a.Count == 0 {
		return 0, err
	}
	const ops = format.IocDataWaitRead | format.IocDataWaitWrite | format.IocDataWaitChangeSize
	last := a.Offset + a.Count - 1
	if a.Op&^ops != 0 || a.Err < -4095 || a.Err > -1 || last < a.Offset {
		return 0, syscall.EINVAL
	}
	return r.f.vol.FailWaiting(&r.caller, a.Ino, a.Offset>>format.SmallShift, last>>format.SmallShift+1, uint8(a.Op),
		syscall.Errno(-a.Err))
}

// setattrMore is the older form of setAttrX.
func (r *request) setattrMore() (int, error) {
	if !writable(r.flags) {
		return 0, syscall.EBADF
	}
	a, err := load[format.IocSetattrMoreArgs](r)
	if err != nil {
		return 0, err
	}
	if a.Flags&^format.IocSetattrMoreOffline != 0 {
		return 0, syscall.EINVAL
	}
	x := format.IocAttrX{
		Mask: format.IocAttrCtime | format.IocAttrCrtime | format.IocAttrSize, DataVersion: a.DataVersion, Size: a.Size,
		CtimeSec: a.CtimeSec, CtimeNsec: a.CtimeNsec, CrtimeSec: a.CrtimeSec, CrtimeNsec: a.CrtimeNsec,
	}
	if a.DataVersion != 0 {
		x.Mask |= format.IocAttrDataVersion
	}
	if a.Flags&format.IocSetattrMoreOffline != 0 {
		x.Flags = format.IocAttrSizeOffline
	}
	return 0, r.setAttrs(&x)
}

func (r *request) setAttrX() (int, error) {
	a, err := load[format.IocAttrX](r)
	if err != nil {
		return 0, err
	}
	return 0, r.setAttrs(&a)
}

func (r *request) setAttrs(a *format.IocAttrX) error {
	if err := r.mayChange(); err != nil {
		return err
	}
	return r.f.vol.SetAttrX(&r.caller, r.ino, a)
}

func (r *request) moveBlocks() (int, error) {
	a, err := load[format.IocMoveBlocksArgs](r)
	if err != nil || a.Len == 0 {
		return 0, err
	}
	m := volume.Move{
		To: r.ino, FromOff: a.FromOff, ToOff: a.ToOff, Len: a.Len, Stage: a.Flags == format.IocMoveBlocksStage,
		Version: a.DataVersion,
	}
	if err := m.Check(); err != nil {
		return 0, err
	}
	from, err := descriptorOf(&r.caller, a.FromFd)
	if err != nil {
		return 0, err
	}
	if from.dev != r.f.kernel.Device() {
		return 0, syscall.EXDEV
	}
	if m.From = from.ino; m.From == m.To || a.Flags&^format.IocMoveBlocksStage != 0 {
		return 0, syscall.EINVAL
	}
	if from.readOnly {
		return 0, syscall.EROFS
	}
	if err := r.mayChange(); err != nil {
		return 0, err
	}
	r.f.identifyForAccess(&r.caller)
	return 0, r.f.vol.MoveBlocks(&r.caller, &m)
}

func (r *request) punchOffline() (int, error) {
	a, err := load[format.IocPunchOfflineArgs](r)
	if err != nil || a.Len == 0 {
		return 0, err
	}
	if (a.Offset|a.Len)%format.SmallSize != 0 || a.Offset+a.Len-1 < a.Offset {
		return 0, syscall.EOVERFLOW
	}
	if a.Flags != 0 {
		return 0, syscall.EINVAL
	}
	if err := r.mayExchange(); err != nil {
		return 0, err
	}
	r.f.identifyForAccess(&r.caller)
	return 0, r.f.vol.PunchOffline(&r.caller, r.ino, a.Offset, a.Len, a.DataVersion)
}

func (r *request) injectTotal() (int, error) {
	a, err := load[format.IocInjectTotlDeltaArgs](r)
	if err != nil {
		return 0, err
	}
	return 0, r.f.vol.InjectTotal(&r.caller, a.Name, a.Total, a.Count)
}

// getAttrX copies back only up to the last field that was asked for, so that
// callers with a shorter struct are safe.
func (r *request) getAttrX() (int, error) {
	a, err := load[format.IocAttrX](r)
	if err != nil {
		return 0, err
	}
	if a.Mask == 0 {
		return 0, nil
	}
	if err := a.Check(r.f.opts.FormatVersion); err != nil {
		return 0, err
	}
	in, err := r.f.vol.GetVersion(&r.caller, r.ino)
	if err != nil {
		return 0, err
	}
	res := format.IocAttrX{
		Mask: a.Mask, Flags: a.Flags, MetaSeq: in.MetaSeq, DataSeq: in.DataSeq, DataVersion: in.DataVersion,
		OnlineBlocks: in.OnlineBlocks, OfflineBlocks: in.OfflineBlocks,
		CtimeSec: in.Ctime.Sec, CtimeNsec: in.Ctime.Nsec, CrtimeSec: in.Crtime.Sec, CrtimeNsec: in.Crtime.Nsec,
		Size: in.Size, ProjectID: in.Proj,
	}
	if in.Flags&format.InodeRetention != 0 {
		res.Bits = format.IocAttrRetention
	}
	// Ends of the fields of each mask bit.
	ends := [...]int{24, 32, 40, 48, 56, 68, 80, 88, 96, 104}
	end := 16
	for bit, e := range ends {
		if a.Mask>>bit&1 != 0 {
			end = max(end, e)
		}
	}
	return 0, r.mem.write(r.arg, format.Bytes(&res)[:end])
}
