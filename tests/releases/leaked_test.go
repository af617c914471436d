// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// TestLeakedInodes repairs a volume on which two mounts of the original created the same
// directories at the same moment.
func TestLeakedInodes(t *testing.T) {
	const archive = Golden + "leaked-inodes-by-original.tar.zst"
	if _, err := os.Stat(archive); err != nil {
		t.Skipf("the original's volume is not there: %v", err)
	}
	dir := OpenDir(t)
	Unpack(t, archive, dir)
	v := &Volume{
		T: t, Meta: filepath.Join(dir, "meta"), Data: filepath.Join(dir, "data"),
		Mnt: filepath.Join(dir, "mnt"), Run: RunDir,
	}
	if err := os.Mkdir(v.Mnt, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Cleanup)
	if out := v.Must("check", "-v", v.Meta, v.Data); strings.Count(out, "oddity: rule 29: inode ") != 6 {
		t.Errorf("check before the repair:\n%s", out)
	}
	if out := v.Must("check", "--repair", "--yes", v.Meta, v.Data); !strings.Contains(out,
		"repair: delete inode 72714, ") {
		t.Errorf("repair:\n%s", out)
	}
	v.Check()
	v.Must("change-quorum-config", "-Q", fmt.Sprintf("0,127.0.0.1,%d", FreePort(t)), "-F", v.Meta)
	v.Mount()
	if out := v.Sh("find . -ls >/dev/null; mkdir new; rmdir new; stat -c %i ."); out != "1\n" {
		t.Errorf("the root is inode %q", out)
	}
	v.Umount()
	v.Check()
}
