// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import "scoutfs/internal/host/mountpoint"

// IsMountFlag reports whether opt is a generic option that [Options.Flags] takes.
func IsMountFlag(opt string) bool { return mountpoint.IsFlag(opt) }

// MountFlags are all options for which [IsMountFlag] is true, in order.
func MountFlags() []string { return mountpoint.FlagNames() }

// IsSecurityOption reports whether opt is for SELinux or Smack, which take it out of the options of
// any file system.
func IsSecurityOption(opt string) bool { return mountpoint.IsSecurityOption(opt) }

// Remount gives what is mounted on dir other generic options, those of [Options.Flags]. It loses
// those that are not given again; see [CurrentFlags].
func Remount(dir string, options []string) error { return mountpoint.Remount(dir, options) }

// CurrentFlags are the generic options of what is mounted on dir, a path without symbolic links.
func CurrentFlags(dir string) (options []string) { return mountpoint.CurrentFlags(dir) }

// IsMounted reports whether the mount table names dir as a mount point.
func IsMounted(dir string) bool { return mountpoint.IsMounted(dir) }

// MountType is the type of what is mounted on dir, such as fuse.scoutfs, or "" if nothing is.
func MountType(dir string) (typ string) { return mountpoint.Type(dir) }

// MountDev is the number, MAJOR:MINOR, of the file system that is mounted on dir, a path without
// symbolic links, or "" if nothing is. It is the same in all mount namespaces.
func MountDev(dir string) string { return mountpoint.Dev(dir) }

// MountID is the number of what is mounted on dir. The kernel uses none twice until the next boot.
// Kernels before 6.8 have no such numbers, which is an error. It asks the mount's daemon nothing.
func MountID(dir string) (uint64, error) { return mountpoint.ID(dir) }

// Abort ends the connection of the FUSE mount that has the number id and was mounted on dir. The
// mount stays in place, and all its requests fail. Anything else on dir is left alone, which is an
// error.
func Abort(dir string, id uint64) error { return mountpoint.Abort(dir, id) }

// CheckMountPoint says why nothing can be mounted on dir. It unmounts a dead FUSE mount there. It
// blocks for some seconds if something is mounted there that does not answer.
func CheckMountPoint(dir string) error { return mountpoint.Prepare(dir) }

// UsableMountPoint is [CheckMountPoint] without a change: dead reports a dead FUSE mount on dir.
func UsableMountPoint(dir string) (dead bool, err error) { return mountpoint.Check(dir) }

// IsDead reports whether the daemon of what is mounted on dir has exited. It takes a second at
// most.
func IsDead(dir string) bool { return mountpoint.IsDead(dir) }

// Unmount unmounts whatever is mounted on dir.
func Unmount(dir string, force, lazy bool) error { return mountpoint.Unmount(dir, force, lazy) }

// TimeLimit returns an error that says what to do if the kernel ends mounts whose requests take
// long, and [Mount] cannot prevent that.
func TimeLimit() error { return mountpoint.CheckTimeLimits() }
