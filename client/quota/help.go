// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

// The help texts of the commands.
const (
	ProjectHelp = `Limit the space and the inodes of a directory and all below it, like a project quota of
XFS. A write beyond the limit fails with "Disk quota exceeded" on every mount, also for
root. df shows the limit as the size of the directory's file system, to every user.

The commands need root and format version 2. Upgrade all mounts first: an older one does
not count what it writes.`

	SetHelp = `Make DIR a project, or change its limits. A limit that is not given stays, and none or 0
removes one. --limit applies to the blocks on the data device, so a released file needs no
room. --total applies to online and offline data together, so a release gives no room back.
The first call counts the existing files while they are in use, and gives each the
project's number. If it is interrupted, the same command continues.`

	ShowHelp = `Print the usage and the limits of the project that DIR is in.

` + stateHelp

	ListHelp = `Print the usage and the limits of all projects. Paths start at the root of the volume.

` + stateHelp

	stateHelp = `STATE is one of these:

  counted     the limits hold
  unfinished  the files are not all counted: wait for the count, or run project recount
  no-rules    the quota rules were deleted: run project set with a limit

The fields of --json are project, path, bytes, limit, total_bytes, total_limit, inodes,
inode_limit and state. A limit of 0 stands for none.`

	RecountHelp = `Count all files of the project DIR again, while they are in use. That is needed after a
mount of the original has changed the tree, and after a salvage.`

	RemoveHelp = `Delete the limits of the project DIR, and stop counting its files. If DIR is inside another
project, they count for that one. With --id, delete the limits of a project whose
directory was removed; DIR is then any directory of the volume.`
)
