// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ublk

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/iouring"
)

const controlPath = "/dev/ublk-control"

// kernel is the real driver.
type kernel struct{}

func address(b []byte) uint64 { return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) }

func (kernel) control(cmd, id uint32, value uint64, arg any) error {
	fd, err := unix.Open(controlPath, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if errors.Is(err, syscall.ENOENT) {
		return fmt.Errorf("there is no %s: run `modprobe ublk_drv`, which needs a kernel with CONFIG_BLK_DEV_UBLK: %w",
			controlPath, syscall.ENXIO)
	}
	if err != nil {
		return fmt.Errorf("open %s: %w", controlPath, err)
	}
	defer unix.Close(fd)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r, err := iouring.NewCommands(1)
	if err != nil {
		return err
	}
	defer r.Close()
	buf := block.AlignedBuf(4096) // does not move
	defer block.FreeBuf(buf)
	const noQueue = 0xffff
	c := iouring.Command{FD: fd, Op: cmd, Data: [3]uint64{uint64(id) | noQueue<<32, 0, value}}
	if arg != nil {
		n, err := binary.Encode(buf, binary.NativeEndian, arg)
		if err != nil {
			return err
		}
		c.Data[0], c.Data[1] = c.Data[0]|uint64(n)<<48, address(buf)
	}
	// the kernel could not start a worker for the command, for instance because of a signal
	res := -int(syscall.ECANCELED)
	for try := 0; try < 8 && res == -int(syscall.ECANCELED); try++ {
		r.Push(&c)
		_, res = r.Wait()
	}
	if res < 0 {
		return syscall.Errno(-res)
	}
	if arg != nil {
		_, err = binary.Decode(buf, binary.NativeEndian, arg)
	}
	return err
}

func (kernel) open(info *deviceInfo) (rings []ring, err error) {
	fd, err := unix.Open(fmt.Sprint("/dev/ublkc", info.ID), unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/ublkc%d: %w", info.ID, err)
	}
	defer unix.Close(fd)
	for nr := range int(info.Queues) {
		r := &kernelRing{
			nr: uint64(nr), fd: -1, event: -1, zeroCopy: info.Features&featuresZeroCopy == featuresZeroCopy,
		}
		rings = append(rings, r)
		if err := r.open(fd, int(info.Depth)); err != nil {
			for _, r := range rings {
				r.close()
			}
			return nil, fmt.Errorf("queue %d: %w", nr, err)
		}
	}
	return rings, nil
}

// kernelRing is a queue of the real driver.
type kernelRing struct {
	*iouring.Commands
	nr          uint64
	fd, event   int
	zeroCopy    bool
	descriptors []byte
	count       []byte // the buffer for reads from event
}

func (r *kernelRing) open(fd, depth int) (err error) {
	pages := func(n int) int { return (n + os.Getpagesize() - 1) &^ (os.Getpagesize() - 1) }
	if r.fd, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err != nil {
		return err
	}
	if r.event, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
		return err
	}
	off := int64(r.nr) * int64(pages(driverMaxDepth*descriptorSize))
	if r.descriptors, err = unix.Mmap(fd, off, pages(depth*descriptorSize), unix.PROT_READ,
		unix.MAP_SHARED|unix.MAP_POPULATE); err != nil {
		return err
	}
	r.count = block.AlignedBuf(8)
	if r.Commands, err = iouring.NewCommands(2 * depth); err != nil || !r.zeroCopy {
		return err
	}
	return r.MakeBuffers(depth)
}

func (r *kernelRing) fetch(cmd uint32, tag int, result int32, buf []byte) {
	c := iouring.Command{
		FD: r.fd, Op: cmd, ID: uint64(tag), Data: [3]uint64{r.nr | uint64(tag)<<16 | uint64(uint32(result))<<32},
	}
	if r.zeroCopy {
		c.Value = uint64(tag) // the tag is the index in the table of buffers
	} else {
		c.Data[1] = address(buf)
	}
	r.Push(&c)
}

func (r *kernelRing) transfer(tag, fd int, op *iouring.Op) {
	if r.zeroCopy {
		r.PushOpAt(fd, op, uint16(tag), idTransfer+uint64(tag))
	} else {
		r.PushOp(fd, op, idTransfer+uint64(tag))
	}
}

func (r *kernelRing) copy(tag int, buf []byte, toDriver bool) error {
	if !r.zeroCopy {
		return nil
	}
	call := unix.Pread
	if toDriver {
		call = unix.Pwrite
	}
	n, err := call(r.fd, buf, copyBase+int64(r.nr)<<copyQueueShift+int64(tag)<<copyTagShift)
	if err != nil || n != len(buf) {
		return fmt.Errorf("copied %d of the %d bytes of a request: %w", max(n, 0), len(buf),
			cmp.Or(err, error(syscall.EIO)))
	}
	return nil
}

func (r *kernelRing) request(tag int) request {
	d, e := r.descriptors[tag*descriptorSize:], binary.NativeEndian
	flags := e.Uint32(d)
	return request{
		op: uint8(flags), flags: flags, n: int64(e.Uint32(d[4:])) << sectorShift,
		off: int64(e.Uint64(d[8:])) << sectorShift,
	}
}

func (r *kernelRing) listen() { r.PushOp(r.event, &iouring.Op{Buf: r.count}, idWake) }

func (r *kernelRing) wake() {
	_, _ = unix.Write(r.event, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // fails only if the count overflows
}

func (r *kernelRing) close() {
	if r.Commands != nil {
		r.Close()
	}
	if r.descriptors != nil {
		_ = unix.Munmap(r.descriptors) // cannot fail for a whole mapping
	}
	block.FreeBuf(r.count)
	unix.Close(r.event)
	unix.Close(r.fd)
}
