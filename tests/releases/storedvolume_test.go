// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"os"
	"path/filepath"
	"testing"

	. "scoutfs/tests/harness"
)

// TestStoredVolume opens a volume of an earlier build: each file, xattr, index entry and rule is
// there, and it can be changed.
func TestStoredVolume(t *testing.T) {
	v := StoredVolume(t)
	v.Check()
	v.Mount()
	want, err := os.ReadFile(StoredDir + "said.txt")
	NoError(t, "read", err)
	script, err := filepath.Abs(StoredDir + "say")
	NoError(t, "path", err)
	got, err := Command(Limit, "env", "SCOUTFS="+Bin, script, v.Mnt)
	if err != nil || got != string(want) {
		t.Errorf("%v\n%s", err, FirstDifference(string(want), got))
	}
	v.Sh("rm -r many; echo more >> files/f01; setfattr -x scoutfs.totl.usage.1.2.3 files/f07; mv deep files; " +
		"truncate -s 5 sparse/pieces; sync .")
	v.Umount()
	v.Check()
	v.Mount()
	v.Sh("[ $(tail -n1 links/hard) = more ]; [ $(stat -c %s sparse/pieces) = 5 ]; [ ! -e many ]")
	if got := v.Must("read-xattr-totals", "-p", v.Mnt); got != "1.2.3 = 17, 2\n" {
		t.Errorf("totals after a removal: %s", got)
	}
}
