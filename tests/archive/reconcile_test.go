// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

// TestImportMounts has file systems below the source, which come and go.
func TestImportMounts(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`mkdir -p ../nas/{sub,.snapshot} ../disk; mount -t tmpfs t ../disk; mount --bind ../disk ../nas/sub
		trap 'umount -q ../nas/sub ../disk || true' EXIT
		echo 1 > ../nas/top; echo 2 > ../disk/f; echo 3 > ../disk/g; echo 4 > ../nas/.snapshot/f
		says 'snapshots.*--exclude' A import -n ../nas old
		I() { A import --delete --exclude .snapshot "$@" ../nas old; }
		says 'imported 1 file.* 2 excluded' I --one-file-system
		I; A run --now .; says 'switched off; 1 excluded' A status .
		lacks removed I --one-file-system
		umount ../nas/sub; echo stray > ../nas/sub/stray
		for _ in 1 2; do says '2 vanished' I; done
		A run --now .; says 'still needed; 2 absent' A status .; says '^absent .*/old/sub/f' A reconcile .
		says '"can_switch_off": ?false' A status --json .
		mount --bind ../disk ../nas/sub; rm ../disk/g
		says '1 vanished, 1 removed' I
		refuses 'no difference' A reconcile --give-up old
		says 'switched off' A reconcile --keep old/sub/stray
		test "$(echo old/sub/*)" = 'old/sub/f old/sub/stray'`)
}

// TestImportTwoDevices has files that differ only in their devices, like a file and its snapshot.
func TestImportTwoDevices(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`trap 'umount -q ../nas/* || true' EXIT
		for d in ../nas/{a,b}; do
			mkdir -p $d; mount -t tmpfs t $d; echo $d > $d/f; touch -d @1 $d/f; ln $d/f $d/g
		done
		for _ in 1 2; do A import --ignore-ctime ../nas old; done
		test "$(stat -c %h old/?/? | uniq)" = 2; A stage old; diff -r ../nas old`)
}
