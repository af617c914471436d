// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"os"
	"runtime/debug"
	"sync"
	"syscall"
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
// before it uses its cached size, see doc/reference/semantics.md.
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

// TestReadOvertakenByRevocation: a read ends at the size that another mount has given the file,
// also if a revocation invalidates the attributes while the read's request is on its way to the
// daemon. The kernel then ignores the size in the reply.
func TestReadOvertakenByRevocation(t *testing.T) {
	nodes := newCluster(t, 3)
	writer := leader(t, nodes)
	v := others(nodes, writer)[0]
	file, err := os.OpenFile(writer.on("file"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	noError(t, "create", err)
	defer file.Close()
	near, err := os.Create(writer.on("near")) // it shares the lock of the file
	noError(t, "create", err)
	defer near.Close()
	reader, err := os.Open(v.on("file"))
	noError(t, "open", err)
	defer reader.Close()
	const size, rounds = 8, 30
	pid := v.pid()
	readOvertaken := func(n uint64, want []byte) {
		_, err := os.Stat(v.on("near"))
		noError(t, "take the lock", err)
		noError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
		var wg sync.WaitGroup
		wg.Go(func() {
			got := make([]byte, size)
			if m, err := reader.ReadAt(got, int64(n)*size); !bytes.Equal(got[:m], want) {
				t.Errorf("record %d is %x, want %x: %v", n, got[:m], want, err)
			}
		})
		wg.Go(func() { noError(t, "revoke the lock", near.Truncate(int64(n))) })
		time.Sleep(10 * time.Millisecond)
		noError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
		wg.Wait()
	}
	within(t, nodes, limit, func() {
		for n := range uint64(rounds) {
			_, err := file.Write(stamped(n+1, size))
			noError(t, "append", err)
			readOvertaken(n, stamped(n+1, size))
		}
		for n := uint64(rounds - 1); n > 0; n-- {
			noError(t, "truncate", file.Truncate(int64(n)*size))
			readOvertaken(n, nil)
		}
	})
}

// A program has read the start of a file, and another mount truncates it. The kernel ignores the
// size in the reply to a READ of the rest if an invalidation overtakes that request, and must still
// not return the zeros behind the end.
func TestReadOfTruncatedEndIsOvertaken(t *testing.T) {
	nodes := newCluster(t, 3)
	writer := leader(t, nodes)
	v := others(nodes, writer)[0]
	const size, cut, from = 1 << 20, 900_000, 899_000
	write(t, writer.on("near"), "") // it shares the lock of the file
	pid := v.pid()
	within(t, nodes, limit, func() {
		for round := range 8 {
			noError(t, "write", os.WriteFile(writer.on("file"), bytes.Repeat([]byte{'x'}, size), 0o600))
			reader, err := os.Open(v.on("file"))
			noError(t, "open", err)
			noError(t, "truncate", os.Truncate(writer.on("file"), cut))
			got := make([]byte, 3000)
			_, err = reader.ReadAt(got, 0)
			noError(t, "read the start", err)
			noError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
			var wg sync.WaitGroup
			wg.Go(func() {
				if n, _ := reader.ReadAt(got, from); n != cut-from {
					t.Errorf("round %d: read %d bytes, want %d", round, n, cut-from)
				}
			})
			wg.Go(func() { noError(t, "revoke the lock", os.Truncate(writer.on("near"), int64(round))) })
			time.Sleep(10 * time.Millisecond)
			noError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
			wg.Wait()
			noError(t, "close", reader.Close())
		}
	})
}
