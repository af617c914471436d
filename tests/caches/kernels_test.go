// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// A mount replaces a file after another mount has used its name: later reads and appends of the
// other mount use the new file.
func TestReplacedElsewhere(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	Within(t, nodes, CoherenceLimit, func() {
		reads := func(v *Volume, want string) {
			t.Helper()
			if got, err := os.ReadFile(v.On("conf")); err != nil || string(got) != want {
				t.Errorf("%s has %q, want %q: %v", v.On("conf"), got, want, err)
			}
		}
		NoError(t, "write", os.WriteFile(a.On("conf"), []byte("old\n"), 0o644))
		reads(a, "old\n")
		NoError(t, "write", os.WriteFile(b.On("conf.new"), []byte("new\n"), 0o644))
		NoError(t, "rename", os.Rename(b.On("conf.new"), b.On("conf")))
		reads(a, "new\n")
		f, err := os.OpenFile(a.On("conf"), os.O_WRONLY|os.O_APPEND, 0)
		if NoError(t, "open", err) {
			_, err = f.WriteString("important\n")
			NoError(t, "append", err)
			NoError(t, "close", f.Close())
		}
		reads(b, "new\nimportant\n")
		NoError(t, "remove", os.Remove(b.On("conf")))
		if _, err := os.ReadFile(a.On("conf")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a file that was removed elsewhere: %v", err)
		}
	})
}

// Users may write to and truncate set-user-id files of other users, which clears the bit.
func TestWriteToSetuid(t *testing.T) {
	v := NewVolume(t).Mount()
	const mode = 0o666 | os.ModeSetuid
	for name, change := range map[string]func(path string) error{
		"write": func(path string) error {
			f, err := os.OpenFile(path, os.O_RDWR, 0)
			if err == nil {
				_, err = f.WriteAt([]byte("x"), 0)
			}
			return errors.Join(err, f.Close())
		},
		"append": func(path string) error {
			f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
			if err == nil {
				_, err = f.Write([]byte("x"))
			}
			return errors.Join(err, f.Close())
		},
		"truncate": func(path string) error { return os.Truncate(path, 2) },
	} {
		path := v.On(name)
		NoError(t, "write", os.WriteFile(path, []byte("text"), 0o666))
		NoError(t, "chmod", os.Chmod(path, mode))
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			runtime.LockOSThread() // without unlock: the thread ends with its user
			NoError(t, "setfsuid", unix.Setfsuid(1000))
			NoError(t, name, change(path))
			if err := os.Chmod(path, 0o666); !errors.Is(err, unix.EPERM) {
				t.Errorf("chmod by another user: %v", err)
			}
		}()
		<-ended
		if st, err := os.Stat(path); err != nil || st.Mode() != 0o666 {
			t.Errorf("mode after %s by another user: %v %v", name, st.Mode(), err)
		}
	}
}

// Some kernels end FUSE mounts whose requests take long; a mount must be able to wait all the
// same. The kernel needs half a minute for that, so the test only runs in guests.
func TestTimeLimitOfHost(t *testing.T) {
	const limit = "/proc/sys/fs/fuse/default_request_timeout"
	if _, err := os.Stat(limit); err != nil || !Emulated {
		t.Skip("no guest with Linux 6.15 or later: make suite NAME=kernels")
	}
	v := NewVolume(t)
	if err := os.WriteFile(limit, []byte("15\n"), 0); err != nil {
		t.Fatal(err)
	}
	v.Mount()
	if got, err := os.ReadFile(limit); err != nil || string(got) != "15\n" {
		t.Errorf("%s is %q after a mount: %v", limit, got, err)
	}
	NoError(t, "stop the daemon", unix.Kill(v.PID(), unix.SIGSTOP))
	time.AfterFunc(40*time.Second, func() { NoError(t, "continue the daemon", unix.Kill(v.PID(), unix.SIGCONT)) })
	if _, err := os.Stat(v.On("none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a request that waited: %v", err)
	}
	NoError(t, "write", os.WriteFile(v.On("f"), nil, 0o644))
}

