// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/process"
	"scoutfs/tests/rig/testenv"
)

// hugePages returns how many huge pages this process has asked the kernel for.
func hugePages(t *testing.T) (n int) {
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	var kib int
	for line := range strings.Lines(string(maps)) {
		_, _ = fmt.Sscanf(line, "Size: %d kB", &kib)
		if strings.HasPrefix(line, "VmFlags:") && strings.Contains(line, " hg") {
			n += kib << 10 / process.HugePage
		}
	}
	return n
}

func randomData(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

// readAll reads a file in calls of size bytes, and compares it with want.
func readAll(t *testing.T, path string, size int, want []byte) {
	fd, err := unix.Open(path, unix.O_RDONLY, 0)
	if err != nil {
		t.Error(err)
		return
	}
	defer unix.Close(fd)
	buf, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		t.Error(err)
		return
	}
	defer unix.Munmap(buf)
	for off := 0; off < len(want); off += size {
		if n, err := unix.Read(fd, buf); err != nil || !bytes.Equal(buf[:n], want[off:off+size]) {
			t.Errorf("the %d bytes at %d are wrong: %v", n, off, err)
			return
		}
	}
}

// Large reads get huge pages up to a limit, and give them back. Small reads get none.
func TestHugePagesOfReaders(t *testing.T) {
	testenv.NeedFUSE(t)
	needRing(t)
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skipf("this kernel has no huge pages: %v", err)
	}
	readers := testenv.Size(500, 150)
	idle := 4 * runtime.NumCPU()
	before := hugePages(t)
	for size, want := range map[int]int{fuseconn.MaxWrite / 2: 0, fuseconn.MaxWrite: min(readers, 64+idle)} {
		fs := &oneFile{block: make(chan struct{}), waiting: make(chan struct{}, readers), deaf: true}
		fs.data = randomData(size)
		dir, c, served := mount(t, fs, fuseconn.RingTransport)
		var wg sync.WaitGroup
		for range readers {
			wg.Go(func() { readAll(t, filepath.Join(dir, "f"), size, fs.data) })
		}
		for range readers {
			<-fs.waiting
		}
		if got := hugePages(t) - before; got != want {
			t.Errorf("%d reads of %d bytes have %d huge pages, want %d", readers, size, got, want)
		}
		close(fs.block)
		wg.Wait()
		testenv.Await(t, "only idle entries keep huge pages", func() bool { return hugePages(t)-before <= idle })
		unmount(t, c, served, false)
	}
}

// placedFile counts its READs by the CPUs on which their handlers may run.
type placedFile struct {
	*oneFile
	cached          atomic.Bool
	pinned, roaming atomic.Int32
}

func (f *placedFile) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if !f.cached.Load() {
		out.OpenFlags = fuse.FOPEN_DIRECT_IO
	}
	return fuse.OK
}

func (f *placedFile) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		return nil, fuse.ToStatus(err)
	}
	isReadahead := f.cached.Load() && in.Size == fuseconn.MaxWrite
	switch isPinned := cpus.Count() == 1; {
	case isPinned == isReadahead:
		return nil, fuse.EIO
	case isPinned:
		f.pinned.Add(1)
	default:
		f.roaming.Add(1)
	}
	return f.oneFile.Read(cancel, in, buf)
}

// Only readahead of the greatest size may leave the CPU of its reader.
func TestReadaheadUsesOtherCPUs(t *testing.T) {
	testenv.NeedFUSE(t)
	needRing(t)
	if runtime.NumCPU() == 1 {
		t.Skip("this host has one CPU")
	}
	const mib = 32
	f := &placedFile{oneFile: &oneFile{data: randomData(mib << 20)}}
	dir, c, served := mountAs(t, f.oneFile, fuseconn.RingTransport, func(o *fuse.MountOptions) fuseconn.Handler {
		return fuse.NewProtocolServer(f, o)
	})
	f.cached.Store(true)
	readAll(t, filepath.Join(dir, "f"), fuseconn.MaxWrite, f.data)
	if n := f.roaming.Swap(0); n < mib/2 {
		t.Errorf("%d READs of a stream of %d MiB could use any CPU", n, mib)
	}
	f.cached.Store(false)
	f.pinned.Store(0)
	readAll(t, filepath.Join(dir, "f"), fuseconn.MaxWrite, f.data)
	if pinned, roaming := f.pinned.Load(), f.roaming.Load(); pinned != mib || roaming != 0 {
		t.Errorf("of %d direct reads, %d were served on their CPU and %d on any", mib, pinned, roaming)
	}
	unmount(t, c, served, false)
}
