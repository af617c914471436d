// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"scoutfs/archive/policy"
	"scoutfs/archive/tape"
	"scoutfs/archive/tape/scsi"
	"scoutfs/daemon/tapeservice"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

// GatewayProgram returns the path of versitygw, or skips the test.
func GatewayProgram(t *testing.T) string {
	program := os.Getenv("VERSITYGW")
	if program == "" {
		t.Skip("VERSITYGW does not name the program: see make suite NAME=bucket")
	}
	return program
}

// Archiver is a mount with an archive in the directories ../one and ../two.
type Archiver struct{ *Volume }

// NewArchiver makes an archive on a mounted volume, whose policy waits for nothing.
func NewArchiver(v *Volume) Archiver {
	a := Archiver{v}
	a.Do(
		`mkdir ../one ../two; A init --to ../one --to ../two .; setting wait '"0"'; setting min_age '"0"'; sed -i 's/"4m"/"0"/g' $policy`)
	return a
}

// Do runs a script in the mount, with shorthands.
func (a Archiver) Do(script string) string {
	a.T.Helper()
	return a.Sh("PATH=" + filepath.Dir(Bin) + ":$PATH\n" + ArchiveShorthands + script)
}

// ArchiveShorthands adds to the helpers of [StrictBash]. "all STATE PATH..." demands that each path
// has at least one file, and that all its files are in that state.
const ArchiveShorthands = `policy=.scoutfs-archive/policy.toml
A() { scoutfs archive "$@"; }
setting() { sed -i "s|^$1 = .*|$1 = $2|" $policy; }
rule() { sed -i "0,/^# A copy is made/s||[[rule]]\n$1\n&|" $policy; }
soon() { for _ in $(seq 400); do "$@" >/dev/null 2>&1 && return; sync .; sleep 0.2; done; "$@"; }
all() {
	local path out line
	for path in "$2" "${@:3}"; do
		out=$(A ls "$path") || return
		while read -r line; do # An empty output gives one empty line.
			[[ $line == "$1 "* ]] || { echo "$path is not all $1: $out"; return 1; }
		done <<<"$out"
	done
}
random() { head -c $1 /dev/urandom > $2; }
copy() { A ls --json $2 | sed -nE 's/.*"destination":"'$1'","object":"([^"]*)","version":[0-9]*,"offset":([0-9]*).*/\1 \2/p' | grep .; }
object() { ls ../*/objects/*/$(copy $1 $2 | cut -d' ' -f1).tar; }
damage() { echo damage | dd of=$(object $1 $2) bs=1 seek=$(copy $1 $2 | cut -d' ' -f2) conv=notrunc status=none; }
describe() { find $1 -printf '%p %y %m %U %G %T@ %l\n' ! -type d -printf '%p %s %n\n' | sort; find $1 -print0 | sort -z | xargs -0 getfattr -hd -m - -e hex; }
`

// Agent runs an agent until kill is called or the test ends.
func (a Archiver) Agent() (kill func()) {
	var log bytes.Buffer
	c := exec.Command(Bin, "archive", "run", a.Mnt)
	c.Stderr = &log
	if err := c.Start(); err != nil {
		a.T.Fatal(err)
	}
	ended, killed := EndOf(c), false
	a.T.Cleanup(func() {
		if !killed {
			_ = c.Process.Signal(syscall.SIGTERM)
			NoError(a.T, "the agent's end", <-ended)
		}
		if a.T.Failed() {
			a.T.Logf("the agent's log:\n%.4000s", log.String())
		}
	})
	return func() {
		killed = true
		_ = c.Process.Kill()
		<-ended
	}
}

