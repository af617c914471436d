// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file maps memory at addresses that are free in each new program, so that a process
// can map the same addresses again after an exec. The kernel knows FUSE's io_uring entries by their
// addresses, and they outlive an exec.

// The range lies above the Go heap of amd64, and below programs, libraries and the addresses that
// the kernel chooses.
const (
	base  = 0x4800_0000_0000
	limit = 0x5400_0000_0000
	align = 64 << 10 // the greatest page size
)

var all = struct {
	mu     sync.Mutex
	next   uintptr         // guarded by mu
	mapped map[uintptr]int // lengths by address; guarded by mu
}{next: base, mapped: map[uintptr]int{}}

// MapFixed returns n bytes of zeroed memory; flags are added to those of mmap(2). Where the address
// space lacks the range, the kernel chooses the address.
func MapFixed(n, flags int) ([]byte, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	return mapLocked(all.next, n, flags)
}

// HugePage is the size of a transparent huge page on a host with pages of 4 KiB.
const HugePage = 2 << 20

// MapFixedHuge is [MapFixed] for memory with the size and the alignment of a [HugePage].
func MapFixedHuge() ([]byte, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	return mapLocked((all.next+HugePage-1)&^(HugePage-1), HugePage, unix.MAP_NORESERVE)
}

// MapFixedAt is [MapFixed] at an address from before an exec. It has to precede MapFixed.
func MapFixedAt(addr uint64, n, flags int) ([]byte, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	b, err := mapLocked(uintptr(addr), n, flags|unix.MAP_FIXED_NOREPLACE)
	if err == nil && Address(b) != addr { // kernels before 4.17 ignore the flag
		err = fmt.Errorf("map %d bytes at %#x: %w", n, addr, unix.EEXIST)
	}
	return b, err
}

func mapLocked(addr uintptr, n, flags int) ([]byte, error) {
	p, err := unix.MmapPtr(-1, 0, *(*unsafe.Pointer)(unsafe.Pointer(&addr)), uintptr(n), unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|flags)
	if err != nil {
		return nil, fmt.Errorf("map %d bytes at %#x: %w", n, addr, err)
	}
	if end := (addr + uintptr(n) + align - 1) &^ (align - 1); end > all.next && end < limit {
		all.next = end
	}
	all.mapped[uintptr(p)] = n
	return unsafe.Slice((*byte)(p), n), nil
}

// UnmapFixed frees the memory of MapFixed or MapFixedAt. It ignores other memory.
func UnmapFixed(b []byte) {
	all.mu.Lock()
	defer all.mu.Unlock()
	p := unsafe.Pointer(unsafe.SliceData(b))
	if n, ok := all.mapped[uintptr(p)]; ok {
		delete(all.mapped, uintptr(p))
		_ = unix.MunmapPtr(p, uintptr(n)) // cannot fail for a range that was mapped whole
	}
}

// Address is where b begins.
func Address(b []byte) uint64 { return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) }
