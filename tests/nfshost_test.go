// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"testing"
)

// An upgrade must not cut off the clients of a server that has leases on.
func TestUpgradeOfExportNeedsLeasesOff(t *testing.T) {
	v := newVolume(t).mount()
	mustBash(t, fmt.Sprintf(`cd %s; mkdir -p lib/{nfs,scoutfs}; mount --bind /var/lib/scoutfs lib/scoutfs
		printf '%%s\t*(rw)\n' %s/share >lib/nfs/etab; mount --rbind lib /var/lib
		echo 1 >leases; mount --bind leases /proc/sys/fs/leases-enable`, t.TempDir(), v.mnt))
	defer mustBash(t, "umount -l /var/lib /proc/sys/fs/leases-enable")
	v.refusesUpgrade("fs.leases-enable=0")
	mustBash(t, "echo 0 >/proc/sys/fs/leases-enable")
	v.mustUpgrade()
}
