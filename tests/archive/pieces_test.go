// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

// TestArchiverPiecesAndManifest: the second of three pieces is damaged in both copies.
func TestArchiverPiecesAndManifest(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`
		sed -i 's/^copies = /fixity = "sha256"\n&/' $policy
		mkdir d; random 9000000 d/big; cp d/big ../big; touch d/empty; echo odd > $'d/a\\b\nc\xff\x01'
		find d -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum > ../want
		A run --now .; A release d; A manifest d | cmp - ../want; all released d/big
		echo new > d/new; refuses 'd/new' A manifest d
		for to in copy1 copy2; do
			at=$(( $(copy $to d/big | cut -d' ' -f2) + 6000000 ))
			echo damage | dd of=$(object $to d/big) bs=1 seek=$at conv=notrunc status=none
		done`)
	a.Agent()
	a.Do(`
		cmp -i 8388608 d/big ../big; cmp -n 4000000 d/big ../big
		refuses 'Input/output error' dd if=d/big of=/dev/null bs=4k skip=1500 count=1
		test $(scoutfs stat -s offline_blocks d/big) = 1024`)
}
