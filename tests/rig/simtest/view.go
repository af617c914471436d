// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"cmp"
	"syscall"

	"scoutfs/archive/env"
	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/format"
)

// openView is that of a leader without pins, so the volume may reuse the blocks of a view.
func (p *Process) openView(kind env.ViewKind) (v *view.View, close func(), _ error) {
	if kind == env.Snapshot {
		if err := (mount{p: p}).Commit(); err != nil {
			return nil, nil, err
		}
	}
	err := p.call(Call{Op: "OpenView"}, func() (err error) {
		v, err = view.Newest(device{p.Host.meta, p})
		return err
	})
	return v, func() {}, err
}

// NoView is [env.Env.OpenView] without a device.
func NoView(env.ViewKind) (*view.View, func(), error) { return nil, nil, syscall.ENOENT }

// WithoutDevice keeps a process from opening the metadata device, as a container does.
func (p *Process) WithoutDevice() *Process {
	p.Env.OpenView = NoView
	return p
}

// SetDeviceFault decides about each read of the metadata device by this process. Several
// goroutines may call fault at once, and it must not wait.
func (p *Process) SetDeviceFault(fault func(format.Blkno) error) { p.fault.Store(&fault) }

// device is the metadata device as a process has it open.
type device struct {
	block.Device
	p *Process
}

func (d device) Do(ops []block.Op) (first error) {
	_ = d.Device.Do(ops) // each operation has its own error
	for i := range ops {
		op := &ops[i]
		if fault := d.p.fault.Load(); fault != nil && op.Err == nil {
			op.Err = (*fault)(format.Blkno(op.Off >> format.LargeShift))
		}
		if d.p.Dead() {
			op.Err = ErrKilled
		}
		first = cmp.Or(first, op.Err)
	}
	return first
}
