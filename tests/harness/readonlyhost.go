// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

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
	return errors.Join(makeWritable("/proc"), makeWritable("/sys"), AllowWrites(os.TempDir()))
}

func makeWritable(mnt string) error {
	return unix.MountSetattr(unix.AT_FDCWD, mnt, unix.AT_RECURSIVE, &unix.MountAttr{Attr_clr: unix.MOUNT_ATTR_RDONLY})
}

// AllowWrites lets this test write below a directory of the host, by its absolute path.
func AllowWrites(dir string) error {
	if err := unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("bind %s: %w", dir, err)
	}
	return makeWritable(dir)
}

// AllowTmp is for a test with programs of systemd, which use /tmp whatever TMPDIR says.
func AllowTmp(t *testing.T) {
	t.Helper()
	NoError(t, "allow writes to /tmp", makeWritable("/tmp"))
}

// AllowGoCache is for a test that compiles.
func AllowGoCache(t *testing.T) {
	t.Helper()
	dir, err := Command(Limit, "go", "env", "GOCACHE")
	NoError(t, "go env", err)
	NoError(t, "allow writes to the cache of Go", AllowWrites(strings.TrimSpace(dir)))
}
