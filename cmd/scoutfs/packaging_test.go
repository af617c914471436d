// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// The script excludes volumes from updatedb, for the configurations of all distributions,
// and only once.
func TestPruneFS(t *testing.T) {
	file := filepath.Join(t.TempDir(), "updatedb.conf")
	prune := func() {
		t.Helper()
		if out, err := exec.Command("../../packaging/scoutfs-prunefs", file).CombinedOutput(); err != nil ||
			len(out) > 0 {
			t.Errorf("%v %s", err, out)
		}
	}
	prune()
	if _, err := os.Stat(file); err == nil {
		t.Error("made a configuration where there was none")
	}
	for old, want := range map[string]string{
		// plocate on Debian
		"PRUNEPATHS=\"/tmp\"\nPRUNEFS=\"NFS afs fuse.sshfs\"\n": "PRUNEPATHS=\"/tmp\"\n" +
			"PRUNEFS=\"NFS afs fuse.sshfs fuse.scoutfs fuseblk.scoutfs\"\n",
		// mlocate on Fedora
		"PRUNEFS = \"9p afs\"\nPRUNENAMES = \".git\"\n": "PRUNEFS = \"9p afs fuse.scoutfs fuseblk.scoutfs\"\n" +
			"PRUNENAMES = \".git\"\n",
		"# PRUNEFS=\"\"\n":         "# PRUNEFS=\"\"\nPRUNEFS=\"fuse.scoutfs fuseblk.scoutfs\"\n",
		"PRUNEFS=\"\" # none\n":    "PRUNEFS=\" fuse.scoutfs fuseblk.scoutfs\" # none\n",
		"PRUNEFS=\"FUSE.scoutfs\"": "PRUNEFS=\"FUSE.scoutfs fuseblk.scoutfs\"",
	} {
		if err := os.WriteFile(file, []byte(old), 0o644); err != nil {
			t.Fatal(err)
		}
		prune()
		prune()
		if got, err := os.ReadFile(file); string(got) != want || err != nil {
			t.Errorf("%q became %q, should be %q: %v", old, got, want, err)
		}
	}
}
