// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package coherence has the rules that keep the kernel's caches of one mount coherent with the rest
// of the cluster.
//
// The kernel caches pages and attributes without a time limit, and a cluster lock covers
// them. [Rules] decides what the kernel has to drop or to be told. Package volume calls it, through
// one [Call] for each operation. [Cache] carries these decisions out while requests are under way,
// and package kernelcache calls it for each of them. Neither makes a system call:
//
//	volume ---> Rules ---Kernel---> Cache -------Conn--------> the kernel
//	                                  ^                            |
//	                                  '------- kernelcache <-------' requests
//
// # Invariants
//
//  1. A reader sees only bytes that the file had during its call.
//  2. After a revocation, the kernel uses no page, attribute, name or listing of the lock.
//  3. A mapping gives no SIGBUS inside a size that a finished call has made or reported.
//  4. No store to a mapped page is lost, and no write stores other bytes than its own.
//  5. No notification waits for a request that waits for the notification.
//  6. Every revocation finishes, whatever applications do.
//  7. After a stat or a file lock, the kernel has the size, the mode and the owner of the inode.
//
// doc/design/locking.md#what-the-page-cache-cannot-promise lists the exceptions that the kernel
// imposes, and durations.go has all time limits.
//
// # Rules
//
//   - Known inodes (refs.go, stale.go, latereply.go). Each reply that gives the kernel an inode
//     adds a reference under the lock. A revocation invalidates the inodes with references that a
//     call has used since the last one, and repeats that until the kernel has taken the reply.
//   - Order (revocation.go). A revocation drops attributes and pages, and then waits
//     for writeback. It serves requests for pages under the old mode, and drops what they brought.
//     After too many of them it shuts and seals the inode, and further requests wait.
//   - Writable pages (writers.go). While an inode has a writable handle, the kernel has pages of it
//     only under W. So a revocation of R drops no pages of such an inode.
//   - Kept pages (keptpages.go). A revocation leaves the pages of closed files in the kernel. The
//     next OPEN drops them if the file has changed.
//   - Locked pages (offlinewait.go, pagegate.go). An invalidation waits for locked pages, except
//     for those of requests that wait without a lock. Such a request acquires the lock again.
//   - Failed pages (failedpages.go). Pages whose readahead has met offline data are dropped when
//     the first of them has arrived, so that the kernel does not read each of them alone.
//   - Stale pages (staleread.go, bypass.go, redrop.go, write.go). The kernel does not lock the
//     pages of a WRITE. So pages that were read while it was under way are dropped before its
//     reply, and until then the kernel must not learn the size that it gives the file.
//   - Greater sizes (announce.go, growth.go, sizes.go). The kernel may ignore the size in a reply,
//     and asks for none before a page fault. So a notification raises its size before a call that
//     adds a page returns on another mount, and before a reply on which a read or a mapping relies.
//     That includes each READ with data behind that size, which the kernel would clear.
//   - Smaller sizes, modes and owners (doubt.go, ownstat.go). Only a reply can bring them. So
//     before it answers about an inode whose copy in the kernel may be wrong, the daemon calls stat
//     itself.
//   - Cleared pages (clearedwrite.go). That stat clears the end of a page, so writes wait for it.
//   - Appends (appendorder.go). The WRITEs of one append go to the end that the file has in the
//     cluster, in the order of their offsets.
//   - Overlong files (overlong.go). A write can bring back a size that another mount has cut. So a
//     READ that ends early waits until the kernel's copy shows that the write has returned.
//   - Hidden changes (askers.go). A reply with attributes from before a change of the same mount is
//     not cached, or the change makes the kernel ignore it.
//   - Names (names.go, nameexpiry.go). The kernel keeps names only while the volume has one mount.
//     They expire before a second mount gets a lock.
//   - Leases (namelease.go, namechange.go). In a cluster it gets the names of directories for a
//     moment. The first GETATTR of the parent after a revocation waits until wrong ones are gone.
//   - Listings (listings.go). One handle of a directory at a time uses the kernel's cached listing.
//     It is dropped with the attributes, and before its last reply if the directory has changed.
//
// The tests have a model of the kernel's side. They run this code in all orders of events, and
// check the invariants. See doc/design/testing.md#the-model-of-the-kernels-caches.
//
// Lock order: a turn of a revocation's drops or of a group's updates of sizes is held while the
// kernel blocks. All mutexes are leaf mutexes.
package coherence
