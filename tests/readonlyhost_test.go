// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// ownDirs are empty at the start of each test.
var ownDirs = map[string]string{"/run": "mode=755", "/var/lib/scoutfs": "mode=755", "/dev/shm": "mode=1777"}

// furnishNamespaces gives the new namespaces of a test what the programs need in them.
func furnishNamespaces() error {
	for dir := range ownDirs {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := protectHost(); err != nil {
		return fmt.Errorf("make the host's directories read-only, which needs Linux 5.12: %w", err)
	}
	for dir, options := range ownDirs {
		if strings.HasPrefix(os.TempDir(), dir+"/") {
			continue // a tmpfs would hide the test's files
		}
		if err := unix.Mount("tmpfs", dir, "tmpfs", 0, options); err != nil {
			return fmt.Errorf("mount a tmpfs on %s: %w", dir, err)
		}
	}
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		return fmt.Errorf("ip link set lo up: %w: %s", err, out)
	}
	return nil
}

// protectHost makes all mounts of this namespace read-only, except the kernel's settings and the
// test's temporary directory. Devices can still be written.
func protectHost() error {
	if err := unix.Mount("/tmp", "/tmp", "", unix.MS_BIND|unix.MS_REC, ""); err != nil { // see allowTmp
		return err
	}
	readOnly := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}
	if err := unix.MountSetattr(unix.AT_FDCWD, "/", unix.AT_RECURSIVE, readOnly); err != nil {
		return err
	}
	return errors.Join(makeWritable("/proc"), makeWritable("/sys"), allowWrites(os.TempDir()))
}

func makeWritable(mnt string) error {
	return unix.MountSetattr(unix.AT_FDCWD, mnt, unix.AT_RECURSIVE, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY})
}

// allowWrites lets this test write below a directory of the host, by its absolute path.
func allowWrites(dir string) error {
	if err := unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("bind %s: %w", dir, err)
	}
	return makeWritable(dir)
}

// allowTmp is for a test with programs of systemd, which use /tmp whatever TMPDIR says.
func allowTmp(t *testing.T) {
	t.Helper()
	noError(t, "allow writes to /tmp", makeWritable("/tmp"))
}

// allowGoCache is for a test that compiles.
func allowGoCache(t *testing.T) {
	t.Helper()
	dir, err := command(limit, "go", "env", "GOCACHE")
	noError(t, "go env", err)
	noError(t, "allow writes to the cache of Go", allowWrites(strings.TrimSpace(dir)))
}

func TestHostIsReadOnly(t *testing.T) {
	dirs := []string{"/", ".", "..", "/etc", "/dev", "/tmp", "/var/tmp", "/usr/local", os.TempDir() + "/.."}
	for _, dir := range dirs {
		made, err := os.MkdirTemp(dir, "")
		if !errors.Is(err, unix.EROFS) {
			t.Errorf("a new directory in %s: %v, want EROFS", dir, err)
			os.Remove(made)
		}
	}
}

// A test that starts an emulated machine asks scripts/fetch-kernel for a kernel that its make
// target has fetched before.
func TestKernelOnReadOnlyHost(t *testing.T) {
	out, err := bashIn("..", `
clone=`+t.TempDir()+`
mkdir -p $clone/{programs,scratch/kernels/6.12}
cp -r scripts $clone
for program in qemu-system-x86_64 mkfs.ext4 xz; do ln -s /bin/false $clone/programs/$program; done
PATH=$clone/programs:$PATH
mount --bind -o ro $clone $clone
trap 'umount $clone' EXIT
says "^$clone/scratch/kernels/6.12$" $clone/scripts/fetch-kernel 6.12
refuses 'cannot write to .*/scratch/kernels: run ' $clone/scripts/fetch-kernel 6.1`)
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
