// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/fusefs/kernelcache"
)

// caching says whether the reads and writes of a handle pass through the kernel's page cache. It is
// stored in the handle, in bits that no flag of open(2) has. Handles outlast an upgrade, so the
// values must not change.
type caching uint32

const (
	cached        caching = 0
	direct        caching = 1 << 30 // only mappings use the page cache
	directOffline caching = 1 << 31 // direct, for a writer of a file that had offline data when it was opened
)

func (c caching) storeIn(flags uint32) uint32 { return flags&^uint32(direct|directOffline) | uint32(c) }

// opening has all facts that decide the [caching] of a new handle.
type opening struct {
	flags       uint32 // the flags of open(2)
	minor       uint32 // the kernel's version of the FUSE protocol
	noPageCache bool   // the mount has that option
	creates     bool   // the call has created the file
	isOffline   bool   // the file has offline data
	hasHoles    bool   // the file has holes
	isMappable  bool   // this handle or another one on this mount is open with O_RDWR
	isExport    bool   // the mount has the option export
	isLog       bool   // a program on this mount has the file open with O_APPEND
	isSharedLog bool   // another mount may be appending records to it
}

// chooseCaching returns the mode of a new handle, and the reason for it.
func chooseCaching(o opening) (mode caching, reason string) {
	writes := writable(o.flags)
	// A cached handle would give wrong results in these cases.
	switch {
	case writes && o.isOffline:
		return directOffline, "a write that waits for a recall must keep no page locked"
	case writes && o.flags&syscall.O_APPEND != 0:
		return direct, "Linux appends at the size that it has cached, which another mount may have changed"
	case writes && o.flags&syscall.O_DIRECT != 0:
		return direct, "after a failed direct write, Linux would cut the file to the size that it has cached"
	case !writes && o.isLog && o.minor <= kernelcache.RelookupMinor:
		return direct, "Linux before 5.14 reads zeros from a dropped page, and Red Hat 8 reports the FUSE of 5.14"
	}
	// The remaining reasons do not justify a failure of mmap.
	switch {
	case o.minor < kernelcache.BypassMinor:
		return cached, "Linux before 6.6 refuses shared mappings of a file that bypasses the page cache"
	case o.noPageCache:
		return direct, "the mount has the option nopagecache"
	case o.isMappable && (o.isOffline || o.hasHoles):
		return direct, "a cached page could be mapped, so it would need the whole file online, and a block for a hole"
	case o.isExport && o.isOffline:
		return direct, "a writer would wait without a limit for the page that a waiting reader keeps locked"
	case o.flags&(syscall.O_APPEND|syscall.O_DIRECT) != 0:
		return direct, "the reader has O_DIRECT or O_APPEND"
	case !writes && (o.isLog || o.isSharedLog):
		return direct, "an append can overtake a cached read"
	case o.creates && o.flags&syscall.O_ACCMODE == syscall.O_WRONLY:
		return direct, "Linux then neither asks for the new file's capabilities nor splits a write inside of a page"
	}
	return cached, "the cluster lock covers the pages"
}

// Warning returns a line for the administrator if this kernel makes the file system ignore one of
// its [Options], and "" otherwise.
func (f *FS) Warning() string {
	mode, reason := chooseCaching(opening{flags: syscall.O_RDONLY, minor: f.kernel.Minor(), noPageCache: true})
	if !f.opts.NoPageCache || mode != cached {
		return ""
	}
	return "reads ignore nopagecache, and can return zeros while a file's size changes, because " + reason +
		": use a newer kernel, or read with O_DIRECT"
}

// bypass reports whether the reads and writes of a handle with these flags bypass the page cache.
// Releases up to 0.4 store no mode in a handle with O_APPEND or O_DIRECT.
func bypass(flags uint32) bool {
	return flags&(syscall.O_APPEND|syscall.O_DIRECT|uint32(direct|directOffline)) != 0
}

// writeBypasses also knows of O_DIRECT that was set on an open file. The kernel may still use its
// pages for such a write, and then names no owner.
func writeBypasses(in *fuse.WriteIn) bool {
	return bypass(uint32(in.Fh)) || in.Flags&syscall.O_DIRECT != 0 && in.WriteFlags&fuse.WRITE_LOCKOWNER != 0
}
