// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"

	"scoutfs/block"
	"scoutfs/host/procfs"
)

// Under a memory limit, the caches get this part of it by default. The rest is for the buffers of
// requests, for garbage, and for the other processes of the cgroup.
const (
	cacheShare     = 4
	leastCacheMiB  = 8
	normalCacheMiB = 2 * block.DefaultBudget >> 20
)

// cacheMiB returns the size of the caches, or 0 for the default of package mount. The flag
// --cache-size comes before the mount option.
func (d *Daemon) cacheMiB() uint64 {
	if given := cmp.Or(uint64(d.args.CacheMiB), d.opts.CacheSizeMB); given != 0 {
		return given
	}
	limit := procfs.MemoryLimit()
	size := cacheMiBWithin(limit)
	if size != 0 {
		d.log.Info("the caches are smaller than usual because of the cgroup's memory limit",
			"limit_mb", limit>>20, "cache_size_mb", size)
	}
	return size
}

// cacheMiBWithin returns the default size under a memory limit in bytes, or 0 if the usual size
// fits.
func cacheMiBWithin(limit uint64) uint64 {
	if size := limit >> 20 / cacheShare; size < normalCacheMiB {
		return max(size, leastCacheMiB)
	}
	return 0
}
