// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scsi

import (
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// header is struct sg_io_hdr of scsi/sg.h.
type header struct {
	id, direction    int32
	cdbLen, senseMax uint8
	_                uint16
	dataLen          uint32
	data, cdb, sense *byte
	timeoutMS        uint32
	_                [2]uint32
	_                uintptr
	status           uint8
	_                [2]uint8
	senseLen         uint8
	host, driver     uint16
	_                [3]uint32
}

func (g *generic) Do(c Command) error {
	const sgIO, noData, toDevice, fromDevice, driverFailure = 0x2285, -1, -2, -3, 0x07
	sense := make([]byte, 96)
	h := header{id: 'S', direction: noData, cdbLen: uint8(len(c.CDB)), senseMax: uint8(len(sense)), cdb: &c.CDB[0],
		dataLen: uint32(len(c.In) + len(c.Out)), sense: &sense[0], timeoutMS: uint32(c.Timeout.Milliseconds())}
	if len(c.In) > 0 {
		h.direction = fromDevice
		h.data = &c.In[0]
	} else if len(c.Out) > 0 {
		h.direction = toDevice
		h.data = &c.Out[0]
	}
	// After a signal, Linux would restart the ioctl and so send the command a second time.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var all, old unix.Sigset_t
	all.Val[0] = ^all.Val[0]
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &all, &old); err != nil {
		return err
	}
	defer unix.PthreadSigmask(unix.SIG_SETMASK, &old, nil)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, g.file.Fd(), sgIO, uintptr(unsafe.Pointer(&h))); errno != 0 {
		return fmt.Errorf("SG_IO on %s: %w", g.file.Name(), errno)
	}
	// Some kernels add a host status to a medium error, which must keep its sense.
	err := Result(h.status, sense[:h.senseLen])
	if (h.host != 0 || h.driver&driverFailure != 0) && (err == nil || HasKey(err, NoSense, RecoveredError)) {
		return fmt.Errorf("%s does not answer (host status %#x, driver status %#x): check its cable", g.file.Name(),
			h.host, h.driver)
	}
	return err
}
