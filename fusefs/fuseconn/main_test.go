// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/host/mountpoint"
)

func TestMain(m *testing.M) {
	mountpoint.WaitForHostLocks()
	slog.SetLogLoggerLevel(slog.LevelWarn)
	var err error
	if dir := os.Getenv(serverEnv); dir != "" {
		err = serveUntilKilled(dir)
	} else if err = enterNamespace(); err == nil {
		os.Exit(m.Run())
	}
	fmt.Fprintln(os.Stderr, "fuseconn.test:", err)
	os.Exit(1)
}

const namespaceEnv = "FUSECONN_TEST_NAMESPACE"

// enterNamespace starts this program again in a mount namespace of its own. Any process that makes
// a namespace gets a copy of each mount of its old one. Such a copy of a test's mount would keep
// the connection open after the unmount, so Serve would not return.
func enterNamespace() error {
	if os.Getenv(namespaceEnv) != "" {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	runtime.LockOSThread() // only this thread enters, and the exec ends the others
	defer runtime.UnlockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNS); err == unix.EPERM {
		return nil // this process cannot mount either
	} else if err != nil {
		return fmt.Errorf("make a mount namespace: %w", err)
	}
	// EINVAL: the root directory is not a mount point, as in a chroot.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil && err != unix.EINVAL {
		return fmt.Errorf("make the mounts private: %w", err)
	}
	return unix.Exec(program, os.Args, append(os.Environ(), namespaceEnv+"=1"))
}
