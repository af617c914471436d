// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"

	"golang.org/x/sys/unix"

	"scoutfs/cluster/messages"
	"scoutfs/format"
)

var (
	// ErrCannotPin says that the mount or its leader offers no pin now. A view without one still
	// works, but may meet blocks that were used again.
	ErrCannotPin = errors.New("cannot pin a view")
	// ErrPinEnded says that the blocks of a pinned super block may have been used again.
	ErrPinEnded = errors.New("the pin has ended")
)

// Pin keeps the metadata blocks of one super block from being used again. It protects no file data.
// It ends with Close or with its process, when the mount loses its connection to the leader, and
// when metadata space runs low. See doc/reference/protocol.md#pins.
type Pin struct {
	file  File
	id    uint64
	super format.Super
}

// Pin pins the last super block that the leader has written. It commits nothing: call
// [Mount.Commit] first to have the changes of this mount in it. A process may hold several pins.
// The error matches [ErrCannotPin] if the caller may go on without one.
func (m *Mount) Pin() (*Pin, error) {
	// To open the root again would take its cluster lock away from a writer.
	fd, err := unix.FcntlInt(uintptr(m.root.Fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("pin a view of %s: %w", m.dir, err)
	}
	p := &Pin{file: File{Fd: fd}, id: rand.Uint64()}
	if err := p.take(); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return p, nil
}

// ReportCheck gives the mounts the result of a check that has just finished, for their health.
func (m *Mount) ReportCheck(r messages.CheckResult) error {
	return m.root.pinView(format.PinReport, 0, r.Append(nil))
}

// pinView performs PIN_VIEW.
func (f File) pinView(op format.PinOp, id uint64, buf []byte) error {
	var memory runtime.Pinner
	defer memory.Unpin()
	a := format.PinArgs{Op: op, ID: id}
	if buf != nil {
		a.Ptr = address(&memory, buf)
	}
	arg, err := binary.Append(nil, binary.LittleEndian, a)
	if err == nil {
		_, err = f.ioctl(format.IocPinView, arg)
	}
	return err
}

func (p *Pin) take() error {
	err := p.file.pinView(format.PinTake, p.id, format.Bytes(&p.super))
	switch err {
	case nil:
	case unix.ENOTTY:
		err = fmt.Errorf("%w: this is a mount of the original", ErrCannotPin)
	case unix.EOPNOTSUPP:
		err = fmt.Errorf("%w: the leader is the original (mount all quorum members with this program)",
			ErrCannotPin)
	case unix.EUSERS:
		err = fmt.Errorf("%w: the volume has too many pins (try again when other scans have finished)", ErrCannotPin)
	case unix.EIO:
		err = fmt.Errorf("%w: the leader cannot commit (see scoutfs health)", ErrCannotPin)
	case unix.ESTALE, unix.ENOSPC:
		err = fmt.Errorf("%w: each pin ends at once (see scoutfs health)", ErrCannotPin)
	case unix.EPERM:
		err = fmt.Errorf("only root can pin a view: %w", err)
	default:
		err = fmt.Errorf("pin a view: %w", err)
	}
	return err
}

// Super returns the pinned super block, which must not be changed.
func (p *Pin) Super() *format.Super { return &p.super }

// Err asks the leader whether the pin still holds. If it returns nil, no block of the super block
// has been used again so far, so a bad block that was read before the call is damaged. Otherwise
// the error matches [ErrPinEnded].
func (p *Pin) Err() error {
	switch err := p.file.pinView(format.PinCheck, p.id, nil); err {
	case nil:
		return nil
	case unix.ENOSPC:
		return fmt.Errorf("%w: metadata space ran low", ErrPinEnded)
	case unix.ESTALE, unix.ENOTTY:
		return fmt.Errorf("%w: the leader changed, or this mount was upgraded or lost its connection", ErrPinEnded)
	default:
		return fmt.Errorf("%w: %w", ErrPinEnded, err)
	}
}

// Close ends the pin. Further calls do nothing. It must not be called beside Err.
func (p *Pin) Close() {
	if p.file.Fd < 0 {
		return
	}
	_ = p.file.pinView(format.PinDrop, p.id, nil) // it fails only if the pin is gone
	unix.Close(p.file.Fd)
	p.file.Fd = -1
}
