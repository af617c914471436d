// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package filelock makes the locks of flock(2) and fcntl(2) hold on all mounts of a volume.
//
// The leader has a [Server], which decides: it knows the locks of all mounts, and keeps the
// requests that wait. Each mount has a [Client], which knows the locks of its own programs. One
// rule connects them: the server's record of an owner is never weaker than the mount's. So the
// server only adds to what an owner has, and the mount gives a lock up first and reports that
// afterwards. A report never undoes a grant that the mount had not yet received. A new server gets
// its table from the mounts.
//
// The server can delegate a file to a mount, which then grants the free locks of that file without
// a message. The delegation replaces the server's record of these locks. The mount returns it
// before any conflict is decided, so only the server has waiting requests and looks for deadlocks.
//
// Under a leader without file locks, a client refuses new locks.
//
// Lock order: Client.mu, then the mutexes of the [Link] and of the functions given to [Call.Then].
//
// See doc/reference/protocol.md#file-locks.
package filelock
