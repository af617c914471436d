// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// copyRange makes one call of copy_file_range between new handles.
func copyRange(from string, off int64, to string, at int64, n, flags int) (copied int, _ error) {
	err := WithFile(from, unix.O_RDONLY, func(in int) error {
		return WithFile(to, flags, func(out int) (err error) {
			copied, err = unix.CopyFileRange(in, &off, out, &at, n, 0)
			return err
		})
	})
	return copied, err
}

// TestCopyRangeLikeLocal makes the same random calls on a local file system and on two mounts,
// which both have the pages of all files.
func TestCopyRangeLikeLocal(t *testing.T) {
	v := NewVolume(t).Mount()
	dirs := []string{LocalFS(t), v.Mnt, v.NewPeer("").Mount().Mnt}
	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	number := func() int {
		return rng.IntN(3)<<20 + rng.IntN(2)*rng.IntN(256)*PageSize + rng.IntN(3)/2*rng.IntN(PageSize)
	}
	var readers [3][3]*os.File
	for i, dir := range dirs {
		for name := range readers[i] {
			f, err := os.OpenFile(filepath.Join(dir, fmt.Sprint(name)), os.O_CREATE, 0o644)
			MustSucceed(t, "open", err)
			defer f.Close()
			readers[i][name] = f
		}
	}
	want, got := make([]byte, 8<<20), make([]byte, 8<<20)
	for step := range 60 {
		from, to, off, at, n := rng.IntN(3), rng.IntN(3), int64(number()), int64(number()), number()
		flags := [...]int{unix.O_WRONLY, unix.O_WRONLY, unix.O_WRONLY | unix.O_DSYNC, unix.O_RDWR}[rng.IntN(4)]
		size, data, dataOff := number(), Stamped(uint64(step+1), 600<<10), number()
		what := fmt.Sprintf("step %d, %d bytes from %d at %d to %d at %d", step, n, from, off, to, at)
		var results []string
		for _, dir := range []string{dirs[0], dirs[1+rng.IntN(2)]} {
			source, target := filepath.Join(dir, fmt.Sprint(from)), filepath.Join(dir, fmt.Sprint(to))
			NoError(t, "truncate", os.Truncate(target, int64(size)))
			write := func(fd int) error { return Pwrite(fd, data, dataOff) }
			NoError(t, "write", WithFile(source, unix.O_WRONLY, write))
			for i := range readers {
				_, _ = readers[i][to].ReadAt(got, 0) // it only fills the cache
			}
			results = append(results, fmt.Sprint(copyRange(source, off, target, at, n, flags)))
		}
		if results[0] != results[1] {
			t.Fatalf("%s: got %s, want %s", what, results[1], results[0])
		}
		end, _ := readers[0][to].ReadAt(want, 0)
		for i := 1; i < len(readers); i++ {
			n, _ := readers[i][to].ReadAt(got, 0)
			if !bytes.Equal(got[:n], want[:end]) {
				t.Fatalf("%s: mount %d reads other data, %d bytes instead of %d", what, i, n, end)
			}
		}
	}
}

