// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

// TestArchiverFileLargerThanRoom: the agent releases a file while a read of it waits in the kernel.
func TestArchiverFileLargerThanRoom(t *testing.T) {
	v := NewVolume(t, 32<<30, 64<<20)
	v.Options = "data_prealloc_blocks=1"
	a := NewArchiver(v.Mount())
	a.Do(`setting min_age '"10m"'; rule 'name = "filler"\nno_archive = true'
		random 40M ../want; cp ../want f; A run --now .`)
	a.Agent()
	a.Do(`exec 3<f; A release f; fallocate -l 40M filler
		timeout 50 cmp - ../want <&3; exec 3<&-
		timeout 50 dd if=f iflag=direct bs=3M status=none | cmp - ../want`)
}

func TestArchiverReadOnlyMount(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`random 100000 ../want; cp ../want f; A run --now .; A release f; mount -i -o remount,ro $PWD
		refuses 'No data available' timeout 60 cat f
		refuses 'No data available' timeout 60 dd if=f iflag=direct bs=4k
		refuses 'no agent can serve a read-only mount' A run .
		refuses 'no agent can serve a read-only mount' scoutfs health -p .
		mount -i -o remount,rw $PWD`)
	a.Agent()
	a.Do(`mkdir ../view; unshare -m sh -c 'mount --bind -o ro . ../view; cmp ../view/f ../want'`)
}

// The daemon learns of a remount late, and even later if the mount table has just changed.
func TestArchiverReadWaitsAtRemount(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`random 100000 f; cp f g; A run --now .; A release f g
		refuses 'No data available' timeout 60 cat f & cached=$!
		refuses 'No data available' timeout 60 dd if=g iflag=direct bs=4k & direct=$!
		both_wait() { [ $(scoutfs data-waiting -I 0 -B 0 -p . | wc -l) = 2 ]; }
		soon both_wait; mount -i -o remount,ro $PWD
		wait $cached; wait $direct
		for _ in {1..20}; do
			mount -i -o remount,rw $PWD; mount -i -o remount,ro $PWD
			refuses 'No data available' timeout 60 cat f
		done
		mount -i -o remount,rw $PWD`)
}

// A waiting writer gets the space of a young file, but not that of its own, larger one.
func TestArchiverReleasesYoungFilesForWriter(t *testing.T) {
	v := NewVolume(t, 32<<30, 64<<20)
	v.Options = "enospc_wait_ms=60000"
	a := NewArchiver(v.Mount())
	a.Do(`setting min_age '"10m"'; rule 'name = "filler"\nno_archive = true'
		random 8M own; random 4M other; A run --now .; sync .
		fallocate -l $(df -B1 --output=avail . | tail -1) filler; all releasable own other`)
	a.Agent()
	a.Do(`head -c 1M /dev/zero >> own; soon all released other; says '^0$' scoutfs stat -s offline_blocks own`)
}
