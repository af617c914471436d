// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/block/blocktest"
)

// alone tries to get exclusive use of a device, as mkfs and mount do.
func alone(path string) (free func(), err error) {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_EXCL|unix.O_CLOEXEC, 0)
	return func() { _ = unix.Close(fd) }, err
}

func TestClaim(t *testing.T) {
	dev := loopDevice(t, blocktest.MinSize)
	share := func(path string) *block.Claim {
		t.Helper()
		c, err := block.ShareClaim(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	refused := func(when string) {
		t.Helper()
		if free, err := alone(dev); !errors.Is(err, syscall.EBUSY) {
			free()
			t.Errorf("exclusive use %s: %v", when, err)
		}
	}
	// Containers have nodes of their own.
	node := filepath.Join(t.TempDir(), "node")
	var st unix.Stat_t
	if err := errors.Join(unix.Stat(dev, &st), unix.Mknod(node, unix.S_IFBLK|0o600, int(st.Rdev))); err != nil {
		t.Fatal(err)
	}
	first, second := share(dev), share(node)
	refused("of a claimed device")
	if err := block.ExplainBusy(dev); !errors.Is(err, block.ErrBusy) {
		t.Errorf("claimed device: %v", err)
	}
	if first.TakeOver() || second.TakeOver() || second.Rival() != nil {
		t.Errorf("taken over from a living mount, or a rival: %v", second.Rival())
	}
	if err := first.Close(); err != nil {
		t.Error(err)
	}
	if first.TakeOver() || !second.TakeOver() {
		t.Error("the claim does not pass to the mount that is left")
	}
	refused("after it was taken over")
	third := share(dev)
	if err := second.Close(); err != nil {
		t.Error(err)
	}

	free, err := alone(dev) // before the third one looks again
	if err != nil {
		t.Fatal("exclusive use of a free device: ", err)
	}
	if err := third.Rival(); !errors.Is(err, syscall.EBUSY) || errors.Is(err, block.ErrBusy) ||
		!strings.Contains(err.Error(), dev) {
		t.Errorf("foreign program: %v", err)
	}
	if _, err := block.ShareClaim(dev); !errors.Is(err, syscall.EBUSY) || errors.Is(err, block.ErrBusy) {
		t.Errorf("device of a foreign program: %v", err)
	}
	free()
	if !third.TakeOver() {
		t.Error("not taken after the foreign program has exited")
	}
}

func TestClaimOfPlainFile(t *testing.T) {
	for _, path := range []string{plainFile(t, blocktest.MinSize), filepath.Join(t.TempDir(), "none"), os.DevNull} {
		c, err := block.ShareClaim(path)
		if err != nil || c.TakeOver() || c.Rival() != nil || c.Close() != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
}