// TestCopyRangeRequests counts the requests that move data.
func TestCopyRangeRequests(t *testing.T) {
	if KernelBefore(6, 18) {
		t.Skip("the table is for Linux 6.18 and later")
	}
	trace := NewRequestTrace(t)
	v := NewVolume(t).Mount()
	v.Sh("head -c 8M /dev/urandom >big; echo a >cold; echo b >warm; cat warm")
	v.Sh("touch 0 1 2 3 4 5 6; cp big 0; chmod u+s 5")
	trace.Follow(v.Mnt)
	for i, row := range []struct {
		what, from string
		at         int64
		flags      int
		isServed   bool
	}{
		{"over a file", "big", 0, unix.O_WRONLY, true},
		{"behind a hole, with O_SYNC", "big", 1 << 20, unix.O_WRONLY | unix.O_SYNC, true},
		{"a small file", "cold", 0, unix.O_WRONLY, true},
		{"a small file in the page cache", "warm", 0, unix.O_WRONLY, false},
		{"into a file that can be mapped", "big", 0, unix.O_RDWR, false},
		{"into a set-user-id file", "big", 0, unix.O_WRONLY, false},
		{"into the middle of a page", "big", 1, unix.O_WRONLY, false},
	} {
		got := trace.Count(func() {
			_, err := copyRange(v.On(row.from), 0, v.On(fmt.Sprint(i)), row.at, 1<<30, row.flags)
			NoError(t, row.what, err)
		})
		if got["COPY_FILE_RANGE"] != 1 || (got["READ"]+got["WRITE"] == 0) != row.isServed {
			t.Errorf("%s: requests %v", row.what, got)
		}
		v.Sh(fmt.Sprintf("cmp %s %d 0 %d", row.from, i, row.at))
	}
}

// TestCopyRangeAndMappings: a copy finds the stores to its source, and keeps those to its target.
func TestCopyRangeAndMappings(t *testing.T) {
	const size = 2 << 20
	v := NewVolume(t).Mount()
	peer := v.NewPeer("").Mount()
	v.Sh("head -c 2M /dev/zero | tee source target >plain")
	mapping := func(path string) (m []byte) {
		MustSucceed(t, "map", WithFile(path, unix.O_RDWR, func(fd int) (err error) {
			m, err = unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			return err
		}))
		t.Cleanup(func() { NoError(t, "unmap", unix.Munmap(m)) })
		return m
	}
	for i, m := range []*Volume{v, peer} {
		source, target, mark := mapping(m.On("source")), mapping(m.On("target")), byte('a'+i)
		source[5], target[5], target[size-1] = mark, 'x', mark
		for _, name := range []string{"plain", "target"} {
			n, err := copyRange(v.On("source"), 0, v.On(name), 0, size-PageSize, unix.O_WRONLY)
			got, _ := os.ReadFile(v.On(name))
			if n != size-PageSize || got[5] != mark {
				t.Errorf("mount %d, %s: %d bytes, %v, and byte 5 is %q", i, name, n, err, got[5])
			}
		}
		if target[5] != mark || target[size-1] != mark {
			t.Errorf("mount %d: the mapping has %q and %q", i, target[5], target[size-1])
		}
	}
}

// TestCopyRangeAndArchive: a copy from or into a released file waits for its recall.
func TestCopyRangeAndArchive(t *testing.T) {
	v := NewVolume(t).Mount()
	data := Stamped(1, 3<<20)
	Write(t, v.On("whole"), string(data))
	for name, script := range map[string]string{
		"source": "cp source copy; cmp whole copy",
		"target": "cat whole 1<>target",
	} {
		stage, err := Archived(v.On(name), data)
		MustSucceed(t, "release", err)
		ended := v.OfflineWait(script)
		NoError(t, "stage", stage())
		NoError(t, script, <-ended)
		v.Sh("cmp whole " + name)
	}
}

// TestCopyRangeKeepsRules: cp meets the same limits as a program that reads and writes.
func TestCopyRangeKeepsRules(t *testing.T) {
	NewVolume(t).Mount().Trees(`head -c 3M /dev/urandom >big; chmod 777 .
		touch -a -d 2001-01-01 big; exec 3<big; stat big; cat <&3 >copy; lacks ^2001 stat -c %x big; exec 3<&-
		install -m 4777 /dev/null setid; U cp big setid; says '^777$' stat -c %a setid; cmp big setid
		install -m 4777 /dev/null setid; cp big setid; says '^4777$' stat -c %a setid
		refuses 'too large' bash -c 'trap "" XFSZ; ulimit -f 2048; cp big limited'
		says '^2097152$' stat -c %s limited
		cp big synced; sync .; mount -o remount,sync .; cp copy synced; mount -o remount,async .; cmp big synced`)
}
