// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"scoutfs/archive/policy"
	"scoutfs/archive/tape"
	"scoutfs/archive/tape/scsi"
	"scoutfs/daemon/tapeservice"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

// tapeServer runs a tape server in this process, until the result is called.
func tapeServer(t *testing.T, open func(string) (scsi.Device, error)) (stop func()) {
	return tapeServerWithSpool(t, open, t.TempDir())
}

func tapeServerWithSpool(t *testing.T, open func(string) (scsi.Device, error), spool string) (stop func()) {
	c := tape.Config{Changer: simtape.Changer, Drives: []string{simtape.DriveName(0)},
		Spool: spool, SpoolSize: policy.Size{Bytes: 1 << 30}, MinBlank: 1, Metrics: "127.0.0.1:9474"}
	dir := tapeservice.Dir("/run/scoutfs")
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- dir.Serve(ctx, c, open, slog.New(slog.NewTextHandler(t.Output(), nil))) }()
	stop = sync.OnceFunc(func() {
		cancel()
		noError(t, "the tape server", <-done)
	})
	t.Cleanup(stop)
	testenv.Await(t, "the tape server answers", func() bool {
		_, err := dir.Status()
		return err == nil
	})
	return stop
}

func tapeLibrary(t *testing.T) func(string) (scsi.Device, error) {
	if simtape.UsesTgt() {
		return simtape.StartTgt(t, 2, 3, 1000)
	}
	return simtape.New(simtape.Times{}, 2, 3, 4000).Open
}

// tapePrograms installs the destinations tape1 and tape2. The second passes its calls as ssh does.
func tapePrograms(t *testing.T) {
	dir, err := os.MkdirTemp("/run", "programs")
	noError(t, "mkdir", err)
	t.Setenv("SCOUTFS_DESTINATIONS_DIR", dir)
	for name, line := range map[string]string{
		"tape1": `exec ` + bin + ` tape call tape1 "$@"`,
		"tape2": `export SSH_ORIGINAL_COMMAND="$(printf '%s\n' "$@")"; exec ` + bin + ` tape call --ssh tape2`,
	} {
		noError(t, "write", os.WriteFile(dir+"/"+name, []byte("#!/bin/sh\n"+line+"\n"), 0o755))
	}
}

// tapeShorthands has fetch, which spares a test the minute after which the archiver looks again.
const tapeShorthands = `
T() { scoutfs tape "$@"; }
cold() { T call $1 list '' | awk '$3 == "cold" {print $5}'; }
is_warm() { lacks . cold $1; }
fetch() { for key in $(cold $1); do T call $1 warm $key; done; soon is_warm $1; }
`

func TestTapeDisaster(t *testing.T) {
	library := tapeLibrary(t)
	stop := tapeServer(t, library)
	tapePrograms(t)
	a := archiver{newVolume(t).mount()}
	a.step("a pool needs a cartridge", tapeShorthands+`
		refuses 'pool tape1 has no cartridge' A init --to exec:tape1 .
		T label tape1 A00000L9 A00001L9
		A init --to exec:tape1 .
		setting min_age '"0"'`)
	a.step("objects have the size that the server asks for", tapeShorthands+`
		setting size '"8K"'
		mkdir t
		for name in a b c; do random 300000 t/$name; done
		cp -a t ../want
		says 'into 1 object' A run --now .`)
	a.step("a release waits for the read-back", tapeShorthands+`
		refuses 'was read back from tape yet' A release t
		soon A release t
		says 'verified +objects/' T ls A00000L9`)
	a.step("the policy can allow an earlier release", `
		sed -i 's/^\[release\]/&\nbefore_read_back = true/' $policy
		random 5000 t/d
		cp -a t/d ../want
		A run --now .
		says 'released 1 file' A release t/d`)
	stop()
	a.replaceVolume()
	a.step("health misses the server", `refuses 'critical tape_server_down' scoutfs health`)
	tapeServer(t, library)
	a.step("the cartridges alone give the catalogue back", tapeShorthands+`
		refuses 'tape rebuild' A restore --from exec:tape1 .
		says 'A00002L9 blank or foreign' T rebuild`)
	a.step("a mounted archive orders objects only with --fetch", tapeShorthands+pastShorthands+`
		A mount --from exec:tape1 $past
		diff <(ls ../want) <(ls $past/latest/t)
		refuses 'No data available' cat $past/latest/t/a
		umount $past
		A mount --fetch --from exec:tape1 $past
		diff -r ../want $past/latest/t
		umount $past`)
	a.step("a restore gives the volume back", tapeShorthands+`
		A restore --from exec:tape1 .
		fetch tape1
		A stage t
		diff -r t ../want`)
}

func TestTapeDestination(t *testing.T) {
	testenv.Slow(t)
	tapeServer(t, tapeLibrary(t))
	tapePrograms(t)
	archiver{newVolume(t).mount()}.do(`
		scoutfs tape label tape2 A00000L9
		says 'objects +ok' A test-destination --wait 1m exec:tape2`)
}

func TestTapeShelf(t *testing.T) {
	testenv.Slow(t)
	tapeServer(t, tapeLibrary(t))
	tapePrograms(t)
	a := archiver{newVolume(t).mount()}
	a.step("encrypted segments wait for the read-back too", tapeShorthands+cutInto+`
		T label tape1 A00000L9
		T label tape2 A00001L9
		A init --compress --encrypt --save-key ../key --to exec:tape1 --to exec:tape2 .
		cut_into 8K
		random 12000 a
		cp a ../want
		A run --now .
		refuses 'was read back from tape yet' A release a
		soon A release a`)
	a.step("the other copy serves while a cartridge is on the shelf", tapeShorthands+`
		T eject A00000L9
		scoutfs archive stage a >/dev/null 2>&1 &
		soon lacks segments/ cold tape2
		kill $! || :
		wait
		A stage a
		cmp a ../want`)
	a.step("each user sees that the cartridge is wanted", `
		cp $(type -P scoutfs) /run/scoutfs-program
		U() { setpriv --reuid 1234 --regid 1234 --clear-groups /run/scoutfs-program "$@"; }
		refuses 'tape_cartridge_wanted tape: insert cartridge A00000L9' U health
		says 'tape_blanks_low: pool tape2 has 0' U tape status
		says 'A00000L9 +tape1 +filling +shelf' U tape ls
		refuses 'only root' U tape ls A00000L9`)
	reply, err := http.Get("http://127.0.0.1:9474/metrics")
	noError(t, "scrape", err)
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
	tapePrograms(t)
	a := archiver{newVolume(t).mount()}
	a.step("a file with a copy on a disk does not wait for the read-back", tapeShorthands+`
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
	a.step("a file whose only copy is unreadable stays online, and gets a new one", tapeShorthands+`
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
	tapePrograms(t)
	archiver{newVolume(t).mount()}.step("a copy on a disk expires only after the read-back", tapeShorthands+`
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
	runUnderSystemd(t, `
printf 'drives = ["ABSENT"]\nspool_size = "1G"\n' >/etc/scoutfs/tape.toml
systemctl start scoutfs-tape
await 'scoutfs tape status | grep ABSENT'
systemctl stop scoutfs-tape
[ $(systemctl show -P Result scoutfs-tape) = success ]
refuses tape_server_down scoutfs health
`)
}
