// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"strings"
	"testing"
)

// sealedRecipe returns the commands of the manual, which need the variables key and archive.
func sealedRecipe(t *testing.T) string {
	page, err := os.ReadFile("../doc/guide/archive-encryption.md")
	noError(t, "read the manual", err)
	_, recipe, _ := strings.Cut(string(page), "archive=/mnt/nas/archive\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	if !strings.Contains(recipe, "age -d") {
		t.Fatal("the manual has no recipe")
	}
	return recipe
}

func TestArchiverSealed(t *testing.T) {
	a := archiver{newVolume(t).mount()}
	a.do(cutInto + `mkdir ../one t; refuses 'is in the volume' A init --encrypt --save-key t/key --to ../one .
		says 'a lost key is a lost archive' A init --compress --encrypt --save-key ../key1 --to ../one .
		cut_into 4200K; seq 700000 >t/hush-name; A run --now .; test -f ../one/segments/*1.zst.age
		A init --rotate-key --save-key ../key2 .; random 5000 t/b; A run --now .; A dump .; cp -a t ../want
		if grep -rq hush-name ../one; then false; fi
		refuses 'Permission denied' setpriv --reuid 1234 --regid 1234 --clear-groups cat .scoutfs-archive/keys/*
		mkdir ../plain; (key=../key2; archive=../one; cd ../plain; ` + sealedRecipe(t) + `)
		diff -r ../plain/t ../want
		refuses 'lacks key' A drill --key ../key1 .; says 'compared 2 files' A drill --key ../key2 .
		rm .scoutfs-archive/keys/*; refuses 'the key is missing or wrong' A release t
		refuses 'archive_key_missing' scoutfs health
		A init --key ../key2 .; A release t; says 'moved 1 file' A repack --rekey .`)
	a.replaceVolume()
	a.do(`refuses 'the key is missing or wrong' A restore --from ../one .; A restore --from ../one --key ../key2 .`)
	a.agent()
	a.do(`diff -r t ../want`)
}

func TestArchiverSealedProgram(t *testing.T) {
	a := newTapeArchiver(newVolume(t).mount(), "--compress --encrypt --save-key ../key")
	a.do(`mkdir t; for f in a b; do random 100000 t/$f; A run --now .; done; cp -a t ../want; A release t
		: >../read; A stage t; diff -r t ../want; diff <(uniq ../read) <(tac ../written)
		A dump .; says 'compared 2 files' A drill --key ../key .`)
}

// TestReleaseRefusesSealed removes [storage], so that only the markers stop the release.
func TestReleaseRefusesSealed(t *testing.T) {
	old := release02(t)
	a := archiver{newVolume(t).mount()}
	a.do(`mkdir ../one ../two; A init --compress --to ../one .
		sed -i "s|^\[destinations\]|&\ncopy2 = '${PWD%/*}/two'|; s|^\[storage\]|&\ncopy2 = { encrypt = true }|
			s|^copies = \[|&{ to = 'copy2' }, |" $policy; A init --save-key ../key .
		random 5000 a; random 5000 b; A run --now .; A dump .; A release a; random 5000 c
		mkdir ../before; cp -a ../one ../two ../before
		O() { ` + old + ` archive "$@"; }
		refuses 'storage' O run --once .
		sed -i '/^\[storage\]/d; /encrypt = /d' $policy
		for command in 'run --now .' 'verify .' 'release b' 'repack .' 'dump .' 'drill .' 'init .'; do
			refuses 'upgrade scoutfs' O $command
		done
		diff -r ../one ../before/one; diff -r ../two ../before/two
		all released a; all releasable b; A verify .`)
	a.replaceVolume()
	a.do(`for from in one two; do refuses 'no object scoutfs-archive' ` + old +
		` archive restore --from ../$from .; done
		test -z "$(ls -A)"`)
}
