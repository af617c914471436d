// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// needZeroCopy skips a test if the mount has not got zero copy from the kernel.
func (v *volume) needZeroCopy() *volume {
	v.t.Helper()
	testenv.Await(v.t, "the log tells of zero copy", func() bool {
		return strings.Contains(v.log(), "zero copy is on") || strings.Contains(v.log(), "zerocopy has no effect")
	})
	if strings.Contains(v.log(), "it needs Linux 7.3") {
		v.t.Skip("this kernel has no zero copy for FUSE")
	} else if strings.Contains(v.log(), "zerocopy has no effect") {
		v.t.Fatal("the mount has no zero copy")
	}
	return v
}

// mountZeroCopy mounts a volume on loop devices, since not all files take operations without
// blocking.
func mountZeroCopy(nodes ...*volume) *volume {
	v := nodes[0]
	meta, data := v.meta, v.data
	v.attach()
	v.t.Cleanup(func() {
		endAll(nodes)
		for _, x := range nodes {
			x.meta, x.data = meta, data
		}
	})
	for _, x := range nodes {
		x.meta, x.data, x.options = v.meta, v.data, "zerocopy,locks=cluster"
	}
	mountAll(nodes)
	return v.needZeroCopy()
}

// alignedMemory returns n bytes that begin at a page boundary.
func alignedMemory(t *testing.T, n int) []byte {
	return (&upgradeLoad{t: t}).mapping(-1, n, unix.MAP_PRIVATE|unix.MAP_ANON)
}

