// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

// TestArchiverRestoresFromNAS restores a project from a directory whose small files have suffered.
func TestArchiverRestoresFromNAS(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Step("a backup has a project", `
		mkdir lab; echo data > lab/f; ln -s f lab/link
		scoutfs project set lab --limit 1M --inodes 9
		A run --now .
		scoutfs project list . > ../projects`)
	a.ReplaceVolume()
	a.Step("the restore brings it back", `
		rm ../one/scoutfs-archive
		: > ../one/meta/owners/000001
		mkdir ../one/meta/owners/@eaDir; echo x > ../one/meta/owners/@eaDir/000001@SynoEAStream
		A restore --from ../one .
		A stage lab
		says data cat lab/link
		scoutfs project list . | diff ../projects -`)
}
