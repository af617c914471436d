// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLeakedInodes repairs a volume on which two mounts of the original created the same
// directories at the same moment.
func TestLeakedInodes(t *testing.T) {
	const archive = golden + "leaked-inodes-by-original.tar.zst"
	if _, err := os.Stat(archive); err != nil {
		t.Skipf("the original's volume is not there: %v", err)
	}
	dir := openDir(t)
	unpack(t, archive, dir)
	v := &volume{
		t: t, meta: filepath.Join(dir, "meta"), data: filepath.Join(dir, "data"),
		mnt: filepath.Join(dir, "mnt"), run: runDir,
	}
	if err := os.Mkdir(v.mnt, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.cleanup)
	if out := v.must("check", "-v", v.meta, v.data); strings.Count(out, "oddity: rule 29: inode ") != 6 {
		t.Errorf("check before the repair:\n%s", out)
	}
	if out := v.must("check", "--repair", "--yes", v.meta, v.data); !strings.Contains(out,
		"repair: delete inode 72714, ") {
		t.Errorf("repair:\n%s", out)
	}
	v.check()
	v.must("change-quorum-config", "-Q", fmt.Sprintf("0,127.0.0.1,%d", freePort(t)), "-F", v.meta)
	v.mount()
	if out := v.sh("find . -ls >/dev/null; mkdir new; rmdir new; stat -c %i ."); out != "1\n" {
		t.Errorf("the root is inode %q", out)
	}
	v.umount()
	v.check()
}
