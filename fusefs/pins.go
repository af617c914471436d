// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"context"
	"encoding/binary"
	"syscall"

	"scoutfs/cluster/messages"
	"scoutfs/format"
)

// pinView serves PIN_VIEW. See doc/reference/ioctls.md#pin_view.
func (r *request) pinView() (int, error) {
	if err := r.admin(); err != nil {
		return 0, err
	}
	var a format.PinArgs
	if _, err := binary.Decode(r.in, binary.LittleEndian, &a); err != nil {
		return 0, syscall.EFAULT
	}
	checks, name := r.f.opts.Checks, messages.PinName{Handle: r.handle, ID: a.ID}
	switch {
	case checks == nil:
		return 0, syscall.ENOTTY
	case !r.isDir:
		return 0, syscall.ENOTDIR
	case a.Flags != 0:
		return 0, syscall.EINVAL
	case a.Op == format.PinTake:
		return 0, r.takePin(name, a.Ptr)
	case a.Op == format.PinCheck:
		return 0, r.caller.Killable(func(ctx context.Context) error { return checks.Pins.Check(ctx, name) })
	case a.Op == format.PinDrop:
		checks.Pins.Drop(name)
		return 0, nil
	case a.Op == format.PinReport:
		return 0, r.reportCheck(a.Ptr)
	}
	return 0, syscall.EINVAL
}

func (r *request) reportCheck(ptr uint64) error {
	b := make([]byte, messages.CheckResultSize)
	if err := r.mem.read(ptr, b); err != nil {
		return err
	}
	result, _ := messages.ParseCheckResult(b)
	return r.caller.Killable(func(ctx context.Context) error {
		r.f.opts.Checks.Report(ctx, result)
		return nil
	})
}

func (r *request) takePin(name messages.PinName, ptr uint64) error {
	var super *format.Super
	err := r.caller.Killable(func(ctx context.Context) (err error) {
		super, err = r.f.opts.Checks.Pins.Take(ctx, name)
		return err
	})
	if err != nil {
		return err
	}
	if err = r.mem.write(ptr, format.Bytes(super)); err != nil {
		r.f.opts.Checks.Pins.Drop(name)
	}
	return err
}
