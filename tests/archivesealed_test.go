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
	page, err := os.ReadFile("../doc/guide/restore.md")
	noError(t, "read the manual", err)
	_, recipe, _ := strings.Cut(string(page), "archive=/mnt/nas/archive\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	if !strings.Contains(recipe, "age -d") {
		t.Fatal("the manual has no recipe")
	}
	return recipe
}

// step is do for a script that proves one claim. The last claim in the log is the one that failed.
func (a archiver) step(claim, script string) {
	a.t.Helper()
	a.t.Log(claim)
	a.do(script)
}

func TestArchiverSealed(t *testing.T) {
	a := archiver{newVolume(t).mount()}
	a.do(`mkdir ../one t`)
	a.step("the key cannot be saved in the volume", `
		refuses 'is in the volume' A init --encrypt --save-key t/key --to ../one .`)
	a.step("init warns of a lost key", `
		says 'a lost key is a lost archive' A init --compress --encrypt --save-key ../key1 --to ../one .`)
	a.step("segments are compressed and encrypted", cutInto+`
		cut_into 4200K
		seq 700000 >t/hush-name
		A run --now .
		test -f ../one/segments/*1.zst.age`)
	a.step("copies and dumps go on with a new key", `
		A init --rotate-key --save-key ../key2 .
		random 5000 t/b
		A run --now .
		A dump .
		cp -a t ../want`)
	a.step("the destination shows no file name", `refuses '^$' grep -rl hush-name ../one`)
	a.step("a user cannot read the keys", `
		refuses 'Permission denied' setpriv --reuid 1234 --regid 1234 --clear-groups cat .scoutfs-archive/keys/*
		name=$(scoutfs list-hidden-xattrs .scoutfs-archive | grep -m1 archive.key)
		chmod 755 .scoutfs-archive
		refuses 'not permitted' setpriv --reuid 1234 --regid 1234 --clear-groups getfattr -n $name .scoutfs-archive
		chmod 700 .scoutfs-archive`)
	a.step("no listing of the metadata shows the keys", `
		sync .
		lacks AGE-SECRET getfattr -d -m - .scoutfs-archive
		lacks AGE-SECRET scoutfs print `+a.meta)
	a.step("the keys outlast an emptied state directory", `
		A release t
		find .scoutfs-archive -mindepth 1 -delete
		A stage t
		diff -r t ../want
		A run --now .`)
	a.step("the recipe of the manual recovers the files", `
		mkdir ../plain
		cd ../plain
		key=../key2
		archive=../one
		(`+sealedRecipe(t)+`)
		diff -r t ../want`)
	a.step("the old key file lacks the new key", `refuses 'lacks key' A drill --key ../key1 .`)
	a.step("the new key file has both keys", `says 'compared 2 files' A drill --key ../key2 .`)
	a.step("no file is released without the keys", `
		rm .scoutfs-archive/keys/*
		for name in $(scoutfs list-hidden-xattrs .scoutfs-archive | grep archive.key); do
			setfattr -x $name .scoutfs-archive
		done
		refuses 'the key is missing or wrong' A release t`)
	a.step("health reports the missing keys", `refuses 'archive_key_missing' scoutfs health`)
	a.step("init puts the keys back", `
		A init --key ../key2 .
		A release t`)
	a.awaitCleared("archive_key_missing|archive_unchecked")
	a.step("a repack moves only the file with the old key", `says 'moved 1 file' A repack --rekey .`)
	a.step("a purge names the object that keep_deleted keeps", `
		refuses 'keep_deleted keeps it' A repack --purge .
		says 'copy1 holds .* need' A status .`)

	a.replaceVolume()
	a.step("a restore fails without the keys", `refuses 'the key is missing or wrong' A restore --from ../one .`)
	a.step("a restore works with the key file", `A restore --from ../one --key ../key2 .`)
	a.agent()
	a.step("an agent recalls the restored files", `diff -r t ../want`)
}

func TestArchiverSealedProgram(t *testing.T) {
	a := newTapeArchiver(newVolume(t).mount(), "--compress --encrypt --save-key ../key")
	a.step("the program stores two objects", `
		mkdir t
		random 100000 t/a
		A run --now .
		random 100000 t/b
		A run --now .
		cp -a t ../want
		A release t`)
	a.step("the files come back", `
		: >../read
		A stage t
		diff -r t ../want`)
	a.step("the objects were read in the program's order", `alike <(uniq ../read) <(tac ../written)`)
	a.step("a drill works with the key file", `
		A dump .
		says 'compared 2 files' A drill --key ../key .`)
}
