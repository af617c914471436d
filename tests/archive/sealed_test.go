// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"os"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// sealedRecipe returns the commands of the manual, which need the variables key and archive.
func sealedRecipe(t *testing.T) string {
	page, err := os.ReadFile("../doc/guide/restore.md")
	NoError(t, "read the manual", err)
	_, recipe, _ := strings.Cut(string(page), "archive=/mnt/nas/archive\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	if !strings.Contains(recipe, "age -d") {
		t.Fatal("the manual has no recipe")
	}
	return recipe
}

func TestArchiverSealed(t *testing.T) {
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Do(`mkdir ../one t`)
	a.Step("the key cannot be saved in the volume", `
		refuses 'is in the volume' A init --encrypt --save-key t/key --to ../one .`)
	a.Step("init warns of a lost key", `
		says 'a lost key is a lost archive' A init --compress --encrypt --save-key ../key1 --to ../one .`)
	a.Step("segments are compressed and encrypted", CutInto+`
		cut_into 4200K
		seq 700000 >t/hush-name
		A run --now .
		test -f ../one/segments/*1.zst.age`)
	a.Step("copies and dumps go on with a new key", `
		A init --rotate-key --save-key ../key2 .
		random 5000 t/b
		A run --now .
		A dump .
		cp -a t ../want`)
	a.Step("the destination shows no file name", `refuses '^$' grep -rl hush-name ../one`)
	a.Step("a user cannot read the keys", `
		refuses 'Permission denied' setpriv --reuid 1234 --regid 1234 --clear-groups cat .scoutfs-archive/keys/*
		name=$(scoutfs list-hidden-xattrs .scoutfs-archive | grep -m1 archive.key)
		chmod 755 .scoutfs-archive
		refuses 'not permitted' setpriv --reuid 1234 --regid 1234 --clear-groups getfattr -n $name .scoutfs-archive
		chmod 700 .scoutfs-archive`)
	a.Step("no listing of the metadata shows the keys", `
		sync .
		lacks AGE-SECRET getfattr -d -m - .scoutfs-archive
		lacks AGE-SECRET scoutfs print `+a.Meta)
	a.Step("the keys outlast an emptied state directory", `
		A release t
		find .scoutfs-archive -mindepth 1 -delete
		A stage t
		diff -r t ../want
		A run --now .`)
	a.Step("the recipe of the manual recovers the files", `
		mkdir ../plain
		cd ../plain
		key=../key2
		archive=../one
		(`+sealedRecipe(t)+`)
		diff -r t ../want`)
	a.Step("the old key file lacks the new key", `refuses 'lacks key' A drill --key ../key1 .`)
	a.Step("the new key file has both keys", `says 'compared 2 files' A drill --key ../key2 .`)
	a.Step("no file is released without the keys", `
		rm .scoutfs-archive/keys/*
		for name in $(scoutfs list-hidden-xattrs .scoutfs-archive | grep archive.key); do
			setfattr -x $name .scoutfs-archive
		done
		refuses 'the key is missing or wrong' A release t`)
	a.Step("health reports the missing keys", `refuses 'archive_key_missing' scoutfs health`)
	a.Step("init puts the keys back", `
		A init --key ../key2 .
		A release t`)
	a.AwaitCleared("archive_key_missing|archive_unchecked")
	a.Step("a repack moves only the file with the old key", `says 'moved 1 file' A repack --rekey .`)
	a.Step("a purge names the object that keep_deleted keeps", `
		refuses 'keep_deleted keeps it' A repack --purge .
		says 'copy1 holds .* need' A status .`)

	a.ReplaceVolume()
	a.Step("a restore fails without the keys", `refuses 'the key is missing or wrong' A restore --from ../one .`)
	a.Step("a restore works with the key file", `A restore --from ../one --key ../key2 .`)
	a.Agent()
	a.Step("an agent recalls the restored files", `diff -r t ../want`)
}

func TestArchiverSealedProgram(t *testing.T) {
	a := newTapeArchiver(NewVolume(t).Mount(), "--compress --encrypt --save-key ../key")
	a.Step("the program stores two objects", `
		mkdir t
		random 100000 t/a
		A run --now .
		random 100000 t/b
		A run --now .
		cp -a t ../want
		A release t`)
	a.Step("the files come back", `
		: >../read
		A stage t
		diff -r t ../want`)
	a.Step("the objects were read in the program's order", `alike <(uniq ../read) <(tac ../written)`)
	a.Step("a drill works with the key file", `
		A dump .
		says 'compared 2 files' A drill --key ../key .`)
}
