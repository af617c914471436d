// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// Each command refuses an endless or huge input with an error that names the limit, in a process
// that may not allocate more than 400 MB. See doc/design/security.md#limits-on-input.
func TestOversizedInput(t *testing.T) {
	v := NewVolume(t).Mount()
	dir := OpenDir(t)
	const s3 = " $S archive init --to 's3://bucket/a?region=r&endpoint=http://127.0.0.1:1' $M"
	for _, c := range []struct{ script, want string }{
		{"$S quota-restore -p $M </dev/zero", "limit of 16 MiB"},
		{"head -c 5000 /dev/zero | tr '\\0' 1 | $S quota-restore -p $M", "more than 4096 bytes"},
		{"SCOUTFS_FENCED_CONFIG_FILE=/dev/zero $S fenced", "limit of 1 MiB"},
		{"AWS_CONFIG_FILE=/dev/zero" + s3, "limit of 1 MiB"},
		{"AWS_SHARED_CREDENTIALS_FILE=/dev/zero" + s3, "limit of 1 MiB"},
		{"AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b AWS_CA_BUNDLE=/dev/zero" + s3, "limit of 16 MiB"},
		{"mkdir -p run/mounts; ln -s /dev/zero run/mounts/a.json; $S umount --run-dir run $PWD", "nothing is mounted"},
		{"mkdir -p status/counters; ln -s /dev/zero status/counters/a; $S counters status", "limit of 1 MiB"},
		{"mkdir far; truncate -s 20G far/scoutfs-archive; $S archive init --to $PWD/far $M", "is damaged"},
		{"mkdir good; $S archive init --to $PWD/good $M >/dev/null; $S archive check --policy /dev/zero $M", "60000"},
		{"$S archive dump $M >/dev/null; cp good/meta/dumps/*.json summary; truncate -s 20G good/meta/dumps/*.json; " +
			"$S archive undelete $M/gone", "other bytes follow its JSON"},
		{"cp summary good/meta/dumps/*.json; head -c 200M /dev/zero | zstd -1 >$(echo good/meta/dumps/*.zst); " +
			"$S archive undelete $M/gone", "too large for the memory limit"},
		{"truncate -s 20G $M/.scoutfs-archive/policy.toml; $S archive check $M", "60000"},
	} {
		out, err := Command(Limit, "env", "-i", "-C", dir, "PATH=/usr/bin:/bin", "HOME="+dir, "M="+v.Mnt,
			"SCOUTFS_LOG_FILE=/dev/null", "S=prlimit --data=400000000 "+Bin, "sh", "-c", c.script)
		if err == nil || !strings.Contains(out, c.want) || strings.Contains(out, "goroutine ") || len(out) > 1000 {
			t.Errorf("%s: %v\n%.1000s\nwant an error with %q", c.script, err, out, c.want)
		}
	}
}
