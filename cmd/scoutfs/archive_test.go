// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

// TestArchiveArguments: the commands for archives report errors in the arguments before they open
// a file.
func TestArchiveArguments(t *testing.T) {
	const times = " is not SECS.NSECS, a number of seconds since 1970 and one of nanoseconds"
	for _, v := range []struct {
		args string
		code int
		want string // the first line
	}{
		{"release f", 64, "release: must provide --data-version (scoutfs stat -s data_version FILE); " +
			"to release files with the volume's own archive, run 'scoutfs archive release PATH'"},
		{"stage -V 1 a", 64, "stage: accepts 2 arg(s), received 1"},
		{"stage -V 1 -o 1X a f",
			1, "--offset '1X' is not a size such as 4096, 16G or 1.5TiB"},
		{"punch-offline -V 1 -o 0 f", 64, "punch-offline: must provide --length"},
		{"move-blocks -f 0 -l 4K a b", 64, "move-blocks: must provide --to-offset"},
		{"move-blocks -f 4X -l 4K -t 0 a b", 1,
			"--from-offset '4X' is not a size such as 4096, 16G or 1.5TiB"},
		{"set-attr-x -v 0 f", 64, "set-attr-x: data version 0 is that of a file without data"},
		{"set-attr-x -c 5 f", 1, "--ctime '5'" + times + ": invalid argument"},
		{"set-attr-x -r 5.1000000001 f", 1, "--crtime '5.1000000001'" + times + ": invalid argument"},
		{"setattr -V 0 f", 64, "setattr: data version 0 is that of a file without data"},
		{"setattr -s 1 f", 64, "setattr: a size needs --data-version"},
		{"setattr -V 1 -o f", 64, "setattr: --offline needs a --size"},
		{"data-waiting -I 0", 64, "data-waiting: must provide --block, 0 for the first"},
		{"data-wait-err -I 1 -V 1 -F 0 -C 1 -O read", 64, "data-wait-err: must provide --err"},
		{"data-wait-err -I 1 -V 1 -F 0 -C 1 -O reads -E -5", 1,
			"--op 'reads' is none of read, write, change_size: invalid argument"},
		{"data-wait-err -I 1 -V 1 -F 0 -C 1 -O read -E 5", 1, "--err '5' is not from -4095 to -1: invalid argument"},
	} {
		r := scoutfs(strings.Fields(v.args)...)
		if line, _, _ := strings.Cut(r.errOut, "\n"); r.code != v.code || r.out != "" || line != v.want {
			t.Errorf("%s: %+v, want %d %s", v.args, r, v.code, v.want)
		}
	}
}

func TestParseTime(t *testing.T) {
	for text, want := range map[string][2]uint64{
		"7.5": {7, 5}, ".5": {0, 5}, "7.000000005": {7, 5}, "7.1000000000": {8, 0}, "-1.0": {1<<64 - 1, 0},
	} {
		sec, nsec, err := parseTime("time", text)
		if sec != want[0] || uint64(nsec) != want[1] || err != nil {
			t.Errorf("%s: %d %d, %v", text, sec, nsec, err)
		}
	}
}
