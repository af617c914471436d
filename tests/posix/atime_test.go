// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestAtime: the time of last access follows the options of the mount, also when a remount changes
// them.
func TestAtime(t *testing.T) {
	v := NewVolume(t).Mount()
	old := time.Now().Add(-72 * time.Hour).Truncate(time.Second)
	readers := map[string]func(path string) error{
		"file": func(path string) error { _, err := os.ReadFile(path); return err },
		"mapping": func(path string) error {
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			defer f.Close()
			b, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ, unix.MAP_SHARED)
			if err == nil && b[0] != 'x' {
				t.Errorf("mapped %q", b[0])
			}
			return unix.Munmap(b)
		},
		"dir":     func(path string) error { _, err := os.ReadDir(path); return err },
		"symlink": func(path string) error { _, err := os.Readlink(path); return err },
	}
	v.Sh("head -c 8192 /dev/zero | tr '\\0' x | tee file >mapping; mkdir dir; ln -s file symlink")
	// moved reads everything that has an old atime, and returns the names with a new one
	// afterwards.
	moved := func() (names []string) {
		for _, name := range slices.Sorted(maps.Keys(readers)) {
			path := v.On(name)
			ts := []unix.Timespec{unix.NsecToTimespec(old.UnixNano()), {Nsec: unix.UTIME_OMIT}}
			NoError(t, "utimes", unix.UtimesNanoAt(unix.AT_FDCWD, path, ts, unix.AT_SYMLINK_NOFOLLOW))
			NoError(t, "read", readers[name](path))
			if !AccessTime(t, path).Equal(old) {
				names = append(names, name)
			}
		}
		return names
	}
	// moves retries: the daemon learns of a remount, and of a file in the kernel's cache, shortly
	// after the program has continued.
	moves := func(when string, want ...string) {
		t.Helper()
		var got []string
		for end := time.Now().Add(Limit); time.Now().Before(end); time.Sleep(time.Millisecond) {
			if got = moved(); slices.Equal(got, want) {
				return
			}
		}
		t.Errorf("%s: reads move the atime of %v, want %v", when, got, want)
	}
	// afterwards the kernel caches the target and sends no request
	if got := moved(); !slices.Contains(got, "symlink") {
		t.Errorf("by default the first reads move the atime of %v", got)
	}
	moves("by default", "dir", "file", "mapping")
	remount := func(option string) {
		t.Helper()
		v.Must("mount", "--run-dir="+v.Run, "-o", "remount,"+option, v.Data, v.Mnt)
	}
	remount("nodiratime")
	moves("nodiratime", "file", "mapping")
	remount("noatime")
	moves("noatime")
	remount("strictatime,diratime")
	moves("strictatime", "dir", "file", "mapping")
	first := AccessTime(t, v.On("dir"))
	NoError(t, "read", readers["dir"](v.On("dir")))
	if !AccessTime(t, v.On("dir")).After(first) {
		t.Error("strictatime: the second read has not moved the atime")
	}
}

// TestAtimeOfHandles: O_NOATIME, a call that only reads attributes, and a read-only mount do not
// change the atime.
func TestAtimeOfHandles(t *testing.T) {
	v := NewVolume(t).Mount()
	const age = "touch -a -d '3 days ago' f g"
	v.Sh("head -c 8192 /dev/zero | tee f >g; cat f g >/dev/null; " + age)
	old := AccessTime(t, v.On("f"))
	f, err := os.OpenFile(v.On("f"), os.O_RDONLY|unix.O_NOATIME, 0)
	NoError(t, "open", err)
	_, err = f.Read(make([]byte, 4096))
	NoError(t, "read", err)
	f.Close()
	v.Must("stat", v.On("f"))
	v.Sh("sync f; cat g >/dev/null")
	// g was closed last
	for end := time.Now().Add(Limit); AccessTime(t, v.On("g")).Equal(old); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the atime of g does not move")
		}
	}
	if at := AccessTime(t, v.On("f")); !at.Equal(old) {
		t.Errorf("the atime went from %v to %v without a read", old, at)
	}
	v.Sh(age)
	old = AccessTime(t, v.On("f"))
	v.Umount()
	v.Options = "ro"
	v.Mount()
	v.Sh("cat f >/dev/null; cat f >/dev/null; ls >/dev/null")
	if at := AccessTime(t, v.On("f")); !at.Equal(old) {
		t.Errorf("on a read-only mount the atime went from %v to %v", old, at)
	}
}

// TestAtimeOnOtherMounts: after a sync of the mount that has read files, another mount sees their
// new atime and the old ctime.
func TestAtimeOnOtherMounts(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	a.Sh("head -c 8192 /dev/zero | tee buffered direct >idle; touch -d @1000 buffered direct idle")
	const others = "stat -c '%n %y %z' *"
	before := a.Sh(others)
	b.Sh("cat buffered >/dev/null; dd if=direct of=/dev/null bs=4k iflag=direct status=none; sync .")
	for name, read := range map[string]bool{"buffered": true, "direct": true, "idle": false} {
		if at := AccessTime(t, a.On(name)); (at.Unix() != 1000) != read {
			t.Errorf("the atime of %s is %v", name, at)
		}
	}
	if after := a.Sh(others); after != before {
		t.Errorf("reads have changed\n%s\nto\n%s", before, after)
	}
}

// TestSizesWhileFilesAreClosed: a program reads up to the end that another mount has just moved,
// while other programs of its node read and close the file, which moves its atime.
func TestSizesWhileFilesAreClosed(t *testing.T) {
	nodes := NewCluster(t, 2, NoTurns)
	a, b := nodes[0], nodes[1]
	NoError(t, "write", os.WriteFile(a.On("f"), nil, 0o644))
	f, err := os.Open(a.On("f"))
	NoError(t, "open", err)
	defer f.Close()
	Within(t, nodes, 2*CoherenceLimit, func() {
		stop := make(chan struct{})
		var wg sync.WaitGroup
		defer wg.Wait()
		defer close(stop)
		for range 2 {
			wg.Go(func() {
				for {
					select {
					case <-stop:
						return
					case <-time.After(time.Duration(rand.IntN(3000)) * time.Microsecond):
						_, err := os.ReadFile(a.On("f"))
						NoError(t, "read", err)
					}
				}
			})
		}
		wrong, n := 0, 0
		_, rng := Seeded(t)
		buf := make([]byte, 1<<17)
		for end := time.Now().Add(5 * time.Second); time.Now().Before(end); n++ {
			size := rng.IntN(100_000)
			NoError(t, "truncate", os.Truncate(b.On("f"), int64(size)))
			got, err := f.ReadAt(buf, 0)
			if got != size || err != io.EOF {
				wrong++
			}
		}
		t.Log(n, "reads")
		if wrong > 0 {
			t.Errorf("%d of %d reads did not end where the file ends", wrong, n)
		}
	})
}
