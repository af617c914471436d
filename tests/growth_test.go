// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"os"
	"runtime/debug"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// mappedByte reads a byte of a mapping. ok is false after a SIGBUS.
func mappedByte(m []byte, at int) (b byte, ok bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { _ = recover() }()
	return m[at], true
}

// TestMappingOfGrownFile: a program has a file open and mapped that another mount extends. It can
// soon read the new part without reading the size first: the kernel does not ask the daemon
// before it uses its cached size, see doc/posix.md.
func TestMappingOfGrownFile(t *testing.T) {
	nodes := newCluster(t, 2)
	for _, flags := range []int{os.O_RDONLY, os.O_RDWR} {
		write(t, nodes[0].on("f"), "")
		there, err := os.OpenFile(nodes[0].on("f"), os.O_RDWR, 0)
		noError(t, "open", err)
		defer there.Close()
		here, err := os.OpenFile(nodes[1].on("f"), flags, 0)
		noError(t, "open", err)
		defer here.Close()
		const most = 1 << 20
		m, err := unix.Mmap(int(here.Fd()), 0, most, unix.PROT_READ, unix.MAP_SHARED)
		noError(t, "mmap", err)
		defer func() { noError(t, "munmap", unix.Munmap(m)) }()
		for _, size := range []int{4096, most} {
			begin := time.Now()
			_, err := there.WriteAt(bytes.Repeat([]byte{byte(size >> 12)}, size), 0)
			noError(t, "write", err)
			for {
				if b, ok := mappedByte(m, size-1); ok {
					if b != byte(size>>12) {
						t.Errorf("byte %d is %d, want %d", size-1, b, byte(size>>12))
					}
					break
				}
				if time.Since(begin) > limit {
					t.Fatalf("SIGBUS before the end of a file of %d bytes", size)
				}
				time.Sleep(time.Millisecond)
			}
			t.Logf("%d bytes can be read after %v", size, time.Since(begin))
		}
	}
}