// Data written through a handle that bypasses the kernel's page cache is visible to programs that
// use the cache, also through mappings. Such a handle can be mapped itself, but not for stores
// before Linux 6.6. Before Linux 5.14, the readers of a log bypass the cache too.
func TestPastThePages(t *testing.T) {
	v := NewVolume(t).Mount()
	path := v.On("f")
	NoError(t, "write", os.WriteFile(path, bytes.Repeat([]byte("old "), 2048), 0o644))
	for name, flags := range map[string]int{"O_DIRECT": unix.O_DIRECT, "O_APPEND": unix.O_APPEND} {
		if _, err := os.ReadFile(path); err != nil { // now the kernel has the pages
			t.Fatal(err)
		}
		f, err := os.OpenFile(path, os.O_RDWR|flags, 0)
		if err != nil {
			t.Fatal(err)
		}
		page, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON) // aligned
		if err != nil {
			t.Fatal(err)
		}
		copy(page, name)
		time.Sleep(100 * time.Millisecond) // otherwise the kernel would use the pages that were just read
		_, err = f.Write(page)
		NoError(t, "write with "+name, err)
		if got, err := os.ReadFile(path); err != nil || !bytes.Contains(got, []byte(name)) {
			t.Errorf("%d bytes without those that were written with %s: %v", len(got), name, err)
		}
		for _, m := range []struct {
			open, protection int
			refused          bool
		}{
			{os.O_RDWR, unix.PROT_READ | unix.PROT_WRITE, KernelBefore(6, 6)},
			{os.O_RDONLY, unix.PROT_READ, flags == unix.O_APPEND && KernelBefore(5, 16)},
		} {
			fd, err := unix.Open(path, m.open|flags, 0)
			if err != nil {
				t.Fatal(err)
			}
			mem, err := unix.Mmap(fd, 0, 4096, m.protection, unix.MAP_SHARED)
			if (err == unix.ENODEV) != m.refused || err != nil && err != unix.ENODEV {
				t.Errorf("shared mapping of a file opened with %s and %#x: %v", name, m.open, err)
			}
			if err == nil {
				NoError(t, "unmap", unix.Munmap(mem))
			}
			NoError(t, "close", unix.Close(fd))
		}
		NoError(t, "unmap", unix.Munmap(page))
		NoError(t, "close", f.Close())
	}
}

// A mount works where the host forbids io_uring. The setting affects the whole host, so the test
// only runs in guests.
func TestWithoutIOUring(t *testing.T) {
	const forbid = "/proc/sys/kernel/io_uring_disabled"
	if _, err := os.Stat(forbid); err != nil || !Emulated {
		t.Skip("no guest with Linux 6.6 or later: make suite NAME=kernels")
	}
	if err := os.WriteFile(forbid, []byte("2"), 0); err != nil {
		t.Fatal(err)
	}
	defer func() { NoError(t, "allow io_uring again", os.WriteFile(forbid, []byte("0"), 0)) }()
	v := NewVolume(t).Mount()
	data := bytes.Repeat([]byte("text"), 1<<16)
	NoError(t, "write", os.WriteFile(v.On("f"), data, 0o644))
	NoError(t, "fsync", Fsync(v.On("f")))
	v.Kill()
	v.Mount()
	if got, err := os.ReadFile(v.On("f")); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes after a crash, want %d: %v", len(got), len(data), err)
	}
}

// The mount warns of nopagecache exactly if reads still fill the page cache.
func TestNoPageCacheWarning(t *testing.T) {
	v := NewVolume(t)
	v.Options = "nopagecache"
	said := v.Must(v.MountArgs()...)
	v.Sh("head -c 4096 /dev/zero > f; cat f > /dev/null")
	f, err := os.Open(v.On("f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var pages unix.Cachestat_t
	err = unix.Cachestat(uint(f.Fd()), new(unix.CachestatRange), &pages, 0)
	isIgnored := KernelBefore(6, 6)
	if err != unix.ENOSYS && (err != nil || isIgnored != (pages.Cache > 0)) { // cachestat needs Linux 6.5
		t.Errorf("the file has %d cached pages: %v", pages.Cache, err)
	}
	for _, text := range []string{said, v.Log()} {
		if strings.Contains(text, "reads ignore nopagecache") != isIgnored {
			t.Errorf("the option is ignored: %t; but the mount says %q", isIgnored, text)
		}
	}
}
