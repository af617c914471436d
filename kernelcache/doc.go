// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package kernelcache keeps what the kernel's FUSE client caches of one mount coherent with the
// rest of the cluster.
//
// The kernel caches pages, attributes and names without a time limit. A cluster lock covers them: the mount
// holds it while the kernel may use its copy, and before the lock goes, the copy is invalidated. Package volume
// decides what to invalidate and when; this package does it. [Cache] sends the notifications, and [Files] serves
// the requests whose replies the kernel caches or trusts.
//
// An invalidation is not enough, since requests and replies are under way at the same time, and the kernel locks
// pages for some of them. These rules cover it:
//
//   - Stale pages (staleread.go). The kernel does not lock the pages of a WRITE. A READ that is served before the
//     WRITE may fill them with the old data. So pages that were read while a WRITE was under way are
//     dropped before its reply.
//   - Locked pages (offlinewait.go). An invalidation waits for pages that the kernel has locked for a request.
//     A request for archived data may wait for hours, so its pages are left out. The request acquires the cluster
//     lock again when it continues.
//   - Sizes (sizereply.go). A read ends at the size that the kernel knows, and the kernel ignores a size that was
//     sent before an invalidation. So the cluster lock of such a reply stays in use until the kernel has the reply, and an
//     invalidation waits until the thread that asked has continued.
//   - Corrected sizes (resize.go). The kernel may still ignore a size, and asks for none before a page fault. So
//     the mount raises the kernel's size by a notification, and lowers it by a stat of its own.
//   - Appends (appendorder.go). The kernel splits a long append into several WRITEs and may send them all at
//     once. They are written in the order of their offsets, at the end that the file has in the cluster.
//   - Readahead (pagewait.go). A READ ahead of the program must not wait for archived data, but one that a
//     thread waits for must. The request does not tell them apart; the state of the thread does.
//   - Deferred reads (deferredread.go). A READ that waits for archived data keeps no goroutine. It is served
//     again from its start when the data is there.
//   - Names (names.go). The kernel drops all names at once. Where a mount point or an overlay depends on a
//     name, the kernel is given no names to keep and looks each one up again. The same holds
//     for the names in directories whose lock other mounts take again and again (contended.go).
//
// Lock order: the methods of Cache that invalidate wait for requests that are being served. Their callers must not hold
// anything that a request for pages of the inode needs. All mutexes here are leaf mutexes.
//
// See doc/locking.md for the cluster's side.
package kernelcache
