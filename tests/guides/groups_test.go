// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package guides

import (
	"testing"

	. "scoutfs/tests/harness"
)

// TestGroupsGuide types the commands of doc/guide/groups.md, those of the members as a user.
func TestGroupsGuide(t *testing.T) {
	const page = "../doc/guide/groups.md"
	t.Setenv("SCOUTFS_ALLOW_TMPFS", "1") // the second destination needs a medium of its own
	v := NewVolume(t)
	_, err := BashIn("/", `mount -t tmpfs tmpfs /mnt; mkdir /mnt/archive /mnt/vault`)
	NoError(t, "make the mount point", err)
	v.Mnt = "/mnt/archive"
	a := Archiver{Volume: v.Mount()}
	a.Do(`mkdir ` + v.Meta + `.copies; A init --to ` + v.Meta + `.copies --to /mnt/vault .`)
	a.Agent()
	const prepare = `mount -t tmpfs tmpfs /var/tmp
		mkdir physics/run17; for f in a b c; do head -c 3M /dev/urandom >physics/run17/$f.dat; done
		chown -R 4001 physics/run17
		rule=$(sed -n '/^\[\[rule/,/^copies/p' $page)
		awk -v rule="$rule" '/^\[\[rule/ && !done++ { print rule } 1' .scoutfs-archive/policy.toml >/var/tmp/new.toml`
	const asMember = `scoutfs() { setpriv --reuid 4001 --regid 4001 --clear-groups scoutfs "$@"; }
		for _ in {1..600}; do # until the agent has the new policy
			if [[ $(scoutfs archive ls --json physics 2>&1) == *'if unused until'* ]]; then break; fi
			sleep 0.1
		done`
	Transcript{Page: page, First: "page=$(realpath " + page + ")", Cues: []Cue{
		{Command: "project set", AnyNumber: true},
		{Command: "check --policy", Before: prepare},
		{Command: "run --now", Before: asMember, AnyNumber: true},
		{Command: "sha256sum", Ignore: `\w\.dat`}, // in any order
		{Command: "hold", Before: "unset -f scoutfs"},
		{Command: "audit --by", AnyNumber: true},
		{Command: "log", Until: "recall +3 ", AnyNumber: true},
	}}.Run(t)
}
