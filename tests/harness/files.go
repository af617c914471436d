// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
)

const (
	PageSize = 4096
	TornSize = 512 // a write that a crash interrupts is done in pieces of this size

	MaxNodes = 80      // of an actor's tree
	MaxFile  = 400_000 // bytes
)

// BlocksOf returns how many pages n bytes take.
func BlocksOf(n int) int { return (n + PageSize - 1) / PageSize }

// Fsync syncs a file or a directory.
func Fsync(path string) error { return WithFile(path, unix.O_RDONLY, unix.Fsync) }

// WithFile calls fn while a file is open.
func WithFile(path string, flags int, fn func(fd int) error) error {
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return err
	}
	err = fn(fd)
	if cerr := unix.Close(fd); err == nil {
		err = cerr
	}
	return err
}

// Pwrite writes all of data, from memory that O_DIRECT accepts.
func Pwrite(fd int, data []byte, off int) error {
	mem, err := unix.Mmap(-1, 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return err
	}
	defer unix.Munmap(mem)
	copy(mem, data)
	n, err := unix.Pwrite(fd, mem, int64(off))
	if err == nil && n < len(data) {
		err = fmt.Errorf("wrote only %d of %d", n, len(data))
	}
	return err
}

// OfflineWait starts a command on v that needs offline data, and returns when the command waits.
// The command is ended with the test.
func (v *Volume) OfflineWait(script string) (ended <-chan error) {
	v.T.Helper()
	c := exec.Command("sh", "-c", "exec "+script)
	c.Dir = v.Mnt
	if err := c.Start(); err != nil {
		v.T.Fatal(err)
	}
	end, gone := make(chan error, 1), make(chan struct{})
	go func() {
		end <- c.Wait()
		close(gone)
	}()
	v.T.Cleanup(func() {
		_ = c.Process.Signal(syscall.SIGTERM)
		<-gone
	})
	select {
	case err := <-end:
		v.T.Fatalf("%s did not wait for offline data: %v", script, err)
	case <-time.After(300 * time.Millisecond):
	}
	return end
}

// AccessTime is when a file was last read, as programs see it.
func AccessTime(t *testing.T, path string) time.Time {
	t.Helper()
	var st unix.Stat_t
	NoError(t, "stat", unix.Lstat(path, &st))
	return time.Unix(st.Atim.Unix())
}

// These tests cover the caches of the kernels of several mounts, and the revocation of a lock
// while requests of a mount's kernel wait: see doc/design/locking.md#cluster-locks. Each has a time
// limit, since errors here cause hangs.

const CoherenceLimit = time.Minute

// NoTurns makes a busy mount give a lock up at once, for tests that need many revocations.
const NoTurns = "lock_turn_ms=0"

// On is the path of a file on a node.
func (v *Volume) On(name string) string { return filepath.Join(v.Mnt, name) }

// NoError reports an error without ending the goroutine.
func NoError(t *testing.T, what string, err error) bool {
	t.Helper()
	if err != nil {
		t.Errorf("%s: %v", what, err)
	}
	return err == nil
}

// LocalFS mounts an ext4 of its own.
func LocalFS(t *testing.T) string {
	t.Helper()
	dir := OpenDir(t)
	img, mnt := filepath.Join(dir, "ext4"), filepath.Join(dir, "mnt")
	script := fmt.Sprintf("truncate -s 1G %[1]s && mkfs.ext4 -q -O ea_inode %[1]s && mkdir %[2]s && mount -o "+
		"loop,nodev,noatime %[1]s %[2]s", img, mnt)
	if out, err := Command(Limit, "sh", "-c", script); err != nil {
		t.Fatalf("ext4: %v %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := Command(Limit, "umount", mnt); err != nil {
			t.Errorf("%v %s", err, out)
		}
	})
	return mnt
}

// KernelBefore reports whether the version of Linux is older than the given one.
func KernelBefore(major, minor int) bool {
	var u unix.Utsname
	var a, b int
	_ = unix.Uname(&u)
	if _, err := fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &a, &b); err != nil {
		panic("cannot read the version of the kernel: " + err.Error())
	}
	return a < major || a == major && b < minor
}

// Interrupted makes a system call on a thread that gets signals, which the Go runtime
// handles, until the call ends.
func Interrupted(call func() (int, error)) (n int, err error) {
	thread, done := make(chan int), make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		thread <- unix.Gettid()
		n, err = call()
	}()
	tid := <-thread
	for {
		select {
		case <-done:
			return n, err
		case <-time.After(10 * time.Millisecond):
			_ = unix.Tgkill(os.Getpid(), tid, unix.SIGURG)
		}
	}
}

// Attempt is how an ioctl is called.
type Attempt struct {
	V     *Volume
	Name  string // of the file
	Flags int    // of open
	Uid   int    // of the caller
	Bad   bool   // the address of the argument
}

