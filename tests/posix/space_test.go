// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// dump makes files in a directory until the volume is full: large ones with preallocated blocks,
// then one with written data.
func dump(dir string) error {
	for n := 0; ; n++ {
		f, err := os.Create(filepath.Join(dir, fmt.Sprint(n)))
		if err != nil {
			return err
		}
		if err = syscall.Fallocate(int(f.Fd()), 0, 0, 300<<20); err != nil {
			_, werr := f.Write(make([]byte, 64<<20))
			return errors.Join(err, werr, f.Sync(), f.Close())
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
}

// TestFullVolume has two mounts fill the data device at the same time: both get ENOSPC, df and
// statfs agree, and all space is free again after the files were removed.
func TestFullVolume(t *testing.T) {
	nodes := NewCluster(t, 2)
	before := nodes[0].Df()
	for round := range 2 {
		var wg sync.WaitGroup
		for i, v := range nodes {
			dir := filepath.Join(v.Mnt, fmt.Sprint("dir", i))
			if err := os.Mkdir(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			wg.Go(func() {
				if err := dump(dir); !errors.Is(err, syscall.ENOSPC) {
					t.Errorf("round %d, mount %d: %v, want ENOSPC", round, i, err)
				}
			})
		}
		wg.Wait()
		full := nodes[0].Df()
		if full[1].Free > 1024 {
			t.Errorf("round %d: full with %+v", round, full)
		}
		var st syscall.Statfs_t
		if err := syscall.Statfs(nodes[1].Mnt, &st); err != nil || st.Bfree < full[1].Free ||
			st.Blocks != 16*full[0].Total+full[1].Total {
			t.Errorf("statfs %+v, %v; df %+v", st, err, full)
		}
		for i := range nodes { // each removes the files of the other
			if err := os.RemoveAll(filepath.Join(nodes[1-i].Mnt, fmt.Sprint("dir", i))); err != nil {
				t.Error(err)
			}
		}
		for begin := time.Now(); nodes[0].Df()[1] != before[1]; time.Sleep(100 * time.Millisecond) {
			if time.Since(begin) > Limit {
				t.Fatalf("round %d: before %+v, after everything was deleted %+v", round, before, nodes[0].Df())
			}
		}
	}
}

// takeAll allocates all remaining data blocks for the file, and returns its size.
func takeAll(t *testing.T, f *os.File) (size int64) {
	t.Helper()
	for _, step := range []int64{300 << 20, 1 << 20, 4 << 10} {
		err := error(nil)
		for ; err == nil; size += step {
			err = syscall.Fallocate(int(f.Fd()), 0, size, step)
		}
		if size -= step; !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
	return size
}

// A preallocation without enough space has extended the file, and this mount knows the new size,
// too.
func TestPreallocatedInPart(t *testing.T) {
	nodes := NewCluster(t, 2)
	f, err := os.Create(nodes[0].On("f"))
	NoError(t, "create", err)
	defer f.Close()
	if err := syscall.Fallocate(int(f.Fd()), 0, 0, 1<<40); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("fallocate of 1 TiB: %v, want ENOSPC", err)
	}
	here, err := f.Stat()
	NoError(t, "stat", err)
	there, err := os.Stat(nodes[1].On("f"))
	NoError(t, "stat", err)
	if here.Size() != there.Size() {
		t.Errorf("%d bytes here, %d on the other mount", here.Size(), there.Size())
	}
}

// TestFullVolumeLosesNothing has direct writes and stores to mappings find no space: the program
// gets an error, and data that another mount has written to the file stays.
func TestFullVolumeLosesNothing(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	direct, err := os.OpenFile(a.On("f"), os.O_CREATE|os.O_RDWR|unix.O_DIRECT, 0o600)
	NoError(t, "open", err)
	defer direct.Close()
	NoError(t, "write elsewhere", os.WriteFile(b.On("f"), make([]byte, 1<<20), 0o600))
	fill, err := os.Create(b.On("fill"))
	NoError(t, "create", err)
	defer fill.Close()
	size := takeAll(t, fill)
	mem, err := unix.Mmap(-1, 0, 1<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	NoError(t, "mmap", err)
	defer unix.Munmap(mem)
	end := int64(8 << 20)
	for n := 0; err == nil; end += int64(n) { // each mount reserves some blocks
		n, err = unix.Pwrite(int(direct.Fd()), mem, end)
		n = max(n, 0)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("direct write: %v, want ENOSPC", err)
	}
	if st, err := os.Stat(b.On("f")); err != nil || st.Size() < 1<<20 {
		t.Errorf("after a direct write that failed: %v %v, want 1 MiB or more", st, err)
	}
	added, err := os.OpenFile(a.On("f"), os.O_WRONLY|os.O_APPEND, 0)
	NoError(t, "open", err)
	defer added.Close()
	// the last page has 1, some and 4096 bytes
	for i, size := range []int64{9<<20 + 1, 10<<20 + 777, 11 << 20, 12<<20 + 1} {
		NoError(t, "append elsewhere", os.Truncate(b.On("f"), size))
		f, how := direct, "direct write"
		if i == 3 {
			f, how = added, "append"
		}
		if n, err := AsyncWrite(t, f, mem, 13<<20); err == nil {
			t.Errorf("asynchronous %s: %d bytes, want an error", how, n)
		}
		if st, err := os.Stat(b.On("f")); err != nil || st.Size() != size {
			t.Errorf("after an asynchronous %s that failed: %v %v, want %d bytes", how, st, err, size)
		}
	}

	NoError(t, "truncate", fill.Truncate(size-8<<20))
	NoError(t, "sync", fill.Sync())
	f, err := os.Create(b.On("mapped"))
	NoError(t, "create", err)
	defer f.Close()
	NoError(t, "truncate", f.Truncate(16<<20))
	pages, err := unix.Mmap(int(f.Fd()), 0, 16<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	NoError(t, "mmap", err)
	defer unix.Munmap(pages)
	AllowWaitingFaults(t)
	stored := 0
	for stored < len(pages) && Touch(pages[stored:], []byte{1}) == nil {
		stored += PageSize
	}
	if stored < 4<<20 || stored > 8<<20 { // the other mount keeps a few blocks
		t.Errorf("with space for 8 MiB, a mapping has taken %d bytes before SIGBUS", stored)
	}
	NoError(t, "msync", unix.Msync(pages, unix.MS_SYNC))
	got, err := os.ReadFile(a.On("mapped"))
	if n := bytes.Count(got, []byte{1}); n != stored/PageSize {
		t.Errorf("the file has %d of %d stores: %v", n, stored/PageSize, err)
	}
}
