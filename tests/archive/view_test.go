// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"slices"
	"testing"

	. "scoutfs/tests/harness"
)

// A dump takes no lock from a mount that writes. Without the metadata device it has the same files.
func TestArchiverLeavesAWriterAlone(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`A run --now .; sync .`)
	writer := a.FurtherMount().Mount()
	writer.Sh("mkdir w; echo 1 >w/f; touch w/last; sync .") // a walk ends at the last resting inode
	// A dump waits for the commits of the writer, which would otherwise come every 10 s.
	dump := func(command string) {
		a.Do(`(while test ! -e ../stop; do echo 1 >&3; sync /dev/fd/3; sleep 0.1; done) 3>>` + writer.On("w/f") + ` &
			` + command + ` 2>&1 | tr '\n' ' ' >../said || code=$?; touch ../stop; wait $!; rm ../stop
			cat ../said; exit ${code:-0}`)
	}
	dump("A dump .") // the writer gives up its lock for writing to the root
	names := []string{"lock_invalidate_request", "lock_invalidate_sync"}
	before := writer.Counters(names...)
	dump("A dump .")
	if after := writer.Counters(names...); !slices.Equal(before, after) {
		t.Errorf("%v went from %v to %v", names, before, after)
	}
	a.Do(`says '^dumped 4 files' cat ../said`)
	dump(`unshare -m sh -c 'mount --bind /dev/null ` + a.Meta + `; scoutfs archive dump .'`)
	a.Do(`says 'through the mount.*dumped 4 files' cat ../said`)
	if after := writer.Counters(names...); after[0] == before[0] {
		t.Error("a dump through the mount has taken no lock from the writer, so the test shows nothing")
	}
}
