// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package archive is the manager behind `scoutfs archive`: it copies files to directories and
// buckets, releases and recalls their data, and rebuilds a volume from the copies. It wires the
// parts that doc/design/architecture.md#the-archiver lists.
//
//	meta_seq index -> scan -> queue -> examine -> write an object -> read back -> record in xattrs -> release
//	DATA_WAITING, stage requests -> sort by object -> fetch -> compare -> stage
//	a view of all inodes -> dump;  newest dump + indexes of newer objects -> restore
//
// There is no database. A file's copies are in its xattrs, work is in a queue in the volume, and
// objects describe themselves (package container).
//
// # Why nothing is lost
//
// Agents divide the work, but a paused agent may go on after another one took over, so no rule
// depends on exclusion:
//
//   - Each copy has an xattr of its own, whose name has the data version. A late agent cannot
//     overwrite a newer record.
//   - A release names the version that the verified copies have, and follows their records in the
//     same inode, so no commit has the release without them.
//   - An intent is committed before an object with entries is written, and removed after the
//     records. Any agent can finish an intent.
//   - An object is deleted only if it had no intent before a walk of all inodes began, and that
//     walk has found no use for it. It must also be covered by a dump that is older than
//     keep_deleted, and be unused in that dump and all later ones, unless the destination is too
//     full for a dump.
//   - A file drops an expired copy only after its remaining copies were checked. The copy is marked
//     as leaving first, and a leaving copy never counts as a remaining one.
//   - A head is written after all its segments. A segment is deleted only if no draft, intent or
//     head names its set, and these are listed in the order in which they appear.
//   - A view only proposes a release or a copy, and the mount decides. A dump opens its view after
//     all mounts have committed what they had changed when the dump took its sequence number.
//   - A repack records the objects that it is about to delete before it checks for an undelete, and
//     an undelete gives no such object to a file.
//   - Only the volume that owns a destination writes to it or deletes from it.
//   - Each object and dump is announced in the volume, and committed, before it is written. A
//     volume that finds one that it has not announced neither writes, deletes nor releases.
//   - A key is saved outside the volume, and recorded in a destination, before it encrypts an
//     object there. A process that lacks a recorded key does not write, delete or release.
//   - One version of a file has one checksum. Online data that lacks the checksum of its copies is
//     neither copied nor released.
//   - A byte is staged only after a checksum has confirmed it: that of its copy, or that of its
//     piece in a table whose checksum is in the record of the copy.
//   - The first read of an imported file has no checksum to compare. Its bytes count only if the
//     source shows the stamp of the import before and after the read.
//   - On its way to stage a file or to fail its waiters, an agent makes no call that can wait for a
//     waiter or for a lease, unless it gives that call up after a time.
package archive
