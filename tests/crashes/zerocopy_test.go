// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// alignedMemory returns n bytes that begin at a page boundary.
func alignedMemory(t *testing.T, n int) []byte {
	return (&UpgradeLoad{T: t}).Mapping(-1, n, unix.MAP_PRIVATE|unix.MAP_ANON)
}

// TestZeroCopyCounts: which requests need no copy. All have the right bytes, and change no others.
func TestZeroCopyCounts(t *testing.T) {
	const k, m = 4096, 1 << 20
	leader := NewVolume(t) // it copies a write whenever its short lease has expired
	v := &Volume{T: t, Mnt: leader.Mnt + "1", Slot: -1, Run: RunDir}
	NoError(t, "mkdir", os.Mkdir(v.Mnt, 0o755))
	MountZeroCopy(leader, v)
	t.Cleanup(v.End)
	fd := int((&UpgradeLoad{T: t}).Open(v.On("f"), os.O_RDWR|unix.O_DIRECT).Fd())
	mem, dice := alignedMemory(t, 2*m), newActor("", 1, nil)
	var file []byte
	count := func(counter string, call func()) int64 {
		before := v.Counters("data_zero_copy_" + counter)[0]
		call()
		return v.Counters("data_zero_copy_" + counter)[0] - before
	}
	write := func(off, n, skew int, want int64) {
		t.Helper()
		b := mem[skew:][:n]
		copy(b, dice.bytes(n))
		file = append(file, make([]byte, max(0, off+n-len(file)))...)
		copy(file[off:], b)
		if got := count("write", func() {
			_, err := unix.Pwrite(fd, b, int64(off))
			NoError(t, "write", err)
		}); got != want {
			t.Errorf("%d writes without a copy, want %d", got, want)
		}
	}
	read := func(what string, off, n, skew int, want int64) {
		t.Helper()
		expected := bytes.Repeat([]byte{0xaa}, len(mem))
		copy(mem, expected)
		length := copy(expected[skew:][:n], file[off:])
		if got := count("read", func() {
			if got, err := unix.Pread(fd, mem[skew:][:n], int64(off)); got != length || !bytes.Equal(mem, expected) {
				t.Errorf("%s: wrong bytes, or %d of %d: %v", what, got, length, err)
			}
		}); got != want {
			t.Errorf("%s: %d reads without a copy, want %d", what, got, want)
		}
	}
	write(0, m, 0, 1)
	write(k, 8*k, 0, 1)
	write(16*k, 8*k, 16, 0)
	write(30*k+5, 2*k, 0, 0)
	write(3*m, 2*k, 0, 1)
	write(m+k, k, 0, 1)
	read("whole blocks", 0, m, 0, 1)
	read("memory that is not aligned", 0, 8*k, 16, 0)
	read("parts of blocks", 777, 2*k, 0, 0)
	read("a hole", 2*m, m, 0, 0)
	read("a hole in front", m, 2*k, 0, 0)
	read("a hole in between", m-k, 3*k, 0, 0)
	read("a hole behind", m+k, 8*k, 0, 1)
	write(m-k, 4*k, 0, 1)
	read("several extents", m-2*k, 5*k, 0, 1)
	read("beyond the last block", 3*m, 8*k, 0, 1)
	file = file[:3*m+k+100]
	NoError(t, "truncate", unix.Ftruncate(fd, int64(len(file))))
	read("a last block with old bytes", 3*m, 8*k, 0, 0)
	read("at the end", len(file), k, 0, 0)
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, 0) // the handle keeps lending its pages
	NoError(t, "clear O_DIRECT", err)
	write(2*k, k, 0, 0)
	if _, err := unix.Pread(fd, mem[:m], 0); err != nil || !bytes.Equal(mem[:m], file[:m]) {
		t.Errorf("a block that is dirty in the daemon has wrong bytes: %v", err)
	}
	// Beside this descriptor, the reader of a file with holes would bypass the page cache.
	NoError(t, "fallocate", unix.Fallocate(fd, 0, 0, int64(len(file))))
	NoError(t, "fsync", unix.Fsync(fd))
	if count("read", func() { expectMapped(t, v.On("f"), file) }) == 0 {
		t.Error("all pages were copied")
	}
}

// expectMapped compares a mapping of a file, in which zeros follow the end.
func expectMapped(t *testing.T, path string, want []byte) {
	want = slices.Concat(want, make([]byte, -len(want)&(PageSize-1)))
	NoError(t, "map", WithFile(path, unix.O_RDONLY, func(fd int) error {
		mem, err := unix.Mmap(fd, 0, len(want), unix.PROT_READ, unix.MAP_SHARED)
		if err == nil && !bytes.Equal(mem, want) {
			t.Error("the mapping has wrong bytes")
		}
		return errors.Join(err, unix.Munmap(mem))
	}))
}

// TestZeroCopyDeviceFails: a device that hangs delays no other request, and one that fails gives
// EIO.
func TestZeroCopyDeviceFails(t *testing.T) { deviceHangsAndFails(t, "zerocopy") }

// TestZeroCopyMissing: where the kernel cannot lend pages, the mount says so and works.
func TestZeroCopyMissing(t *testing.T) {
	v := NewVolume(t)
	v.Options, v.Flags = "zerocopy", []string{"--transport=device"}
	v.Mount().Sh("seq 9999 > a; dd if=a of=b bs=8k iflag=direct oflag=direct; cmp a b")
	AwaitText(t, v.Log, "zerocopy has no effect")
}
