// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package kernelcache connects the kernel's FUSE client to the rules that keep its caches coherent
// with the rest of the cluster. The comment of package scoutfs/volume/coherence states the
// rules.
//
// [Cache] sends their notifications, and [Files] serves the requests whose replies the kernel
// caches or trusts. This package also has the parts that depend on the state of threads in /proc:
//
//   - Sizes (sizereply.go). The cluster lock of a reply with a size stays in use until the kernel
//     has the reply.
//   - Readahead (pagewait.go). A READ ahead of the application must not wait for offline data, but
//     one that a thread waits for must. Only the state of the thread tells them apart.
//   - Deferred reads (deferredread.go). A READ that waits for offline data keeps no goroutine. It
//     is served again from its start when the data is there.
//   - Own calls (ownfile.go). The daemon opens inodes of its own mount, looks at the kernel's copy
//     of their attributes, and changes that copy. The requests for these calls wait for no cluster
//     lock and no device, except for [opener.LookUp] and [opener.MoveName].
//
// Lock order: the methods of Cache that invalidate wait for requests that are being served. Their
// callers must not hold anything that a request for pages of the inode needs. All mutexes here are
// leaf mutexes.
package kernelcache
