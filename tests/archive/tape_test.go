// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"scoutfs/archive/tape/scsi"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

// tapeServer runs a tape server in this process, until the result is called.
func tapeServer(t *testing.T, open func(string) (scsi.Device, error)) (stop func()) {
	return TapeServerWithSpool(t, open, t.TempDir())
}

func tapeLibrary(t *testing.T) func(string) (scsi.Device, error) {
	if simtape.UsesTgt() {
		return simtape.StartTgt(t, 2, 3, 1000)
	}
	return simtape.New(simtape.Times{}, 2, 3, 4000).Open
}

func TestTapeDisaster(t *testing.T) {
	library := tapeLibrary(t)
	stop := tapeServer(t, library)
	TapePrograms(t)
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Step("a pool needs a cartridge", TapeShorthands+`
		refuses 'pool tape1 has no cartridge' A init --to exec:tape1 .
		T label tape1 A00000L9 A00001L9
		A init --to exec:tape1 .
		setting min_age '"0"'`)
	a.Step("objects have the size that the server asks for", TapeShorthands+`
		setting size '"8K"'
		mkdir t
		for name in a b c; do random 300000 t/$name; done
		cp -a t ../want
		says 'into 1 object' A run --now .`)
	a.Step("a release waits for the read-back", TapeShorthands+`
		refuses 'was read back from tape yet' A release t
		soon A release t
		says 'verified +objects/' T ls A00000L9`)
	a.Step("the policy can allow an earlier release", `
		sed -i 's/^\[release\]/&\nbefore_read_back = true/' $policy
		random 5000 t/d
		cp -a t/d ../want
		A run --now .
		says 'released 1 file' A release t/d`)
	stop()
	a.ReplaceVolume()
	a.Step("health misses the server", `refuses 'critical tape_server_down' scoutfs health`)
	tapeServer(t, library)
	a.Step("the cartridges alone give the catalogue back", TapeShorthands+`
		refuses 'tape rebuild' A restore --from exec:tape1 .
		says 'A00002L9 blank or foreign' T rebuild`)
	a.Step("a mounted archive orders objects only with --fetch", TapeShorthands+pastShorthands+`
		A mount --from exec:tape1 $past
		diff <(ls ../want) <(ls $past/latest/t)
		refuses 'No data available' cat $past/latest/t/a
		umount $past
		A mount --fetch --from exec:tape1 $past
		diff -r ../want $past/latest/t
		umount $past`)
	a.Step("a restore gives the volume back", TapeShorthands+`
		A restore --from exec:tape1 .
		fetch tape1
		A stage t
		diff -r t ../want`)
}

func TestTapeDestination(t *testing.T) {
	testenv.Slow(t)
	tapeServer(t, tapeLibrary(t))
	TapePrograms(t)
	Archiver{Volume: NewVolume(t).Mount()}.Do(`
		scoutfs tape label tape2 A00000L9
		says 'objects +ok' A test-destination --wait 1m exec:tape2`)
}

func TestTapeShelf(t *testing.T) {
	testenv.Slow(t)
	tapeServer(t, tapeLibrary(t))
	TapePrograms(t)
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Step("encrypted segments wait for the read-back too", TapeShorthands+CutInto+`
		T label tape1 A00000L9
		T label tape2 A00001L9
		A init --compress --encrypt --save-key ../key --to exec:tape1 --to exec:tape2 .
		cut_into 8K
		random 12000 a
		cp a ../want
		A run --now .
		refuses 'was read back from tape yet' A release a
		soon A release a`)
	a.Step("the other copy serves while a cartridge is on the shelf", TapeShorthands+`
		T eject A00000L9
		scoutfs archive stage a >/dev/null 2>&1 &
		soon lacks segments/ cold tape2
		kill $! || :
		wait
		A stage a
		cmp a ../want`)
	a.Step("each user sees that the cartridge is wanted", `
		cp $(type -P scoutfs) /run/scoutfs-program
		U() { setpriv --reuid 1234 --regid 1234 --clear-groups /run/scoutfs-program "$@"; }
		refuses 'tape_cartridge_wanted tape: insert cartridge A00000L9' U health
		says 'tape_blanks_low: pool tape2 has 0' U tape status
		says 'A00000L9 +tape1 +filling +shelf' U tape ls
		refuses 'only root' U tape ls A00000L9`)
	reply, err := http.Get("http://127.0.0.1:9474/metrics")
	NoError(t, "scrape", err)
	defer reply.Body.Close()
	got, _ := io.ReadAll(reply.Body)
	if !strings.Contains(string(got), `scoutfs_tape_health_findings{code="tape_cartridge_wanted",severity="critical"} 1`) {
		t.Errorf("the metrics are:\n%s", got)
	}
}

func TestTapeBadSpot(t *testing.T) {
	testenv.Slow(t)
	sim := simtape.New(simtape.Times{}, 2, 3, 4000)
	tapeServer(t, sim.Open)
	TapePrograms(t)
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Step("a file with a copy on a disk does not wait for the read-back", TapeShorthands+`
		T label tape1 A00000L9 A00001L9
		mkdir ../disk
		A init --to exec:tape1 --to ../disk .
		rule 'name = "only"\ncopies = [{ to = "copy1" }]'
		random 5000 both
		echo precious >only
		A run --now .
		says 'released 1 file' A release both`)
	sim.With(func() {
		for i, r := range sim.Cartridges[0].Records {
			sim.Cartridges[0].Records[i].IsBad = bytes.Contains(r.Data, []byte("precious"))
		}
	})
	a.Step("a file whose only copy is unreadable stays online, and gets a new one", TapeShorthands+`
		soon refuses 'is gone|it is damaged' A release only
		says tape_cartridge_faulty T status
		A run --now .
		soon A release only
		key=$(T ls A00001L9 | grep -o 'objects/[0-9]*/[0-9a-z-]*[.]tar')
		T call tape1 warm $key
		soon says ready T call tape1 stat $key
		A stage only
		grep precious only`)
}

func TestTapeKeepsOtherCopy(t *testing.T) {
	testenv.Slow(t)
	tapeServer(t, tapeLibrary(t))
	TapePrograms(t)
	Archiver{Volume: NewVolume(t).Mount()}.Step("a copy on a disk expires only after the read-back", TapeShorthands+`
		T label tape1 A00000L9
		mkdir ../disk
		A init --to exec:tape1 --to ../disk .
		random 5000 a
		touch -d 2020-01-01 a
		A run --now .
		rule 'copies = [{ to = "copy1" }, { to = "copy2", keep = "0" }]'
		lacks 'dropped expired' A repack .
		T verify A00000L9
		says 'dropped expired' A repack .`)
}

// The server runs within the limits of its unit, also while its drive is switched off.
func TestTapeUnderSystemd(t *testing.T) {
	testenv.Slow(t)
	RunUnderSystemd(t, `
printf 'drives = ["ABSENT"]\nspool_size = "1G"\n' >/etc/scoutfs/tape.toml
systemctl start scoutfs-tape
await 'scoutfs tape status | grep ABSENT'
systemctl stop scoutfs-tape
[ $(systemctl show -P Result scoutfs-tape) = success ]
refuses tape_server_down scoutfs health
`)
}
