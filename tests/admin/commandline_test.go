// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"testing"

	. "scoutfs/tests/harness"
)

// reportingCommands can run without a path.
const reportingCommands = `
	reports=('archive check' 'archive list' 'archive manifest' 'archive reconcile' 'archive status'
	'check --online' 'cluster-key status' counters 'data-waiting -I 0 -B 0' df du export find
	'get-allocated-inos -i 1' 'get-referring-entries 1' 'ino-path 1' mounts 'project ls' quorum-status quota-list
	read-xattr-index read-xattr-totals 'search-xattrs scoutfs.srch.a' statfs 'top -n 1 -d 0.1'
	'walk-inodes meta_seq 0 -1' 'watch --once')
`

func TestOnlyMountIsFound(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(reportingCommands + `
		here=$PWD; mkdir dir; touch dir/inner outer; A run --now .; cd /
		for c in "${reports[@]}"; do scoutfs $c >/dev/null; done
		says "^$here/outer$" scoutfs find -type f; says "$here/outer" scoutfs archive ls
		U() { setpriv --reuid 1000 --regid 1000 --clear-groups scoutfs "$@"; }
		says Data U df
		refuses 'not in a mount' scoutfs find -print0
		refuses 'not in a mount' scoutfs free-prealloc
		refuses 'not in a mount' scoutfs resize-devices -d 1T
		refuses 'not in a mount' scoutfs data-wait-err -I 1 -V 1 -F 0 -C 4096 -O read -E -5
		refuses 'is missing' scoutfs quota-wipe
		cd $here/dir; lacks outer scoutfs find; scoutfs counters >/dev/null`)

	other := NewVolume(t).Mount()
	a.Do(reportingCommands + `
		for c in df counters mounts 'archive status'; do scoutfs $c >/dev/null; done
		cd /
		for c in "${reports[@]}"; do refuses 'several mounts, so name one of them: .*` + other.Mnt + `' scoutfs $c; done
		says Data env SCOUTFS_MOUNT_PATH=` + other.Mnt + ` scoutfs df`)

	other.Umount()
	a.Umount()
	script := reportingCommands + `for c in "${reports[@]}"; do refuses 'no volume is mounted' ` + Bin + ` $c; done`
	if out, err := BashIn("/", script); err != nil {
		t.Errorf("without a mount: %v\n%s", err, out)
	}
}

func TestDryRunsChangeNothing(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`
		state() { sync .; scoutfs walk-inodes meta_seq 0 -1 .; find ../one ../two -printf '%p %s %T@\n' | sort; }
		random 5000 junk; A run --now .; random 5000 mine; random 5000 theirs; chown 1000 mine; A run --now .
		rm junk; setting keep_deleted '"0"'
		state > ../before
		says '^would release 2 files, 16.0KiB$' A release -n .
		says '"files":2,"bytes":16384,.*"dry_run":true' A release --dry-run --json .
		says '^would move 0 files; would delete 2 objects' A repack -n .
		says '"objects":2,.*"dry_run":true' A repack --dry-run --json .
		alike ../before <(state)
		A repack -n . | sed 's/would move/moved/; s/would delete/deleted/' > ../foreseen
		alike ../foreseen <(A repack .)`)
	a.Agent()
	a.Do(`
		U() { setpriv --reuid 1000 --regid 1000 --clear-groups scoutfs archive "$@"; }
		soon U ls mine
		says '^would release 1 file' U release -n mine; refuses 'only its owner' U release -n theirs
		all releasable mine theirs; refuses 'as root' U repack -n .
		says '^released 1 file' U release mine; says '^staged 1 file' U recall mine`)
}