// TestZeroCopyCounts: which requests need no copy. All have the right bytes, and change no others.
func TestZeroCopyCounts(t *testing.T) {
	const k, m = 4096, 1 << 20
	leader := newVolume(t) // it copies a write whenever its short lease has expired
	v := &volume{t: t, mnt: leader.mnt + "1", slot: -1, run: runDir}
	noError(t, "mkdir", os.Mkdir(v.mnt, 0o755))
	mountZeroCopy(leader, v)
	t.Cleanup(v.end)
	fd := int((&upgradeLoad{t: t}).open(v.on("f"), os.O_RDWR|unix.O_DIRECT).Fd())
	mem, dice := alignedMemory(t, 2*m), newActor("", 1, nil)
	var file []byte
	count := func(counter string, call func()) int64 {
		before := v.counters("data_zero_copy_" + counter)[0]
		call()
		return v.counters("data_zero_copy_" + counter)[0] - before
	}
	write := func(off, n, skew int, want int64) {
		t.Helper()
		b := mem[skew:][:n]
		copy(b, dice.bytes(n))
		file = append(file, make([]byte, max(0, off+n-len(file)))...)
		copy(file[off:], b)
		if got := count("write", func() {
			_, err := unix.Pwrite(fd, b, int64(off))
			noError(t, "write", err)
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
	noError(t, "truncate", unix.Ftruncate(fd, int64(len(file))))
	read("a last block with old bytes", 3*m, 8*k, 0, 0)
	read("at the end", len(file), k, 0, 0)
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, 0) // the handle keeps lending its pages
	noError(t, "clear O_DIRECT", err)
	write(2*k, k, 0, 0)
	if _, err := unix.Pread(fd, mem[:m], 0); err != nil || !bytes.Equal(mem[:m], file[:m]) {
		t.Errorf("a block that is dirty in the daemon has wrong bytes: %v", err)
	}
	// Beside this descriptor, the reader of a file with holes would bypass the page cache.
	noError(t, "fallocate", unix.Fallocate(fd, 0, 0, int64(len(file))))
	noError(t, "fsync", unix.Fsync(fd))
	if count("read", func() { expectMapped(t, v.on("f"), file) }) == 0 {
		t.Error("all pages were copied")
	}
}

// expectMapped compares a mapping of a file, in which zeros follow the end.
func expectMapped(t *testing.T, path string, want []byte) {
	want = slices.Concat(want, make([]byte, -len(want)&(pageSize-1)))
	noError(t, "map", withFile(path, unix.O_RDONLY, func(fd int) error {
		mem, err := unix.Mmap(fd, 0, len(want), unix.PROT_READ, unix.MAP_SHARED)
		if err == nil && !bytes.Equal(mem, want) {
			t.Error("the mapping has wrong bytes")
		}
		return errors.Join(err, unix.Munmap(mem))
	}))
}

// TestZeroCopyUpgrade: requests keep their pages while they wait for offline data, also across
// upgrades. Release 0.2 cannot take such a mount over.
func TestZeroCopyUpgrade(t *testing.T) {
	v, data := mountZeroCopy(newKeylessVolume(t)), stamped(9, 1<<20)
	noError(t, "write", os.WriteFile(v.on("whole"), data, 0o600))
	var finish []func() error
	for name, script := range map[string]string{
		"a": "dd if=a of=copy bs=1M iflag=direct",
		"b": "dd if=whole of=b bs=1M seek=1 oflag=direct conv=notrunc",
		"c": "cmp c whole",
	} {
		stage, err := archived(v.on(name), data)
		noError(t, "release", err)
		ended := v.offlineWait(script)
		finish = append(finish, stage, func() error { return <-ended })
	}
	v.awaitPlaces(3)
	if old := os.Getenv("SCOUTFS_RELEASE_0_2"); old != "" {
		if out, err := v.upgrade("--program=" + old); err == nil || !strings.Contains(out, "cannot take") {
			t.Errorf("upgrade to the release: %v: %s", err, out)
		}
	}
	upgradeUnderLoad(t, []*volume{v}, rounds(t))
	for _, step := range finish {
		noError(t, "a program that has waited", step())
	}
	v.sh("cmp copy whole; cat whole whole | cmp - b")
	if v.counters("data_zero_copy_read")[0] == 0 {
		t.Error("the new program copies all reads")
	}
}

// TestZeroCopyLimitsWaits: a user's calls that wait cannot use up the buffers of a CPU.
func TestZeroCopyLimitsWaits(t *testing.T) {
	const share = 1280
	v := mountZeroCopy(newVolume(t))
	other := v.startGreedy("read")
	other.expect(t, asyncCalls)
	v.awaitPlaces(asyncCalls)
	lock := func(name string) error {
		return withFile(v.on(name), unix.O_RDONLY|unix.O_CREAT, func(fd int) error {
			return unix.Flock(fd, unix.LOCK_SH)
		})
	}
	holder := int((&upgradeLoad{t: t}).open(v.on("taken"), os.O_RDWR).Fd())
	noError(t, "lock", unix.Flock(holder, unix.LOCK_EX))
	var wg sync.WaitGroup
	for range share - asyncCalls/2 {
		wg.Go(func() {
			runtime.LockOSThread() // the thread ends with the goroutine
			var all unix.Sigset_t
			all.Val[0] = ^all.Val[0] // a signal of the runtime would make the call start again
			if err := errors.Join(unix.PthreadSigmask(unix.SIG_BLOCK, &all, nil), lock("taken")); err != nil {
				t.Error(err)
			}
		})
	}
	v.awaitLockWaiters(share - asyncCalls/2)
	if err := lock("taken"); err != unix.ENOLCK {
		t.Errorf("a wait beyond the share: %v", err)
	}
	noError(t, "a free lock", lock("free"))
	noError(t, "unlock", unix.Flock(holder, unix.LOCK_UN))
	wg.Wait()
	other.exit(t)
}

// TestZeroCopyDeviceFails: a device that hangs delays no other request, and one that fails gives
// EIO.
func TestZeroCopyDeviceFails(t *testing.T) { deviceHangsAndFails(t, "zerocopy") }

// TestZeroCopyMissing: where the kernel cannot lend pages, the mount says so and works.
func TestZeroCopyMissing(t *testing.T) {
	v := newVolume(t)
	v.options, v.flags = "zerocopy", []string{"--transport=device"}
	v.mount().sh("seq 9999 > a; dd if=a of=b bs=8k iflag=direct oflag=direct; cmp a b")
	awaitText(t, v.log, "zerocopy has no effect")
}
