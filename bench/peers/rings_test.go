// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package peers

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
	"unsafe"

	iceber "github.com/iceber/iouring-go"
	"github.com/pawelgaczynski/giouring"

	"scoutfs/iouring"
)

const (
	blockSize   = 4096
	fileBlocks  = 32768
	ringEntries = 128
)

// openRing makes a ring for a file and for buffers in mem. read submits a batch and waits for it.
type openRing func(t *testing.T, f *os.File, mem []byte) (read func([]iouring.Op), close func())

func ourRing(t *testing.T, f *os.File, mem []byte) (func([]iouring.Op), func()) {
	pool, err := iouring.NewPool(iouring.Options{Entries: ringEntries})
	must(t, err)
	must(t, pool.AddBuffer(mem))
	file := pool.AddFile(int(f.Fd()))
	return func(ops []iouring.Op) { must(t, file.Do(ops)) }, pool.Close
}

// iceberRing registers no buffers: the library has no request that uses them.
func iceberRing(t *testing.T, f *os.File, _ []byte) (func([]iouring.Op), func()) {
	ring, err := iceber.New(ringEntries)
	must(t, err)
	must(t, ring.RegisterFile(f))
	fd, requests, results := int(f.Fd()), make([]iceber.PrepRequest, ringEntries), make(chan iceber.Result, ringEntries)
	return func(ops []iouring.Op) {
		for i, op := range ops {
			requests[i] = iceber.Pread(fd, op.Buf, uint64(op.Off))
		}
		_, err := ring.SubmitRequests(requests[:len(ops)], results)
		must(t, err)
		for range ops {
			must(t, (<-results).Err())
		}
	}, func() { must(t, ring.Close()) }
}

func giouringRing(t *testing.T, f *os.File, mem []byte) (func([]iouring.Op), func()) {
	ring := giouring.NewRing()
	must(t, ring.QueueInit(ringEntries, giouring.SetupCoopTaskrun))
	_, err := ring.RegisterBuffers([]syscall.Iovec{{Base: &mem[0], Len: uint64(len(mem))}})
	must(t, err)
	_, err = ring.RegisterFiles([]int{int(f.Fd())})
	must(t, err)
	results := make([]*giouring.CompletionQueueEvent, ringEntries)
	return func(ops []iouring.Op) {
		for _, op := range ops {
			e := ring.GetSQE()
			e.PrepareReadFixed(0, uintptr(unsafe.Pointer(&op.Buf[0])), blockSize, uint64(op.Off), 0)
			e.Flags |= giouring.SqeFixedFile
		}
		for left := uint32(len(ops)); left > 0; {
			if _, err := ring.SubmitAndWait(left); err != syscall.EINTR {
				must(t, err)
			}
			n := ring.PeekBatchCQE(results)
			for _, r := range results[:n] {
				if r.Res != blockSize {
					t.Fatalf("a read returned %d", r.Res)
				}
			}
			ring.CQAdvance(n)
			left -= n
		}
	}, ring.QueueExit
}

// TestRings reads random blocks. Reads from the page cache show the cost of the library alone.
func TestRings(t *testing.T) {
	rings := []peer[openRing]{
		{"scoutfs/iouring", ourRing}, {"giouring", giouringRing}, {"iceber/iouring-go", iceberRing},
	}
	path, data := filepath.Join(t.TempDir(), "blocks"), make([]byte, fileBlocks*blockSize)
	for off := 0; off < len(data); off += blockSize {
		binary.LittleEndian.PutUint64(data[off:], uint64(off))
	}
	must(t, os.WriteFile(path, data, 0o600))
	mem, err := syscall.Mmap(-1, 0, ringEntries*blockSize, syscall.PROT_READ|syscall.PROT_WRITE,
		syscall.MAP_PRIVATE|syscall.MAP_ANON)
	must(t, err)
	defer syscall.Munmap(mem)
	for _, c := range []struct {
		name         string
		flags, batch int
	}{{"cached", 0, 1}, {"cached", 0, 32}, {"direct", syscall.O_DIRECT, 1}, {"direct", syscall.O_DIRECT, 32}} {
		t.Run(fmt.Sprint(c.name, "-", c.batch), func(t *testing.T) {
			f, err := os.OpenFile(path, os.O_RDONLY|c.flags, 0)
			must(t, err)
			defer f.Close()
			must(t, f.Sync())
			compare(t, rings, func(open openRing) cost {
				read, close := open(t, f, mem)
				defer close()
				return measure(func() int { return readAtRandom(t, read, mem, c.batch) })
			})
		})
	}
}

func readAtRandom(t *testing.T, read func([]iouring.Op), mem []byte, batch int) (n int) {
	ops, rng := make([]iouring.Op, batch), rand.New(rand.NewPCG(1, 1))
	for start := time.Now(); time.Since(start) < 300*time.Millisecond; n += batch {
		for i := range ops {
			ops[i] = iouring.Op{Off: rng.Int64N(fileBlocks) * blockSize, Buf: mem[i*blockSize:][:blockSize]}
		}
		read(ops)
		for _, op := range ops {
			if got := binary.LittleEndian.Uint64(op.Buf); got != uint64(op.Off) {
				t.Fatalf("a read at %d returned the block at %d", op.Off, got)
			}
		}
	}
	return n
}
