// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"os"
	"runtime/debug"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// mappedByte reads a byte of a mapping. ok is false after a SIGBUS.
func mappedByte(m []byte, at int) (b byte, ok bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { _ = recover() }()
	return m[at], true
}

// TestMappingOfGrownFile: a program has a file open and mapped that another mount extends. It can
// soon read the new part without reading the size first: the kernel does not ask the daemon
// before it uses its cached size, see doc/reference/semantics.md.
func TestMappingOfGrownFile(t *testing.T) {
	nodes := NewCluster(t, 2)
	for _, flags := range []int{os.O_RDONLY, os.O_RDWR} {
		Write(t, nodes[0].On("f"), "")
		there, err := os.OpenFile(nodes[0].On("f"), os.O_RDWR, 0)
		NoError(t, "open", err)
		defer there.Close()
		here, err := os.OpenFile(nodes[1].On("f"), flags, 0)
		NoError(t, "open", err)
		defer here.Close()
		const most = 1 << 20
		m, err := unix.Mmap(int(here.Fd()), 0, most, unix.PROT_READ, unix.MAP_SHARED)
		NoError(t, "mmap", err)
		defer func() { NoError(t, "munmap", unix.Munmap(m)) }()
		for _, size := range []int{4096, most} {
			begin := time.Now()
			_, err := there.WriteAt(bytes.Repeat([]byte{byte(size >> 12)}, size), 0)
			NoError(t, "write", err)
			for {
				if b, ok := mappedByte(m, size-1); ok {
					if b != byte(size>>12) {
						t.Errorf("byte %d is %d, want %d", size-1, b, byte(size>>12))
					}
					break
				}
				if time.Since(begin) > Limit {
					t.Fatalf("SIGBUS before the end of a file of %d bytes", size)
				}
				time.Sleep(time.Millisecond)
			}
			t.Logf("%d bytes can be read after %v", size, time.Since(begin))
		}
	}
}

// TestReadOvertakenByRevocation: a read ends at the size that another mount has given the file,
// also if a revocation invalidates the attributes while the read's request is on its way to the
// daemon. The kernel then ignores the size in the reply.
func TestReadOvertakenByRevocation(t *testing.T) {
	nodes := NewCluster(t, 3)
	writer := Leader(t, nodes)
	v := Others(nodes, writer)[0]
	file, err := os.OpenFile(writer.On("file"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	NoError(t, "create", err)
	defer file.Close()
	near, err := os.Create(writer.On("near")) // it shares the lock of the file
	NoError(t, "create", err)
	defer near.Close()
	reader, err := os.Open(v.On("file"))
	NoError(t, "open", err)
	defer reader.Close()
	const size, rounds = 8, 30
	pid := v.PID()
	readOvertaken := func(n uint64, want []byte) {
		_, err := os.Stat(v.On("near"))
		NoError(t, "take the lock", err)
		NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
		var wg sync.WaitGroup
		wg.Go(func() {
			got := make([]byte, size)
			if m, err := reader.ReadAt(got, int64(n)*size); !bytes.Equal(got[:m], want) {
				t.Errorf("record %d is %x, want %x: %v", n, got[:m], want, err)
			}
		})
		wg.Go(func() { NoError(t, "revoke the lock", near.Truncate(int64(n))) })
		time.Sleep(10 * time.Millisecond)
		NoError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
		wg.Wait()
	}
	Within(t, nodes, Limit, func() {
		for n := range uint64(rounds) {
			_, err := file.Write(Stamped(n+1, size))
			NoError(t, "append", err)
			readOvertaken(n, Stamped(n+1, size))
		}
		for n := uint64(rounds - 1); n > 0; n-- {
			NoError(t, "truncate", file.Truncate(int64(n)*size))
			readOvertaken(n, nil)
		}
	})
}

// A program has read the start of a file, and another mount truncates it. The kernel ignores the
// size in the reply to a READ of the rest if an invalidation overtakes that request, and must still
// not return the zeros behind the end.
func TestReadOfTruncatedEndIsOvertaken(t *testing.T) {
	nodes := NewCluster(t, 3)
	writer := Leader(t, nodes)
	v := Others(nodes, writer)[0]
	const size, cut, from = 1 << 20, 900_000, 899_000
	Write(t, writer.On("near"), "") // it shares the lock of the file
	pid := v.PID()
	Within(t, nodes, Limit, func() {
		for round := range 8 {
			NoError(t, "write", os.WriteFile(writer.On("file"), bytes.Repeat([]byte{'x'}, size), 0o600))
			reader, err := os.Open(v.On("file"))
			NoError(t, "open", err)
			NoError(t, "truncate", os.Truncate(writer.On("file"), cut))
			got := make([]byte, 3000)
			_, err = reader.ReadAt(got, 0)
			NoError(t, "read the start", err)
			NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
			var wg sync.WaitGroup
			wg.Go(func() {
				if n, _ := reader.ReadAt(got, from); n != cut-from {
					t.Errorf("round %d: read %d bytes, want %d", round, n, cut-from)
				}
			})
			wg.Go(func() { NoError(t, "revoke the lock", os.Truncate(writer.On("near"), int64(round))) })
			time.Sleep(10 * time.Millisecond)
			NoError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
			wg.Wait()
			NoError(t, "close", reader.Close())
		}
	})
}
