// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// Programs are measured as an ordinary user, and get full paths. Linux checks less for root and for
// the owner of a directory, and each check can cost a request.

// userID is the user and the group of these programs.
const userID = 54321

// asUser returns a command line that runs argv as the user.
func asUser(argv ...string) []string {
	return append([]string{"setpriv", fmt.Sprint("--reuid=", userID), fmt.Sprint("--regid=", userID), "--clear-groups"},
		argv...)
}

// callAsUser calls fn on a thread that has the user's rights to files.
func callAsUser(fn func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_, _ = unix.Setfsgid(userID), unix.Setfsuid(userID) // these calls report no failure
	defer func() { _, _ = unix.Setfsuid(os.Geteuid()), unix.Setfsgid(os.Getegid()) }()
	return fn()
}

// openToUser lets f.dir have a path that the user can follow, until undo runs. The directory for
// the figures often lies in a private home.
func (f *figures) openToUser(undo *cleanups) error {
	public, err := os.MkdirTemp("/tmp", "scoutfs-figures-")
	if err != nil {
		return err
	}
	undo.add(func() error { return os.Remove(public) })
	if err := unix.Mount(f.dir, public, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind %s to %s: %w", f.dir, public, err)
	}
	private := f.dir
	f.dir = public
	undo.add(func() error {
		f.dir = private
		return unix.Unmount(public, unix.MNT_DETACH)
	})
	return errors.Join(unix.Mount("", public, "", unix.MS_PRIVATE, ""), os.Chmod(public, 0o755))
}

// makeHome makes a directory of the user below the root of a file system, which stays with root.
func makeHome(root, path string) (home string, _ error) {
	home = filepath.Join(root, path)
	return home, errors.Join(os.Chmod(filepath.Dir(root), 0o755), os.MkdirAll(home, 0o755),
		os.Chown(home, userID, userID))
}

// giveToUser makes the user the owner of trees.
func giveToUser(ctx context.Context, paths ...string) error {
	return runCommand(ctx, append([]string{"chown", "-R", fmt.Sprint(userID, ":", userID)}, paths...)...)
}
