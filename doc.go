// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package scoutfs is the root of ScoutFS in userspace, a clustered POSIX file system for archives.
// The project is a program, cmd/scoutfs, and not a library. This package has no code.
//
// # Interfaces for programs
//
// A program in any language works with a volume through its mount. Besides the POSIX calls it can
// use these interfaces, which doc/reference/interfaces.md specifies and which later releases keep:
//
//   - The commands of scoutfs, with their flags, output and exit codes. See
//     doc/reference/interfaces.md#commands.
//   - The ioctls and xattr tags, which find changed files, release their data and stage it back.
//     See doc/reference/ioctls.md and doc/reference/interfaces.md#xattr-tags.
//   - The status files below /run/scoutfs/sysfs. See doc/reference/interfaces.md#status-tree.
//     Monitoring programs can also read the metrics of doc/guide/monitoring.md.
//
// These interfaces include those of the original ScoutFS kernel module. So a Go program can make
// the ioctls with the original's client, github.com/versity/scoutfs-go, as the example does.
//
// # The Go packages
//
// The other packages of this module are parts of the program, and their names can change in any
// release.
//
// doc/design/architecture.md shows how the packages fit together, and CONTRIBUTING.md says how to
// change them.
package scoutfs
