// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"slices"
	"testing"
)

// A dump takes no lock from a mount that writes. Without the metadata device it has the same files.
func TestArchiverLeavesAWriterAlone(t *testing.T) {
	a := newArchiver(newVolume(t).mount())
	a.do(`A run --now .; sync .`)
	writer := a.furtherMount().mount()
	writer.sh("mkdir w; echo 1 >w/f; touch w/last; sync .") // a walk ends at the last resting inode
	// A dump waits for the commits of the writer, which would otherwise come every 10 s.
	dump := func(command string) {
		a.do(`(while test ! -e ../stop; do echo 1 >&3; sync /dev/fd/3; sleep 0.1; done) 3>>` + writer.on("w/f") + ` &
			` + command + ` 2>&1 | tr '\n' ' ' >../said || code=$?; touch ../stop; wait $!; rm ../stop
			cat ../said; exit ${code:-0}`)
	}
	dump("A dump .") // the writer gives up its lock for writing to the root
	names := []string{"lock_invalidate_request", "lock_invalidate_sync"}
	before := writer.counters(names...)
	dump("A dump .")
	if after := writer.counters(names...); !slices.Equal(before, after) {
		t.Errorf("%v went from %v to %v", names, before, after)
	}
	a.do(`says '^dumped 4 files' cat ../said`)
	dump(`unshare -m sh -c 'mount --bind /dev/null ` + a.meta + `; scoutfs archive dump .'`)
	a.do(`says 'through the mount.*dumped 4 files' cat ../said`)
	if after := writer.counters(names...); after[0] == before[0] {
		t.Error("a dump through the mount has taken no lock from the writer, so the test shows nothing")
	}
}
