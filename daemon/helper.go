// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/client/rundir"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// IsMountHelper reports whether mount(8) runs the program for the type scoutfs, or for
// one of the types in the mount table. Without a helper of that name mount(8) would run
// libfuse's, which cannot mount volumes.
func IsMountHelper(argv0 string) bool {
	names := []string{"mount.scoutfs", "mount.fuse.scoutfs", "mount.fuseblk.scoutfs"}
	return slices.Contains(names, filepath.Base(argv0))
}

// isRepeatedByMountAll reports whether mount -a asks for a mount that exists. It skips only those
// whose root is "/" in the mount table.
func (p *Program) isRepeatedByMountAll(a *Args) bool {
	if p.caller == nil {
		return false
	}
	m, _ := mountpoint.Top(a.Dir)
	if !rundir.IsVolumeType(m.Type) || m.Root != "/"+fuseconn.TopName || m.Source != rundir.SourceName(a.Data) {
		return false
	}
	args, _ := procfs.Process(os.Getppid()).Args()
	return slices.ContainsFunc(args, allOption.MatchString)
}

// allOption matches the option of mount(8), also behind other letters that take no value.
var allOption = regexp.MustCompile(`^(--all$|-[cfFilnrsvw]*a)`)

// EnterNamespace enters a mount namespace and runs the program again there, as the mount command
// with args. It returns only after an error, and must be called on the first thread.
func EnterNamespace(file string, args []string) error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	fd, err := unix.Open(file, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Unshare(unix.CLONE_FS) // otherwise the kernel refuses a process with threads
	}
	if err == nil {
		err = unix.Setns(fd, unix.CLONE_NEWNS)
	}
	if err != nil {
		return fmt.Errorf("enter mount namespace %s: %w", file, err)
	}
	err = unix.Exec(exe, append(os.Args[:1:1], args...), os.Environ())
	return fmt.Errorf("run %s in mount namespace %s: %w", exe, file, err)
}
