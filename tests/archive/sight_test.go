// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

// An administrator and a user watch a recall that a rate limit holds up, and find it in the log.
func TestArchiveSight(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	const helpers = `
		U() { setpriv --reuid 47113 --regid 47113 --clear-groups "$@"; }
		shows() { soon says "$@"; }
	`
	a.Do(helpers + `
		mkdir -m 755 set; random 3000000 set/ocean; random 3000000 set/sea; chown 47113 set/*
		says 'ocean  .next: copy to copy1, but no agent runs; copy to copy2, but no' A ls set/ocean
		says 'copied 2 files' A run --now .; A release set
		printf '[limits]\ncopy1 = { read = "00:00,4K" }\ncopy2 = { read = "4K" }\n' >> $policy`)
	a.Agent()
	a.Do(helpers + `
		U cat set/ocean > ../got & reader=$!
		shows 'ocean.*waits for the rate limit' A top .
		shows '^transfer .*for user 47113.*ocean' A status .
		shows '"path":"[^"]*ocean"' U scoutfs archive top --json .
		lacks ocean setpriv --reuid 47114 --regid 47114 --clear-groups scoutfs archive top .
		script -qfec 'scoutfs archive stage set/sea' ../screen < /dev/null > /dev/null & stage=$!
		soon grep -aq 'stage: 0 of 1 file, .*%.* left' ../screen
		says 'paused until' A pause --for 1h .; says '^paused' A status .
		sed -i '/^\[limits\]/,$d' $policy; wait $reader; wait $stage; cmp ../got set/ocean
		says 'nothing is paused' A resume .
		shows 'recall +47113 +access .*ocean' A log --kind recall set/ocean
		shows 'recall +root +stage .*sea' A log --since yesterday --user root .
		says '^47113 +recall +1 ' A log --by user .
		says '^root +- +recall +2 ' A log --by group,project --since '1 month ago' --until today .
		says 'pause +root .*all destinations until' A log --kind pause --destination copy1 .
		shows 'policy .*[+] .limits.' A log --kind policy .
		refuses 'is not before' A log --since 1h --until 2h .; refuses 'copy1, copy2' A log --destination Copy1 .
		refuses 'as root' U scoutfs archive log .; refuses 'Permission denied' U ls .scoutfs-archive/log`)
}

// The displays name what a file waits for, and fit into a terminal of 80 columns.
func TestArchiveDisplaysOnTerminal(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	const helpers = `
		U='setpriv --reuid 47113 --regid 47113 --clear-groups'
		screen() { script -qc "stty cols 80 rows 50; $*" /dev/null < /dev/null | tr -d '\r' | sed 's/\x1b\[K//g'; }
		fits() {
			screen "${@:2}" > ../screen; cat ../screen
			awk '/^pending .*\/file$/ { next } length > 80 { if (NF > 1) exit 1 }' ../screen
			says "$1" tr -s ' \n' ' ' < ../screen
		}
	`
	a.Do(helpers + `
		echo first > old; A run --now .; echo second > old; A run --now .
		TZ=Asia/Tokyo fits '[+]09:00 current 7 bytes modified [^ ]*[+]09:00 ' scoutfs archive versions old
		fits 'NONE runs, so nothing is copied' scoutfs archive status .
		fits 'AGENT' scoutfs mounts -p .
		A pause .; echo results > file; chown 47113 file`)
	a.Agent()
	a.Do(helpers + `
		soon says paused $U scoutfs archive ls file
		fits 'next: copy to copy1.*, but the administrator has paused it' $U scoutfs archive ls file
		fits 'copy to copy2.*, but the administrator has paused it' 'scoutfs archive check file 2> /dev/null'
		fits '0 transfers, copies paused.* - - - - waits for the end of the pause' $U scoutfs archive top -n 1 .
		soon says archive_paused sh -c 'scoutfs health -p .; true'
		fits 'paused until .scoutfs archive resume' scoutfs health -p .`)
}
