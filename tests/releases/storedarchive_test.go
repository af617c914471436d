// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"fmt"
	"path/filepath"
	"testing"

	. "scoutfs/tests/harness"
)

// These small archives have what those of testdata/releases lack, such as a damaged copy.
const (
	storedArchive = "testdata/archive/"
	storedSealed  = "testdata/sealed/"
)

// expectSaid compares a tree of the stored archive with what the release said of it.
func expectSaid(a Archiver, tree string) {
	a.T.Helper()
	say, err := filepath.Abs(storedArchive + "say")
	NoError(a.T, "path", err)
	a.Do(fmt.Sprintf(`SCOUTFS=scoutfs %q %s > ../now; diff -a ../said/%[2]s ../now`, say, tree))
}

// TestStoredArchive reads the marks, objects and dumps that release 0.2 has written.
func TestStoredArchive(t *testing.T) {
	a := openArchive(unpackVolume(t, storedArchive+"archive.tar.zst", "."))
	a.Do(`
		without_sizes() { sed -E 's/ +[0-9.]+[KM]?i?B / /'; }
		same_states() { alike <(without_sizes <../said/states) <(A ls kept | sed "s|$(pwd -P)/||" | without_sizes); }
		same_states
		refuses '^error: kept/offline/damaged: .*the checksum is wrong' A verify .
		same_states
		A undelete gone; A stage gone`)
	expectSaid(a, "gone")
	kill := a.Agent()
	expectSaid(a, "kept") // the agent recalls each file, and one of them from its second copy
	kill()
	a.Do(`A run --now .; says '^releasable .* copy1,copy2 ' A ls kept/offline/damaged`)
}

// TestStoredArchiveRestore rebuilds the volume from the destinations that release 0.2 has written.
func TestStoredArchiveRestore(t *testing.T) {
	a := restoreArchive(unpackVolume(t, storedArchive+"archive.tar.zst", "."), "--from ../one --from ../two")
	a.Do(`test ! -e gone; says '^released ' A ls kept/online/file; says '^path = "kept/pinned"' cat $policy`)
	a.Agent()
	expectSaid(a, "kept")
}

// TestStoredSealed reads the compressed and encrypted archive that release 0.3 has written.
func TestStoredSealed(t *testing.T) {
	a := openArchive(unpackVolume(t, storedSealed+"archive.tar.zst", "."))
	a.Step("the files are offline, and their copies are good", `
		all released kept
		A verify .`)
	a.Step("a deleted tree comes back", `
		A undelete gone
		A stage gone`)
	expectSaid(a, "gone")
	a.Step("an older version comes back", `
		A undelete --at "$(cat ../said/time)" --to old kept/twice
		A stage old
		says '^first version$' cat old/twice`)
	a.Agent()
	expectSaid(a, "kept")
}

// TestStoredSealedRestore rebuilds the volume from that destination and its key file.
func TestStoredSealedRestore(t *testing.T) {
	a := restoreArchive(unpackVolume(t, storedSealed+"archive.tar.zst", "."), "--from ../one --key ../key")
	a.Step("the deleted tree stays deleted", `test ! -e gone`)
	a.Step("the dumped files are released", `all released kept/{d,segmented,sparse,twice}`)
	a.Agent()
	expectSaid(a, "kept")
}
