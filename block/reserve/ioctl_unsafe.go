// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The ioctls of linux/pr.h, linux/nvme_ioctl.h and scsi/sg.h.
const (
	iocRegister     = 0x401870c8
	iocReserve      = 0x401070c9
	iocPreempt      = 0x401870cb
	iocPreemptAbort = 0x401870cc
	iocClear        = 0x401070cd

	iocNVMeID      = 0x4e40
	iocNVMeCommand = 0xc0484e43
	iocSCSICommand = 0x2285
)

const (
	usualKeys = 63
	maxKeys   = 4095
	timeoutMS = 30_000
)

// errStatus is a failure that the disk has reported, and that may not happen again.
var errStatus = fmt.Errorf("the disk has failed the command: %w", unix.EIO)

func ioctl(fd, nr uintptr, arg unsafe.Pointer) (status int, err error) {
	for {
		r, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, nr, uintptr(arg))
		if errno == 0 {
			return int(r), nil
		}
		if errno != unix.EINTR {
			return 0, errno
		}
	}
}

// query is an ioctl whose positive result is a failure.
func query(fd, nr uintptr, arg unsafe.Pointer) error {
	status, err := ioctl(fd, nr, arg)
	if err == nil && status != 0 {
		return fmt.Errorf("status %#x: %w", status, errStatus)
	}
	return err
}

// address pins a buffer that the argument of an ioctl refers to.
func address[T any](pins *runtime.Pinner, buf []T) uintptr {
	pins.Pin(&buf[0])
	return uintptr(unsafe.Pointer(&buf[0]))
}

func send(fd uintptr, c Command) (status int, err error) {
	const ignoreKey = 1
	two := struct {
		own, other Key
		word, _    uint32 // the flags of a registration, or the type of a preemption
	}{own: c.Own, other: c.Other, word: AllRegistrants}
	one := struct {
		own     Key
		word, _ uint32 // the type of a reservation
	}{own: c.Own}
	switch c.Op {
	case Register:
		two.word = ignoreKey
		return ioctl(fd, iocRegister, unsafe.Pointer(&two))
	case Preempt:
		return ioctl(fd, iocPreempt, unsafe.Pointer(&two))
	case PreemptAbort:
		return ioctl(fd, iocPreemptAbort, unsafe.Pointer(&two))
	case Reserve:
		one.word = AllRegistrants
		return ioctl(fd, iocReserve, unsafe.Pointer(&one))
	}
	return ioctl(fd, iocClear, unsafe.Pointer(&one))
}

// allKeys calls read with room for more keys until all fit. A list that was cut off would make a
// mount look fenced.
func allKeys(read func(room int) (keys []Key, total int, err error)) ([]Key, error) {
	for room := usualKeys; room <= maxKeys; room = 4*room + 3 {
		if keys, total, err := read(room); err != nil || total == len(keys) {
			return keys, err
		}
	}
	return nil, errors.New("the disk does not return all its keys")
}

// nvmeCommand is struct nvme_passthru_cmd.
type nvmeCommand struct {
	opcode       uint8
	_            [3]uint8
	nsid         uint32
	_            [2]uint64
	data         uint64
	_, dataLen   uint32
	cdw10, cdw11 uint32
	_            [4]uint32
	timeoutMS, _ uint32
}

