// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// Ioctl performs an ioctl with its argument in place.
func Ioctl[T format.Fixed](fd int, nr format.IoctlNr, arg *T) (int, error) {
	n, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(nr), uintptr(unsafe.Pointer(arg)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// Try opens the file as root and makes the call as another user.
func Try[T format.Fixed](t *testing.T, x Attempt, nr format.IoctlNr, a T) (n int, err error) {
	t.Helper()
	fd, err := unix.Open(x.V.On(x.Name), x.Flags|unix.O_CLOEXEC, 0)
	if !NoError(t, "open "+x.Name, err) {
		t.FailNow()
	}
	defer unix.Close(fd)
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // the thread has another user from now on, and ends with this function
		if _, _, e := unix.RawSyscall(unix.SYS_SETRESUID, uintptr(x.Uid), uintptr(x.Uid), 0); e != 0 {
			err = e
			return
		}
		arg := unsafe.Pointer(&a)
		if x.Bad {
			arg = nil
		}
		r, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(nr), uintptr(arg))
		if n = int(r); e != 0 {
			n, err = 0, e
		}
	}()
	<-done
	return n, err
}

// AsUser calls fn on a thread that has the user and the group id, and supplementary groups.
func AsUser(id uintptr, groups []uint32, fn func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread exits with this function
		_, _, e := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(groups)),
			uintptr(unsafe.Pointer(unsafe.SliceData(groups))), 0)
		for _, nr := range []uintptr{unix.SYS_SETRESGID, unix.SYS_SETRESUID} {
			if e == 0 {
				_, _, e = unix.RawSyscall(nr, id, id, 0)
			}
		}
		if e != 0 {
			result <- fmt.Errorf("become user %d: %v", id, e)
			return
		}
		result <- fn()
	}()
	return <-result
}

// AsyncWriteWith takes the flags of pwritev2.
func AsyncWriteWith(t *testing.T, fd int, data []byte, off int64, flags uint32) (int64, error) {
	t.Helper()
	var ctx uintptr
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&ctx)), 0); errno != 0 {
		t.Fatalf("io_setup: %v", errno)
	}
	defer unix.Syscall(unix.SYS_IO_DESTROY, ctx, 0, 0)
	cb := struct { // struct iocb
		data          uint64
		key, rwFlags  uint32
		opcode, prio  uint16
		fd            uint32
		buf, n        uint64
		off           int64
		reserved      uint64
		flags, events uint32
	}{
		opcode: 1 /* IOCB_CMD_PWRITE */, fd: uint32(fd), buf: uint64(uintptr(unsafe.Pointer(&data[0]))),
		n: uint64(len(data)), off: off, rwFlags: flags,
	}
	list := [1]unsafe.Pointer{unsafe.Pointer(&cb)}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, ctx, 1, uintptr(unsafe.Pointer(&list))); errno != 0 {
		t.Fatalf("io_submit: %v", errno)
	}
	var ev struct { // struct io_event
		data, obj uint64
		res, res2 int64
	}
	if _, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, ctx, 1, 1, uintptr(unsafe.Pointer(&ev)), 0, 0); errno != 0 {
		t.Fatalf("io_getevents: %v", errno)
	}
	runtime.KeepAlive(list)
	runtime.KeepAlive(data)
	if ev.res < 0 {
		return 0, syscall.Errno(-ev.res)
	}
	return ev.res, nil
}

// Archived makes a file whose data is released, and returns the function that stages it.
func Archived(path string, data []byte) (stage func() error, err error) {
	a := format.IocAttrX{Mask: format.IocAttrDataVersion}
	err = errors.Join(os.WriteFile(path, data, 0o600), WithFile(path, unix.O_RDWR, func(fd int) error {
		_, err := Ioctl(fd, format.IocGetAttrX, &a)
		if err == nil {
			_, err = Ioctl(fd, format.IocRelease, &format.IocReleaseArgs{
				Length: uint64(len(data)), DataVersion: a.DataVersion,
			})
		}
		return err
	}))
	return func() error {
		buf, err := unix.Mmap(-1, 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			return err
		}
		defer func() { _ = unix.Munmap(buf) }()
		args := format.IocStageArgs{
			DataVersion: a.DataVersion, BufPtr: uint64(uintptr(unsafe.Pointer(&buf[0]))),
			Length: int32(copy(buf, data)),
		}
		return WithFile(path, unix.O_WRONLY, func(fd int) error {
			_, err := Ioctl(fd, format.IocStage, &args)
			return err
		})
	}, err
}
