// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/simtape"
)

// TestTapeBySGIO runs itself in an emulated machine, which has the library of tgt as SCSI devices.
func TestTapeBySGIO(t *testing.T) {
	if _, err := os.Stat("/bin/mtx"); err == nil && Emulated {
		tapeInGuest(t)
		return
	} else if !simtape.UsesTgt() {
		t.Skip("make suite NAME=tape runs this test")
	}
	AllowGoCache(t) // bin/guest builds the program for the machine
	simtape.StartTgt(t, 1, 4, 1000)
	devices := "-device virtio-scsi-pci"
	for lun := 1; lun <= 2; lun++ {
		devices += fmt.Sprintf(" -drive if=none,id=l%d,format=raw,file=%s"+
			" -device scsi-generic,drive=l%[1]d,scsi-id=%[1]d", lun, simtape.TgtURL(lun))
	}
	self, err := os.Executable()
	NoError(t, "find the test", err)
	guest := exec.Command("../bin/guest", "-kernel", "6.12", "-modules", "fuse,loop,virtio_scsi,sg,st",
		"-qemu", devices,
		"-with",
		"age,age-keygen,awk,bash,cat,cmp,cp,dd,grep,head,ip,mkdir,mount,mt,mtx,sed,seq,sh,sleep,sync,tar,umount,zstd",
		self, "-test.v", "-test.run", "^TestTapeBySGIO$")
	log, err := os.Create(t.TempDir() + "/guest.log") // which can be followed during the run
	NoError(t, "create the log", err)
	defer log.Close()
	guest.Stdout = log
	guest.Stderr = log
	err = guest.Run()
	out, _ := os.ReadFile(log.Name())
	t.Logf("%s", out)
	if err != nil || !bytes.Contains(out, []byte("--- PASS: TestTapeBySGIO")) {
		t.Fatalf("the test has not passed in the guest: %v", err)
	}
}

func tapeInGuest(t *testing.T) {
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Do(`scoutfs tape devices >../devices`)
	const common = TapeShorthands + `
		export TAPE=/dev/nst0 CHANGER=$(awk '$1 == "changer" {print $NF}' ../devices)
		serve() { scoutfs tape serve --config ../tape.toml >>../log 2>&1 & echo $! >../pid; soon T status; }
		stop() { kill $1 $(cat ../pid); soon mt status; }
		slot() { mtx status | sed -n "s/.*Storage Element \([0-9]*\):Full.*$1.*/\1/p"; }
		trap 'cat ../log' EXIT
		: >../log
	`
	a.Step("the server leaves a cartridge of tar alone, and keeps mt from its drive", common+`
		mkdir ../spool
		printf 'changer = "CHANGER"\ndrives = ["DRIVE0"]\nspool = "%s"\n' ${PWD%/*}/spool >../tape.toml
		mtx load 4 0
		soon mt rewind
		tar -c -C .. tape.toml
		serve
		refuses 'data of other software' T label tape1 A00003L9
		refuses 'busy' mt rewind
		says passed T test --size 2M A00002L9
		T label tape1 A00000L9`)
	// The archiver would start the program hundreds of times, which takes too long in a guest.
	a.Step("a server appends after another one was killed", common+`
		random 700000 a
		tar -cf - a | T call tape1 put upload
		T call tape1 commit upload objects/plain
		stop -9
		serve
		age-keygen -o ../key
		tar -cf - a | zstd | age -e -i ../key | T call tape1 put upload
		T call tape1 commit upload objects/sealed`)
	a.Step("the server reads the cartridge back", common+`
		T verify A00000L9
		T ls A00000L9 >../list
		grep 'verified.*plain' ../list >../plain
		grep 'verified.*sealed' ../list >../sealed
		T eject A00002L9
		stop -TERM`)
	a.Step("mtx, mt and tar read the cartridges", common+`
		says 'IMPORT/EXPORT:Full.*A00002L9' mtx status
		load() {
			mtx unload $(mtx status | sed -n 's/.*Storage Element \([0-9]*\):Empty.*/\1/p' | sed -n 1p) 0
			mtx load $(slot $1) 0
			soon mt rewind
		}
		load A00003L9
		says tape.toml tar -t
		load A00000L9
		says '^VOL1A00000 ' dd if=$TAPE bs=80 count=1
		mt asf 2
		says '"key": "' tar -b 512 -xO
		read -r _ file _ <../plain
		mt asf $file
		tar -b 512 -xO a | cmp - a
		read -r _ file size _ <../sealed
		mt asf $file
		dd if=$TAPE bs=256k count=$(((size + 262143) / 262144)) of=../object
		head -c $size ../object | age -d -i ../key | zstd -d | tar -xOf - a | cmp - a`)
}
