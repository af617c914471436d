// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/released"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

// TestWriteReleaseData writes a set like those of testdata/releases with the program under test,
// and opens it as later releases will. `make suite NAME=release-data` keeps it in the directory
// RELEASE_DATA.
func TestWriteReleaseData(t *testing.T) {
	testenv.Slow(t)
	keep := os.Getenv("RELEASE_DATA")
	if _, err := os.Stat(keep); err == nil || strings.HasSuffix(keep, "~dev") {
		t.Fatalf("%s exists or is no release: write the new release's number into cmd/scoutfs/VERSION", keep)
	}
	s := released.Set(t.TempDir())
	for _, step := range []struct {
		name string
		run  func(*testing.T, released.Set)
	}{
		{"write the volume", writeReleaseVolume},
		{"write the tapes", writeReleaseTapes},
		{"write the crashed volume", writeCrashedVolume},
		{"write the summed volume", writeSummedVolume},
		{"replay", replayStored},
		{"heal new data", healSummed},
		{"recall", recallReleased},
		{"undelete", undeleteReleased},
		{"restore", restoreReleased},
		{"heal", healReleased},
		{"heal changed files", healReleasedChanges},
		{"read the log", readReleasedLog},
		{"keep the group", keepReleasedGroup},
		{"restore the tapes", restoreReleasedTapes},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, s) }) {
			return
		}
	}
	if keep != "" {
		NoError(t, "allow writes", AllowWrites(filepath.Dir(keep)))
		NoError(t, "keep the set", os.CopyFS(keep, os.DirFS(string(s))))
	}
}

// releaseTrees has "fill FILE SIZE", whose contents compress well and differ between files and
// between blocks, and "variety DIR", which makes a tree with each kind of entry.
const releaseTrees = `
fill() { seq -f "%4000.0f of $(cksum <<<"$PWD $1")" $(($2 / 4000 + 1)) >"$1"; truncate -s $2 "$1"; }
variety() (
	mkdir -p $1/{d0,d1,d2,'empty dir'}
	cd $1
	for i in $(seq 60); do fill d$((i % 3))/f$i $((i * i * 37)); done
	for name in ' lead' $'caf\xe9' $'new\nline' größe $(printf 'n%.0s' {1..255}); do fill "$name" 250; done
	fill sparse 5000
	dd if=d0/f60 of=sparse bs=4k seek=2000 count=2 status=none
	truncate -s 9M sparse
	touch empty
	ln d1/f1 hard
	ln -s d2/f2 soft
	mkfifo fifo
	mknod null c 1 3
	chown 1234:99 d0/f3
	chmod 4750 d0/f3
	touch -d '1969-07-20 20:17:40.5' d1/f4
	setfattr -n user.a=b -v 0x00ff d2/f5
	setfacl -m u:77:rw d0/f6
	setfacl -d -m g:5:rx 'empty dir'
)
`

func writeReleaseVolume(t *testing.T, s released.Set) {
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Step("a plain and a sealed destination", CutInto+`
		mkdir ../{copies,sealed,source}
		A init --compress --encrypt --save-key ../first.key --to ../sealed .
		sed -i "/^\[destinations\]/a copy2 = \"$(realpath ../copies)\"" $policy
		sed -i '/^\[storage\]/a copy2 = { encrypt = false }' $policy
		setting copies '[{ to = "copy1", age = "4m" }, { to = "copy2", age = "4m" }]'
		A init .
		printf '%s\n' '[log]' 'keep = "36500d"' '[limits]' \
			'copy2 = { streams = 3, write = "08:00,1G 18:00,off", drill_bytes = "1G" }' >>$policy
		test -s .scoutfs-archive/witness
		cut_into 4200K`)
	a.Step("the first state", releaseTrees+`
		variety released
		variety online
		scoutfs project set online --limit 1G
		fill released/segmented 9000001
		{ echo this block will rot; seq 30000; } >online/checked
		mkdir changed
		{ echo this block will rot; seq 60000; } >changed/log
		echo first version >released/twice
		mkdir gone
		echo deleted after its copy >gone/file
		A run --now .
		A dump .
		date -u +%FT%T.%NZ >../then`)
	a.Step("the second state has another key, and the files of a retired source", releaseTrees+`
		A init --rotate-key --save-key ../archive.key .
		rm -r gone
		mv released/d2 released/moved
		echo second version >released/twice
		variety ../nas
		A import ../nas released/imported
		A stage released/imported
		A run --now .
		sed -i '/^nas = /d' $policy`)
	var manifest []byte
	for _, tree := range []string{"released", "online"} {
		for _, line := range manifestOf(a.Volume, a.On(tree)) {
			manifest = fmt.Appendln(manifest, tree, line)
		}
	}
	NoError(t, "write", os.WriteFile(s.Path("manifest.txt"), manifest, 0o644))
	a.Step("a group has a total, a retention and a hold", `
		rule 'path = "group"\nkeep_deleted = "100y"\ncopies = [{ to = "copy1" }, { to = "copy2" }]'
		mkdir -p group/case
		seq 1000 | tee group/case/evidence >group/grown
		scoutfs project set group --total 1M
		A hold --reason 'case 1' group/case
		A run --now .
		A release group`)
	// tar keeps neither the ctime of the source nor the fraction of its mtime.
	a.Step("two files depend on their source", releaseTrees+`
		A release released
		fill ../source/bundle 79000
		touch -d 2020-02-02 ../source/bundle
		printf '%s\n' path,key,offset,size one,bundle,0,70000 two,bundle,70000,9000 |
			A import --ignore-ctime --list - ../source waiting
		A dump .`)
	a.Step("three files have changes that no copy has", `
		fallocate -l 9000 group/grown
		echo appended after its copy >>changed/log
		echo no checksum covers this >changed/doubted
		refuses '^error: changed/doubted: ' A scrub --after-loss . changed/doubted`)
	a.Umount()
	a.Step("pack", `
		zstd -19 --rm `+s.Path("manifest.txt")+`
		tar -C .. -cS meta data copies sealed source archive.key then | zstd -19 >`+s.Path("volume.tar.zst"))
}

func writeReleaseTapes(t *testing.T, s released.Set) {
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Do(`mkdir ../{cartridges,spool}`)
	library := simtape.New(simtape.Times{}, 1, 4, released.CartridgeRecords)
	stop := TapeServerWithSpool(t, library.Open, a.Beside("spool"))
	TapePrograms(t)
	a.Step("the objects fill more than one cartridge", TapeShorthands+releaseTrees+`
		T label tape1 A0000{0,1,2,3}L9
		A init --to exec:tape1 .
		mkdir t
		ln -s 1 t/link
		for i in $(seq 20); do
			fill t/$i $((i * 60000))
			((i % 7)) || A run --now .
		done
		A run --now .
		cp -a t ../want
		soon A release t
		A dump .
		says objects/ T ls A00001L9`)
	stop()
	library.Save(t, a.Beside("cartridges"))
	a.Step("pack", `tar -C .. -c cartridges spool want | zstd -19 >`+s.Path("tapes.tar.zst"))
}