// ReplaceVolume puts a new volume in the place of the old one.
func (a Archiver) ReplaceVolume() {
	a.Umount()
	a.Check()
	a.Must("mkfs", "-f", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", a.Port), a.Meta, a.Data)
	a.Mount()
}

const SampleTree = `
mkdir -p t/d/deep t/hollow; cd t
for i in $(seq 30); do random $((i * 777)) d/f$i; done
random 9000001 big; touch empty; echo odd > $'100% \xe4\nname'; ln d/f1 hard; ln -s d/f2 soft
random 5000 sparse; dd if=big of=sparse bs=4k seek=3000 count=2 status=none; truncate -s 13M sparse
chown 1234:99 d/f3; chown -h 7:8 soft; chmod 4750 d/f3; touch -d '1969-07-20 20:17:40.5' d/f4
setfattr -n user.a=b -v 0x00ff d/f5; setfacl -m u:77:rw d/f6; setfacl -d -m g:5:rx d/deep
cd ..; cp -a t ../want
`

// Step is do for a script that proves one claim. The last claim in the log is the one that failed.
func (a Archiver) Step(claim, script string) {
	a.T.Helper()
	a.T.Log(claim)
	a.Do(script)
}

const CutInto = `cut_into() { sed -i "s|^# segment_size = .*|segment_size = \"$1\"|" $policy; }
`

// Rot changes a byte of a file on the data device, and returns its place there.
func (v *Volume) Rot(name string, off int64) int64 {
	v.Sh("sync " + name)
	for line := range strings.Lines(v.Must("get-fiemap", "-b", "--json", v.On(name))) {
		var e struct{ Logical, Physical, Length int64 }
		NoError(v.T, "get-fiemap", json.Unmarshal([]byte(line), &e))
		if at := e.Physical + off - e.Logical; e.Logical <= off && off < e.Logical+e.Length {
			dev, err := os.OpenFile(v.Data, os.O_RDWR|os.O_SYNC, 0)
			NoError(v.T, "open the device", err)
			b := make([]byte, 1)
			_, errRead := dev.ReadAt(b, at)
			_, errWrite := dev.WriteAt([]byte{b[0] ^ 4}, at)
			NoError(v.T, "change the device", errors.Join(errRead, errWrite, dev.Close()))
			v.Sh("dd iflag=nocache count=0 status=none if=" + name)
			return at
		}
	}
	v.T.Fatalf("byte %d of %s is not on the device", off, name)
	return 0
}

// TapeServerWithSpool runs a tape server with one drive in this process.
func TapeServerWithSpool(t *testing.T, open func(string) (scsi.Device, error), spool string) (stop func()) {
	c := tape.Config{Changer: simtape.Changer, Drives: []string{simtape.DriveName(0)},
		Spool: spool, SpoolSize: policy.Size{Bytes: 1 << 30}, MinBlank: 1, Metrics: "127.0.0.1:9474"}
	dir := tapeservice.Dir("/run/scoutfs")
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- dir.Serve(ctx, c, open, slog.New(slog.NewTextHandler(t.Output(), nil))) }()
	stop = sync.OnceFunc(func() {
		cancel()
		NoError(t, "the tape server", <-done)
	})
	t.Cleanup(stop)
	testenv.Await(t, "the tape server answers", func() bool {
		_, err := dir.Status()
		return err == nil
	})
	return stop
}

// TapePrograms installs the destinations tape1 and tape2. The second passes its calls as ssh does.
func TapePrograms(t *testing.T) {
	dir, err := os.MkdirTemp("/run", "programs")
	NoError(t, "mkdir", err)
	t.Setenv("SCOUTFS_DESTINATIONS_DIR", dir)
	for name, line := range map[string]string{
		"tape1": `exec ` + Bin + ` tape call tape1 "$@"`,
		"tape2": `export SSH_ORIGINAL_COMMAND="$(printf '%s\n' "$@")"; exec ` + Bin + ` tape call --ssh tape2`,
	} {
		NoError(t, "write", os.WriteFile(dir+"/"+name, []byte("#!/bin/sh\n"+line+"\n"), 0o755))
	}
}

// TapeShorthands has fetch, which spares a test the minute after which the archiver looks again.
const TapeShorthands = `
T() { scoutfs tape "$@"; }
cold() { T call $1 list '' | awk '$3 == "cold" {print $5}'; }
is_warm() { lacks . cold $1; }
fetch() { for key in $(cold $1); do T call $1 warm $key; done; soon is_warm $1; }
`

// AwaitPlaces waits until programs wait for n places of offline files.
func (v *Volume) AwaitPlaces(n int) {
	v.T.Helper()
	testenv.Await(v.T, fmt.Sprint(n, " places are waited for"), func() bool {
		return strings.Count(v.Must("data-waiting", "-p", v.Mnt, "-I", "0", "-B", "0"), "\n") == n
	})
}
