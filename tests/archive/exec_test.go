// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// tapeProgram is the example program as a tape with one drive, whose later objects come first. An
// object is cold while the file OBJECT.cold exists beside the store, and a file "hook" intercepts
// calls.
const tapeProgram = `#!/bin/sh
top=$(readlink "${0%/*}/top"); export STORE=$top/tape
[ ! -e "$top/hook" ] || . "$top/hook"
case $1 in
info) printf 'protocol 1\nstreams 1\nordered yes\ndelay 60\n'; exit ;;
stat) if [ -f "$STORE/$2" ] && n=$(grep -nxF "$2" "$top/written"); then
	state=ready; [ ! -e "$top/${2##*/}.cold" ] || state=cold
	echo "$(stat -c '%s %Y' "$STORE/$2") $state T1:$((12 - ${n%%:*})) $2"; exit
	fi ;;
commit) case $3 in objects/*) echo "$3" >>"$top/written" ;; esac ;;
get) case $2 in objects/*) echo "$2" >>"$top/read" ;; esac ;;
warm) rm -f "$top/${2##*/}.cold" ;;
esac
sync() { :; }
`

func newTapeArchiver(v *Volume, initOptions ...string) Archiver {
	t, top := v.T, filepath.Dir(v.Mnt)
	example, err := os.ReadFile("../packaging/example-destination")
	NoError(t, "read the example", err)
	programs, err := os.MkdirTemp("/run", "programs") // other users may write above the test's directory
	NoError(t, "mkdir", err)
	t.Setenv("SCOUTFS_DESTINATIONS_DIR", programs)
	a := Archiver{Volume: v}
	NoError(t, "write the program", os.WriteFile(top+"/program", append([]byte(tapeProgram), example...), 0o644))
	a.Do(`dir=$SCOUTFS_DESTINATIONS_DIR; mkdir ../tape; ln -s "${PWD%/*}" $dir/top; touch ../written
		refuses '^exec:tape: open: this host has no program' A init --to exec:tape .
		refuses 'only the name of a program' A init --to exec:/bin/sh .
		install -m 757 ../program $dir/tape; refuses 'lets other users write' A init --to exec:tape .
		chmod 755 $dir/tape; A init ` + strings.Join(initOptions, " ") + ` --to exec:tape .
		setting wait '"0"'; setting min_age '"0"'; sed -i 's/"4m"/"0"/g' $policy`)
	return a
}

func TestArchiverProgram(t *testing.T) {
	page, err := os.ReadFile("../doc/reference/exec.md")
	NoError(t, "read the manual", err)
	_, recipe, _ := strings.Cut(string(page), "program=/etc/scoutfs/destinations/tape\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	if !strings.Contains(recipe, "tar") {
		t.Fatal("the manual has no recipe")
	}
	a := newTapeArchiver(NewVolume(t).Mount())
	a.Do(`mkdir t; random 300000 t/a
		# The archiver dies while the program reads, and then the program dies before it confirms.
		echo '[ $1 != put ] || { head -c 1000 >/dev/null; kill -9 $PPID; exit; }' >../hook
		refuses '' A run --now .; test ! -e ../tape/objects
		echo '[ $1 != commit ] || kill -9 $$' >../hook
		refuses 'signal: killed' A run --now .; refuses 'it is pending' A release t
		rm ../hook; A run --now .
		for f in b c; do random 5000 t/$f; A run --now .; done; cp -a t ../want
		says 'released 3 files' A release t
		echo '[ $1 != get ] || [ ${2%%/*} != objects ] || { printf x; exit; }' >../hook
		A verify . || :; all released t; rm ../hook
		: >../read; says 'staged 3 files' A stage t; diff -r t ../want
		alike <(uniq ../read) <(tac ../written)
		mkdir ../plain; (program=$SCOUTFS_DESTINATIONS_DIR/tape; cd ../plain; ` + recipe + `)
		diff -r ../plain/t ../want
		A release t; cold=../$(basename $(head -1 ../written)).cold; touch $cold
		says '"cold[a-z_]*":1' A stage -n --json t
		A verify . || :; test ! -e $cold; all released t; A dump .`)
	a.Do(CutInto + `cut_into 8K; random 20000 t/cut; cp -a t/cut ../want; A run --now .
		rm -r ../plain; mkdir ../plain; (program=$SCOUTFS_DESTINATIONS_DIR/tape; cd ../plain; ` + recipe + `)
		diff -r ../plain/t ../want; A release t/cut; A stage t/cut; cmp t/cut ../want/cut`)
	a.ReplaceVolume()
	a.Do(`A restore --from exec:tape .`)
	a.Agent()
	a.Do(`diff -r t ../want`)
}
