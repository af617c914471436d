// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Direct copies on the calling thread, however long that takes. It is for callers that are trusted.
func (x Copy) Direct() error {
	if x.Thread == 0 {
		return syscall.EFAULT
	}
	call := unix.ProcessVMReadv
	if x.Write {
		call = unix.ProcessVMWritev
	}
	for b, addr := x.Data, x.Addr; len(b) > 0; {
		local := unix.Iovec{Base: unsafe.SliceData(b)}
		local.SetLen(len(b))
		n, err := call(int(x.Thread), []unix.Iovec{local}, []unix.RemoteIovec{{Base: uintptr(addr), Len: len(b)}}, 0)
		switch {
		case err == unix.EINTR:
			continue
		case err == unix.EPERM:
			return syscall.EPERM
		case err != nil || n <= 0:
			return syscall.EFAULT
		}
		b, addr = b[n:], addr+uint64(n)
	}
	return nil
}
