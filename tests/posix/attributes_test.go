// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// The kernel does not know that archive calls change sizes and blocks. stat must show the right
// values afterwards, also if another program asks at the same moment.
func TestAttributesAfterArchiveCalls(t *testing.T) {
	v := NewVolume(t).Mount()
	blocks := func(name string) int64 {
		info, err := os.Stat(v.On(name))
		if !NoError(t, "stat", err) {
			return 0
		}
		return info.Sys().(*syscall.Stat_t).Blocks
	}
	v.Sh(fmt.Sprintf("touch f; %s setattr -V 1 -s 8K -o f", Bin))
	if n := blocks("f"); n != 16 {
		t.Errorf("offline file: %d blocks", n)
	}
	v.Must("punch-offline", "-V", "1", "-o", "0", "-l", "4K", v.On("f"))
	if n := blocks("f"); n != 8 {
		t.Errorf("%d blocks after half of them was punched", n)
	}

	stop := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(stop)
	to, err := os.Create(v.On("to"))
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	for range 2 {
		wg.Go(func() {
			for !closed(stop) {
				_, _ = os.Stat(v.On("to"))
			}
		})
	}
	for i := range 200 {
		from, err := os.Create(v.On("from"))
		if err != nil {
			t.Fatal(err)
		}
		_, err = from.Write(make([]byte, 4096))
		NoError(t, "write", err)
		a := format.IocMoveBlocksArgs{FromFd: uint64(from.Fd()), Len: 4096, ToOff: uint64(i) * 4096}
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, to.Fd(), uintptr(format.IocMoveBlocks),
			uintptr(unsafe.Pointer(&a))); errno != 0 {
			t.Fatalf("move %d: %v", i, errno)
		}
		from.Close()
		if info, err := to.Stat(); err != nil || info.Size() != int64(i+1)*4096 {
			t.Fatalf("after move %d: %v, %v", i, info.Size(), err)
		}
	}
}
