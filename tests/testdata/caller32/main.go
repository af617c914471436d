// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Command caller32 makes ioctls with each kind of transfer on a file with three blocks of data, and
// prints what it got. It is built for 32 bits, so it shares no package with the project, whose
// formats need 64.
package main

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"unsafe"
)

var pin runtime.Pinner

func address[T any](p *T) uint64 {
	pin.Pin(p)
	return uint64(uintptr(unsafe.Pointer(p)))
}

// call makes an ioctl. Its argument is made of little-endian fields of 64 bits, the last of which
// may hold a smaller one.
func call(f *os.File, nr uint32, arg ...uint64) (int, []uint64) {
	n, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), uintptr(nr), uintptr(unsafe.Pointer(&arg[0])))
	if errno != 0 {
		return -int(errno), arg
	}
	return int(n), arg
}

func main() {
	f, err := os.OpenFile(os.Args[1], os.O_RDWR, 0)
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	const size = 3 * 4096
	data, again := make([]byte, size), make([]byte, size)
	_, err = f.ReadAt(data, 0)
	n, a := call(f, 0x4068e812, 0x3ff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	version := a[4]
	fmt.Println("read", err, "get_attr_x", n, a[5], a[10])
	n, _ = call(f, 0x4018e803, 0, size, version)
	fmt.Println("release", n)
	n, s := call(f, 0x8038e805, 0, 0, 0, 0, 0, 0, 0)
	fmt.Println("stat_more", n, s[3], s[4])
	n, _ = call(f, 0x4020e804, version, address(&data[0]), 0, size)
	_, err = f.ReadAt(again, 0)
	fmt.Println("stage", n, err, bytes.Equal(again, data))

	name, ino, rules := []byte("scoutfs.srch.caller"), make([]uint64, 1), make([]uint64, 12)
	n, x := call(f, 0x4038e809, 0, 1<<64-1, address(&name[0]), address(&ino[0]), 0, 2, uint64(len(name)))
	var st syscall.Stat_t
	err = syscall.Fstat(int(f.Fd()), &st)
	fmt.Println("search_xattrs", n, x[4], err, ino[0] == st.Ino)
	n, _ = call(f, 0x8020e814, 0, 0, address(&rules[0]), 2)
	fmt.Println("get_quota_rules", n, rules[3])
}