// DataVersion returns the data version of a file on a mount.
func DataVersion(t *testing.T, v *Volume, name string) uint64 {
	t.Helper()
	a := format.IocAttrX{Mask: format.IocAttrDataVersion}
	NoError(t, "data version", WithFile(v.On(name), unix.O_RDONLY, func(fd int) error {
		_, err := Ioctl(fd, format.IocGetAttrX, &a)
		return err
	}))
	return a.DataVersion
}

// ReleaseRange releases n bytes of a file by the ioctl.
func ReleaseRange(t *testing.T, v *Volume, name string, off, n uint64) error {
	t.Helper()
	a := format.IocReleaseArgs{Offset: off, Length: n, DataVersion: DataVersion(t, v, name)}
	return WithFile(v.On(name), unix.O_RDWR, func(fd int) error {
		_, err := Ioctl(fd, format.IocRelease, &a)
		return err
	})
}

// MustSucceed ends the test after an error.
func MustSucceed(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// HasMode checks the permissions of a file without ending the goroutine.
func HasMode(t *testing.T, path string, want os.FileMode) {
	t.Helper()
	if st, err := os.Stat(path); NoError(t, "stat", err) && st.Mode().Perm() != want {
		t.Errorf("%s has the mode %v, want %v", path, st.Mode().Perm(), want)
	}
}

const (
	SomeUser     = 1000
	FileCaps     = "security.capability"
	SomeFileCaps = "\x01\x00\x00\x02\x00\x20\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
)

// AclFor returns an ACL that lets all users write, and gives perm to one user or group.
func AclFor(tag, perm uint16, id uint32) []byte {
	type entry struct {
		Tag, Perm uint16
		ID        uint32
	}
	const none = 1<<32 - 1
	list := []entry{{1, 6, none}, {4, 2, none}, {0x10, 6, none}, {0x20, 2, none}, {tag, perm, id}}
	slices.SortFunc(list, func(a, b entry) int { return int(a.Tag) - int(b.Tag) })
	b, _ := binary.Append([]byte{2, 0, 0, 0}, binary.LittleEndian, list)
	return b
}

// Write makes a file with a text.
func Write(t *testing.T, path, data string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(data), 0o644); err != nil {
		t.Fatal(err)
	}
}

// WantErr fails the test unless err matches want.
func WantErr(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

// GoRoot returns the folder of the Go installation, which has many source files to copy.
func GoRoot(t *testing.T) string {
	t.Helper()
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatalf("go env GOROOT: %v", err)
	}
	return strings.TrimSpace(string(out))
}

// FirstDifference returns the first line in which two texts differ.
func FirstDifference(want, got string) string {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	for i := range min(len(w), len(g)) {
		if w[i] != g[i] {
			return "want " + w[i] + "\n got " + g[i]
		}
	}
	return "one has more lines"
}

// usage is the usage of a device in the output of df, in its blocks.
type usage struct{ Total, Used, Free uint64 }

// Df is the usage of the metadata and the data device.
func (v *Volume) Df() (lines [2]usage) {
	v.T.Helper()
	if err := json.Unmarshal([]byte(v.Must("df", "--json", "-p", v.Mnt)), &lines); err != nil {
		v.T.Fatal(err)
	}
	for i, l := range lines {
		if l.Used+l.Free != l.Total {
			v.T.Errorf("df, line %d: %+v", i, l)
		}
	}
	return lines
}

// AsyncWrite writes like libaio, and returns the length or the error.
func AsyncWrite(t *testing.T, f *os.File, data []byte, off int64) (int64, error) {
	t.Helper()
	return AsyncWriteWith(t, int(f.Fd()), data, off, 0)
}

// FillAndWait fills the volume, 1 GiB of it with the file ballast, and lets later writers wait.
// Each of them has to need more than the 2 MiB that a mount may have left. It returns the path
// of the status file that counts them.
func (v *Volume) FillAndWait() (waiters string) {
	v.T.Helper()
	// The second attempt takes what a slow mount has given back too late for the first.
	v.Sh("fallocate -l 1G ballast; for _ in 1 2; do refuses 'No space' fallocate -l 1T rest; done")
	if err := v.Set("mount_options/enospc_wait_ms", "600000"); err != nil {
		v.T.Fatal(err)
	}
	return v.Status("space_waiters")
}

// Client opens the mount for ioctls until the test ends.
func (v *Volume) Client() *client.Mount {
	v.T.Helper()
	m, err := client.Open(v.Mnt)
	if err != nil {
		v.T.Fatal(err)
	}
	v.T.Cleanup(m.Close)
	return m
}

// DropWeak makes the next reads of totals and index see the newest commits.
func (v *Volume) DropWeak() {
	v.T.Helper()
	if err := os.WriteFile(strings.Replace(v.Status("drop_weak_item_cache"), "/sysfs/", "/debugfs/", 1),
		[]byte("1"), 0); err != nil {
		v.T.Fatal(err)
	}
}
