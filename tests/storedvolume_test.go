// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// storedDir has a volume that an earlier build has written, and the scripts that made it and
// check it.
const storedDir = "testdata/volume/"

// storedVolume unpacks a copy of the stored volume.
func storedVolume(t *testing.T) *volume {
	t.Helper()
	dir := t.TempDir()
	unpack(t, storedDir+"volume.tar.zst", dir)
	v := &volume{
		t: t, meta: filepath.Join(dir, "meta"), data: filepath.Join(dir, "data"), mnt: filepath.Join(dir, "mnt"),
		port: freePort(t), run: runDir,
	}
	noError(t, "mkdir", os.Mkdir(v.mnt, 0o755))
	v.must("change-quorum-config", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), "-F", v.meta)
	t.Cleanup(v.cleanup)
	return v
}

// TestStoredVolume opens a volume of an earlier build: each file, xattr, index entry and rule is
// there, and it can be changed.
func TestStoredVolume(t *testing.T) {
	v := storedVolume(t)
	v.check()
	v.mount()
	want, err := os.ReadFile(storedDir + "said.txt")
	noError(t, "read", err)
	script, err := filepath.Abs(storedDir + "say")
	noError(t, "path", err)
	got, err := command(limit, "env", "SCOUTFS="+bin, script, v.mnt)
	if err != nil || got != string(want) {
		t.Errorf("%v\n%s", err, firstDifference(string(want), got))
	}
	v.sh("rm -r many; echo more >> files/f01; setfattr -x scoutfs.totl.usage.1.2.3 files/f07; mv deep files; " +
		"truncate -s 5 sparse/pieces; sync .")
	v.umount()
	v.check()
	v.mount()
	v.sh("[ $(tail -n1 links/hard) = more ]; [ $(stat -c %s sparse/pieces) = 5 ]; [ ! -e many ]")
	if got := v.must("read-xattr-totals", "-p", v.mnt); got != "1.2.3 = 17, 2\n" {
		t.Errorf("totals after a removal: %s", got)
	}
}
