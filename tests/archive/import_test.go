// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

func TestImportPage(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`mkdir -p ../nas/papers; echo Welcome > ../nas/README; seq 100000 > ../nas/papers/results`)
	RunPage(t, "../doc/guide/import.md", "/mnt/archive", a.Mnt, "/mnt/nas", filepath.Dir(a.Mnt)+"/nas")
}

// TestImportKinds imports a tree, its tar file, and its files through a program.
func TestImportKinds(t *testing.T) {
	example, _ := filepath.Abs("../packaging/example-destination")
	a := NewArchiver(NewVolume(t).Mount())
	programs, err := os.MkdirTemp("/run", "programs") // other users may write above the test's directory
	NoError(t, "mkdir", err)
	t.Setenv("SCOUTFS_DESTINATIONS_DIR", programs)
	a.Do(`mkdir ../nas; (cd ../nas` + SampleTree + `ln -P t/soft t/soft2; tar --acls --xattrs -Scf ../t.tar t)
		printf '#!/bin/sh\nSTORE=%s exec sh ` + example + ` "$@"' $PWD/../nas/t/d > ` + programs + `/old
		chmod +x ` + programs + `/old
		times() { stat -c '%n %x %y %z' ../nas/t ../nas/t/big; }
		same() { diff <(cd ../nas; describe t) <(cd $1; describe t); }
		touch -a -d 2001-01-01 ../nas/t ../nas/t/big; times > ../times
		A import ../nas tree; A import --tar ../t.tar tar; A import exec:old program
		says tree/t/big scoutfs find tree -state pending
		A stage tar; A run --now .; all released tree/t/d program; A stage .
		times | diff - ../times; diff -r ../nas/t/d program -x deep
		for d in tree tar; do same $d; diff -r ../nas/t $d/t; test $(stat -c %b $d/t/sparse) -lt 100; done
		cd ../nas/t; echo 1 >> hard; echo 2 >> d/f6; echo 3 >> d/f7; rm empty; mkdir empty; setfacl -k d/deep
		chmod 700 d; ln -sf d/f9 soft; cd $OLDPWD
		exec 3>> tree/t/d/f7; says ', 1 skipped' A import ../nas tree; exec 3>&-
		says ' 1 replaced' A import ../nas tree; A stage tree; same tree; diff -r ../nas/t tree/t`)
}

// TestImportBucket imports from a real S3 server.
func TestImportBucket(t *testing.T) {
	a, addr := archiverWithServer(t)
	a = NewArchiver(a.Volume)
	a.Do(`endpoint=http://` + addr + `
		s3() { curl -fsS --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u test:test-secret \
			-H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"; }
		put() { s3 -T $1 $endpoint/bucket/$2; }
		mkdir ../want; random 6M ../want/big; random 999 ../want/.small; tar -C ../want -cf ../t.tar .
		put ../want/big files/d/a%20b%2Bc; put ../t.tar tars/t.tar
		for key in .small changed gone; do put ../want/.small files/$key; done
		A import "s3://bucket/files?endpoint=$endpoint" files; A import --tar "s3://bucket/tars?endpoint=$endpoint" tar
		printf 'path,key,offset,size\npart,d/a b+c,5,7\n' | A import --list - "s3://bucket/files?endpoint=$endpoint" .
		random 999 ../other; put ../other files/changed; s3 -X DELETE $endpoint/bucket/files/gone
		refuses '2 failures' A stage files; all damaged files/changed files/gone; rm files/gone
		says ' 1 replaced' A import "s3://bucket/files?endpoint=$endpoint" files
		A run --now .; s3 -X DELETE $endpoint/bucket/tars/t.tar; A stage .
		diff -r ../want tar; cmp ../want/big 'files/d/a b+c'; cmp ../other files/changed
		cmp -n7 -i5:0 ../want/big part`)
}

// TestImportToTape moves the files of a user from a NAS into a project, and from there onto tape.
func TestImportToTape(t *testing.T) {
	testenv.Slow(t)
	sim := simtape.New(simtape.Times{}, 2, 3, 4000)
	sim.Before = func(*simtape.Drive, []byte) error { // the first cartridge loses one of the files
		for i, r := range sim.Cartridges[0].Records {
			sim.Cartridges[0].Records[i].IsBad = bytes.Contains(r.Data, []byte("precious"))
		}
		return nil
	}
	tapeServer(t, sim.Open)
	TapePrograms(t)
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Step("only root imports", TapeShorthands+`
		T label tape1 A00000L9 A00001L9
		A init --to exec:tape1 .
		mkdir ../nas lab
		for name in a b c; do random 300000 ../nas/$name; done
		echo precious >>../nas/b
		chown -R 1234 ../nas lab
		scoutfs project set lab --inodes 5
		cp $(type -P scoutfs) /run/scoutfs-program
		refuses root setpriv --reuid 1234 --regid 1234 --clear-groups /run/scoutfs-program archive import ../nas lab`)
	a.Step("the files count in the project", `
		A import ../nas lab
		refuses quota setpriv --reuid 1234 --regid 1234 --clear-groups touch lab/d lab/e lab/f
		rm -f lab/[def]`)
	a.Step("the source is needed until the tape was read back", `
		says 'copied 3 files' A run --now .
		says 'needed for 3 files' A status .
		is_free() { A run --now . && A status . | grep 'can be switched off'; }
		soon is_free`)
	a.Step("the tape alone has the files", TapeShorthands+`
		mv ../nas ../want
		says tape_cartridge_faulty T status
		for key in $(T ls A00001L9 | grep -o 'objects/.*tar$'); do
			T call tape1 warm $key
			soon says ready T call tape1 stat $key
		done
		A stage lab
		diff -r lab ../want`)
}
