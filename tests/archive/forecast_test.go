// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"strconv"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// An administrator tries a policy, puts it in force, and sees an agent do what the sums have said.
func TestPolicyIsTriedAndReleasesByAge(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`mkdir old hot; random 1M old/a; random 70M old/b; random 1M old/c; random 2M hot/d
		setting min_age '"0"'; A run --now .; sleep 2; cp old/b ../b; cp $policy ../before
		rule 'path = "{old,a-name-that-is-too-long-for-the-table}"\nrelease_after = "1s"\nkeep_deleted = "7d"\n'\
'copies = [{to = "copy1", keep = "0"}, {to = "copy2"}]'
		cp $policy ../next; cp ../before $policy; sleep 2
		A check --policy ../next . > ../sums; lacks old/a cat ../sums; test $(wc -L < ../sums) -le 80
		for line in ' 3 +72.0MiB  release$' ' 3 +72.0MiB  expire in copy1' ' 0 .* copy to copy2' \
			' 3 +72.0MiB  7d +rule 1 ' ' 1 +2.00MiB  30d +rule 2 ' 'keep_deleted falls from 30d to 7d for rule 1'; do
			says "$line" cat ../sums
		done
		says ' 0 .* release$' A check --policy ../next hot; lacks falls A check --summary .
		says 'old/a: releasable by rule 1 .*release after the next dump' A check --policy ../next old/a
		says 'hot/d: releasable' A check --policy ../next --files .
		says '^."path":.*"summary":.*"release":."files":3,' A check --policy ../next --json .
		test $(A check --policy ../next --json . | wc -l) = 4
		says '^."findings":.*"former_keep_deleted_seconds":2592000' A check --policy ../next --json --summary .
		refuses missing A check --policy ../next missing
		refuses 'rule 1: release_after cannot' A check --policy <(sed '/^release_after/a no_release = true' ../next) .
		all releasable old; cmp $policy ../before`)
	a.Agent()
	a.Do(`cp ../next $policy; soon all released old; all releasable hot
		soon says 'release +root +age .*old/b' A log old; cmp old/b ../b`)
}

func TestLogNamesItsDamagedFile(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`for f in a b c; do echo $f > $f; done; A run --now .; A release a; A release b; A release c
		lacks damaged A log .; ln $(grep -l '"path":"b"' .scoutfs-archive/log/*) rots
		grep -bo '"bytes":2' rots | cut -d: -f1 > ../offset`)
	offset, err := strconv.ParseInt(strings.TrimSpace(a.Sh("cat ../offset")), 10, 64)
	NoError(t, "read the offset", err)
	a.Rot("rots", offset+int64(len(`"bytes":`)))
	a.Do(`rm rots; says 'warning: a file of the log is damaged.*jsonl' A log --by user .
		A run --once .; test $(ls .scoutfs-archive/log | grep -c joined) = 1
		soon says 'notice archive_log_damaged' bash -c 'scoutfs health . || true'
		says 'log is damaged' A log .; refuses 'remove this file' A repack --purge .
		rm $(A log . 2>&1 | sed -n 's/.*wrong or missing: //p'); A repack --purge .; lacks damaged A log .`)
}
