// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/simtape"
)

// TestTapeGuide follows the trial without hardware.
func TestTapeGuide(t *testing.T) {
	if _, err := exec.LookPath("tgtd"); err != nil {
		t.Skip("it needs tgtd, which .ci/run and make suite NAME=tape provide")
	}
	const dir = "/run/tape" // the program of a destination needs a trusted directory
	t.Cleanup((&Volume{T: t, Meta: dir + "/meta", Data: dir + "/data", Mnt: dir + "/mnt", Run: RunDir}).Cleanup)
	RunPage(t, "../doc/guide/tape.md", "/var/tmp/tape", dir,
		"$ mkdir", "$ trap 'kill -9 $(jobs -p) 2>/dev/null || :' EXIT; mkdir")
}

func TestTapeRoutine(t *testing.T) {
	sim := simtape.New(simtape.Times{}, 1, 1, 4000)
	sim.Cartridges[0].Records = []simtape.Record{{Length: 512}}
	tapeServer(t, sim.Open)
	TapePrograms(t)
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Step("an erasure needs an answer", TapeShorthands+`
		refuses 'critical tape_catalog_empty' scoutfs health
		refuses 'nothing was erased' T label --erase tape1 A00000L9 </dev/null
		refuses 'nothing was erased' T label --erase tape1 A00000L9 <<<no
		refuses 'data of other software' T label tape1 A00000L9
		says labelled T label --erase tape1 A00000L9 <<<yes
		lacks tape_catalog_empty T status`)
	sim.With(func() {
		sim.Drives[0].Alerts = []int{19, 36}
		sim.Drives[0].Corrected = 7
	})
	a.Step("a program goes on when its object is in the spool", TapeShorthands+`
		A init --compress --encrypt --save-key ../key --to exec:tape1 .
		echo precious >a
		A run --now .
		T verify A00000L9
		A release a
		scoutfs archive run . >/dev/null 2>&1 &
		says precious timeout 55 cat a
		kill $!
		wait`)
	sim.With(func() { sim.Drives[0].Alerts = []int{19} })
	a.Step("the status has the logs of the drive, and the cartridge goes to the vault", TapeShorthands+`
		refuses 'is not erased' T label --erase --yes tape2 A00000L9
		says 'A00000L9 +tape1 +9[0-9][0-9].* 7' T status
		refuses 'drive DRIVE0: TapeAlert 36, temperature' scoutfs health
		lacks ejected T eject --pool tape1
		says 'A00000L9 ejected' T eject --pool tape1 --close`)
	reply, err := http.Get("http://127.0.0.1:9474/metrics")
	NoError(t, "scrape", err)
	defer reply.Body.Close()
	got, _ := io.ReadAll(reply.Body)
	for _, want := range []string{
		`drive_alert{flag="36",serial="DRIVE0"} 1`, `drive_corrected_errors_total{serial="DRIVE0"} 7`,
		`cartridge_alert{cartridge="A00000L9",flag="19"} 1`, `cartridge_room_bytes{cartridge="A00000L9"} 0`,
	} {
		if !strings.Contains(string(got), "scoutfs_tape_"+want) {
			t.Errorf("the metrics lack %s:\n%s", want, got)
		}
	}
}
