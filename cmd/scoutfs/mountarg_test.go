// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"os"
	"strings"
	"testing"

	"scoutfs/cmd/cmdline"
)

// TestBothFormsOfMount gives each command a missing mount, and expects the same error about it for
// an argument as for -p.
func TestBothFormsOfMount(t *testing.T) {
	const missing = "/proc/no/mount"
	t.Chdir(t.TempDir())
	if err := os.Mkdir("mnt", 0o700); err != nil {
		t.Fatal(err)
	}
	operands := map[string]string{
		"cluster-key": "status MOUNT", "resize-devices": "-d 1T MOUNT", "check": "--online MOUNT",
		"quota-add": "-r RULE MOUNT", "quota-del": "-r RULE MOUNT", "search-xattrs": "a/b MOUNT",
		"read-xattr-index": "0.0.0 1.0.0 MOUNT", "walk-inodes": "meta_seq 0 -1 MOUNT", "ino-path": "1 MOUNT",
		"get-referring-entries": "1 MOUNT", "get-allocated-inos": "-i 1 MOUNT", "data-waiting": "-I 0 -B 0 MOUNT",
		"data-wait-err": "-I 1 -V 1 -F 0 -C 4096 -O read -E -5 MOUNT", "archive cancel": "MOUNT all",
		"archive restore": "--from /proc/none MOUNT",
		"fence":           "--history MOUNT", "change-quorum-config": "-Q 0,10.0.0.1,5000 MOUNT",
	}
	for _, c := range cmdline.Documented(newRootCommand()) {
		name := strings.TrimPrefix(c.CommandPath(), "scoutfs ")
		if c.Flags().Lookup("path") == nil {
			if strings.Contains(c.Use, "MOUNT") {
				t.Errorf("%s belongs in mountFirst", name)
			}
			continue
		}
		run := func(mount string) result {
			line := name + " " + cmp.Or(operands[name], "MOUNT")
			return scoutfs(strings.Fields(strings.Replace(line, "MOUNT", mount, 1))...)
		}
		plain, option := run(missing), run("-p "+missing)
		isAboutMount := strings.Contains(plain.out+plain.errOut, missing) || strings.Contains(plain.errOut, "root")
		if plain != option || plain.code == exitUsage || !isAboutMount {
			t.Errorf("%s: %+v for an argument, and %+v for -p", name, plain, option)
		}
		if plain, option := run("mnt"), run("-p mnt"); plain != option {
			t.Errorf("%s: %+v for a name without a slash, and %+v for -p", name, plain, option)
		}
	}
}

// A word without a slash is a mount only if it exists, and if the command has no other use for it.
func TestMountWithoutSlash(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("0.0.0", 0o700); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"df 0.0.0": "'0.0.0' is not in", "read-xattr-index 0.0.0": "'.' is not in",
		"search-xattrs a/b": "'.' is not in", "read-xattr-index 0.0.0 ./0.0.0": "'./0.0.0' is not in",
		"df missing": "--help", "df -p . 0.0.0": "--help", "umount -p . 0.0.0": "--help",
	} {
		if r := scoutfs(strings.Fields(line)...); !strings.Contains(r.errOut, want) {
			t.Errorf("%s: %+v, want %q", line, r, want)
		}
	}
}
