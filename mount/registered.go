// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"log/slog"

	"scoutfs/format"
	"scoutfs/internal/fence/proof"
)

// DefaultRegistryDir is where mounts of this host are registered.
const DefaultRegistryDir = proof.DefaultDir

// FenceSignal tells a mount's daemon to stop writing and to exit, since the server no longer
// counts the mount as a member.
const FenceSignal = proof.FenceSignal

// ErrUnknown says that a registry has no entry of a mount, so that this host can prove nothing
// about it. It matches fs.ErrNotExist.
var ErrUnknown = proof.ErrUnknown

// EndMount makes sure that a mount of this host writes to none of its devices any more. It returns
// nil when that is proven, and otherwise [ErrUnknown] or another error. dir is the registry of the
// host, "" for the default.
func EndMount(ctx context.Context, dir string, rid format.Rid, log *slog.Logger) (err error) {
	return proof.EndMount(ctx, dir, rid, log)
}

// Confirm records an administrator's statement that a mount of another host can write to no device
// any more. dir is as in [EndMount].
func Confirm(dir string, rid format.Rid) error { return proof.Confirm(dir, rid) }

// Releaser lets killed daemons of this host exit that wait in the kernel for their own mount. Its
// field Dir is the registry of the host.
type Releaser proof.Releaser

// Release cuts the connections of all killed daemons that it finds, each once. It blocks for a
// moment if there are any.
func (r *Releaser) Release() { (*proof.Releaser)(r).Release() }

// Process identifies a process for programs of all PID namespaces of its host.
type Process proof.Process

// ThisProcess identifies the calling process.
func ThisProcess() (Process, error) {
	p, err := proof.ThisProcess()
	return Process(p), err
}

// LocalPID is the number that the process has in the PID namespace of the caller, or 0 if it is
// not visible from there. The process may have exited if it is of the same namespace.
func (p Process) LocalPID() int { return proof.Process(p).LocalPID() }

// Lives reports whether the process is visible from here and has not exited.
func (p Process) Lives() bool { return proof.Process(p).Lives() }