// readNVMe sends Reservation Report. Its types have the numbers of Linux.
func readNVMe(fd uintptr) (s State, err error) {
	const report, invalidOpcode, invalidField, otherHostIDFormat = 0x0e, 0x01, 0x02, 0x18
	nsid, err := ioctl(fd, iocNVMeID, nil)
	if err != nil {
		return s, err
	}
	var pins runtime.Pinner
	defer pins.Unpin()
	ask := func(buf []byte, extended uint32) (int, error) {
		c := nvmeCommand{
			opcode: report, nsid: uint32(nsid), data: uint64(address(&pins, buf)), dataLen: uint32(len(buf)),
			cdw10: uint32(len(buf)/4 - 1), cdw11: extended, timeoutMS: timeoutMS,
		}
		status, err := ioctl(fd, iocNVMeCommand, unsafe.Pointer(&c))
		return status & 0x7ff, err
	}
	s.Keys, err = allKeys(func(room int) (keys []Key, total int, err error) {
		buf := make([]byte, 64*(room+1))
		size, keyAt := 64, 8 // size is that of the header and also of each entry
		status, err := ask(buf, 1)
		if status == otherHostIDFormat || status == invalidField {
			size, keyAt = 24, 16
			status, err = ask(buf, 0)
		}
		switch {
		case err != nil:
			return nil, 0, err
		case status == invalidOpcode:
			return nil, 0, unix.EOPNOTSUPP
		case status != 0:
			return nil, 0, fmt.Errorf("NVMe status %#x: %w", status, errStatus)
		}
		s.Type, total = int(buf[4]), int(binary.LittleEndian.Uint16(buf[5:]))
		for i := range min(total, room) {
			keys = append(keys, Key(binary.LittleEndian.Uint64(buf[size*(i+1)+keyAt:])))
		}
		return keys, total, nil
	})
	return s, err
}

// scsiCommand is struct sg_io_hdr.
type scsiCommand struct {
	id, direction    int32
	cdbLen, senseLen uint8
	_                uint16
	dataLen          uint32
	data, cdb, sense uintptr
	timeoutMS        uint32
	_                [2]uint32
	_                uintptr
	status           uint8
	_                [3]uint8
	host, driver     uint16
	_                [3]uint32
}

// reserveIn sends PERSISTENT RESERVE IN. It returns the list after the header, and the length that
// the whole list has.
func reserveIn(fd uintptr, action byte, room int) (list []byte, total int, err error) {
	const fromDevice, checkCondition, illegalRequest = -3, 2, 5
	var pins runtime.Pinner
	defer pins.Unpin()
	buf, sense := make([]byte, 8+room), make([]byte, 32)
	cdb := []byte{0x5e, action, 0, 0, 0, 0, 0, byte(len(buf) >> 8), byte(len(buf)), 0}
	c := scsiCommand{
		id: 'S', direction: fromDevice, cdbLen: uint8(len(cdb)), senseLen: uint8(len(sense)), dataLen: uint32(len(buf)),
		data: address(&pins, buf), cdb: address(&pins, cdb), sense: address(&pins, sense), timeoutMS: timeoutMS,
	}
	if err := query(fd, iocSCSICommand, unsafe.Pointer(&c)); err != nil {
		return nil, 0, err
	}
	senseKey := sense[2] & 0xf
	if sense[0]&0x7f >= 0x72 { // the descriptor format
		senseKey = sense[1] & 0xf
	}
	switch {
	case c.status == checkCondition && senseKey == illegalRequest:
		return nil, 0, unix.EOPNOTSUPP
	case c.status != 0 || c.host != 0 || c.driver != 0:
		return nil, 0, fmt.Errorf("SCSI status %#x, host status %#x, sense key %#x: %w", c.status, c.host, senseKey,
			errStatus)
	}
	total = int(binary.BigEndian.Uint32(buf[4:]))
	return buf[8 : 8+min(total, room)], total, nil
}

func readSCSI(fd uintptr) (s State, err error) {
	const readKeys, readReservation, allRegistrants = 0, 1, 7
	s.Keys, err = allKeys(func(room int) (keys []Key, total int, err error) {
		list, total, err := reserveIn(fd, readKeys, 8*room)
		for ; len(list) >= 8; list = list[8:] {
			keys = append(keys, Key(binary.BigEndian.Uint64(list)))
		}
		return keys, total / 8, err
	})
	if err != nil {
		return s, err
	}
	held, _, err := reserveIn(fd, readReservation, 16)
	if len(held) == 16 {
		s.Type = 1 // all other types are of other software
		if held[13]&0xf == allRegistrants {
			s.Type = AllRegistrants
		}
	}
	return s, err
}
