// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"fmt"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// TestArchiveCommands compares the output and the errors of the archive commands with the
// original's.
func TestArchiveCommands(t *testing.T) {
	v := NewVolume(t).Mount()
	copied := OpenDir(t) + "/copy"
	v.Sh(fmt.Sprintf("head -c 20K /dev/urandom > f; cp f %s; head -c 8K f > %[1]s.short; cp f from; touch to new",
		copied))
	words := strings.NewReplacer("VERS", fmt.Sprint(DataVersion(t, v, "f")), "COPY", copied,
		"INO", Inode(t, v, "f"), "MNT", v.Mnt)
	run := func(line string) (string, error) { return v.Scoutfs(strings.Fields(words.Replace(line))...) }
	for _, x := range []struct{ line, want string }{
		{"release -V VERS -o 4K -l 0x2000 MNT/f", ""},
		{"get-attr-x -nf MNT/f", "online_blocks: 3\noffline_blocks: 2\n"},
		{"release -V VERS MNT/f", ""},
		{"release --json -V VERS MNT/f",
			`{"data_version":VERS,"file":"MNT/f","offline_blocks":5,"online_blocks":0,"size":20480}` + "\n"},
		{"punch-offline -V VERS -o 16K -l 4K MNT/f", ""},
		{"get-fiemap MNT/f", "0: offset: 0 0 length: 4 flags: O.L\nextents: 1\n"},
		{"stage -V VERS -o 8K -l 8K COPY MNT/f", ""},
		{"stage --json -V VERS COPY.short MNT/f",
			`{"bytes":8192,"data_version":VERS,"file":"MNT/f","offset":0}` + "\n"},
		{"get-attr-x --json -s -f MNT/f", `{"offline_blocks":0,"size":20480}` + "\n"},
		{"data-waiting -I 0 -B 0 -p MNT", ""},
		{"data-wait-err -p MNT -I INO -V VERS -F 0 -C 4K -O write -E -5", "data_wait_err found 0 waiters.\n"},
		{"data-wait-err --json -p MNT -I INO -V VERS -F 0 -C 4K -O write -E -5", `{"waiters":0}` + "\n"},
		{"move-blocks MNT/from -f 4096 -l 16K MNT/to -t 1M", ""},
		{"get-attr-x -n MNT/from", "1\n"},
		{"get-attr-x -s MNT/to", "1064960\n"},
		{"set-attr-x MNT/new", ""},
		{"set-attr-x -m 1 -d 2 -n 3 -f 4 -v 5 -c 6.7 -r 8.9 -s 10 -t 0 -p 11 MNT/new", ""},
		{"get-attr-x -vnfcrstp MNT/new", "data_version: 5\nonline_blocks: 0\noffline_blocks: 0\nctime: 6.7\ncrtime: " +
			"8.9\nsize: 10\nretention: 0\nproject_id: 11\n"},
	} {
		if got, err := run(x.line); err != nil || got != words.Replace(x.want) {
			t.Errorf("%s: %v\n%s\nwant\n%s", x.line, err, got, words.Replace(x.want))
		}
	}
	v.Sh("cmp -n 8192 f " + copied + "; cmp -i 8192:0 -n 8192 f " + copied + "; cmp -i 16384 -n 4096 f /dev/zero")
	for _, x := range []struct{ line, want string }{
		{"release -V 99 MNT/f", "Stale file handle (116)"},
		{"stage -V 99 COPY MNT/f", "Stale file handle (116)"},
		{"stage -V VERS -l 1M COPY MNT/f", "Input/output error (5)"}, // the copy ends
		{"stage -V VERS COPY MNT/none", "No such file or directory (2)"},
		{"punch-offline -V VERS -o 0 -l 4K MNT/f", "Invalid argument (22)"},
		{"punch-offline -V VERS -o 1 -l 4K MNT/f", "Value too large for defined data type (75)"},
		{"move-blocks MNT/f -f 0 -l 4K MNT/from -t 0", "Invalid argument (22)"},
		{"setattr -V 1 -s 1 MNT/f", "Invalid argument (22)"},
		{"set-attr-x -t 1 MNT", "Invalid argument (22)"},
		{"data-wait-err -p MNT -I 999999 -V 1 -F 0 -C 1 -O read -E -5", "Input/output error (5)"},
		{"get-attr-x /", "Inappropriate ioctl for device (25)"},
	} {
		name, _, _ := strings.Cut(x.line, " ")
		out, err := run(x.line)
		if err == nil || err.Error() != "exit status 1" || strings.Count(out, "\n") != 2 ||
			!strings.HasSuffix(out, fmt.Sprintf("\nscoutfs: %s failed: %s\n", name, x.want)) {
			t.Errorf("%s: %v\n%s\nwant %s", x.line, err, out, x.want)
		}
	}
}
