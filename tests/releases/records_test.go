// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/released"
	"scoutfs/tests/rig/testenv"
)

// awaitRecords syncs until that writes a record. A mount that was refused asks again after a
// second.
func awaitRecords(v *Volume) {
	v.T.Helper()
	before := v.Counter("txn_records")
	testenv.Await(v.T, "an fsync that writes a record", func() bool {
		v.Sh("echo line >>synced; sync synced")
		return v.Counter("txn_records") > before
	})
}

// expectNoRecords syncs for longer than that second.
func expectNoRecords(v *Volume) {
	v.T.Helper()
	before := v.Counter("txn_records")
	for end := time.Now().Add(1500 * time.Millisecond); time.Now().Before(end); {
		v.Sh("echo line >>synced; sync synced; sleep 0.1")
	}
	if n := v.Counter("txn_records") - before; n != 0 {
		v.T.Errorf("%d records", n)
	}
}

// TestReleaseRefusesRecords: no command of the last release changes a volume whose records it would
// lose, and it mounts again once they are committed.
func TestReleaseRefusesRecords(t *testing.T) {
	old, v := ReleaseProgram(t), NewVolume(t).Mount()
	v.KillWithRecords("echo synced >f; sync f")
	for _, args := range [][]string{
		v.MountArgs(),
		{"check", "--repair", "--yes", "--dead", "--older-super", v.Meta, v.Data},
		{"check", "--salvage", "--yes", "--dead", "--older-super", v.Meta, v.Data},
		{"change-quorum-config", "-F", "--all-dead", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta},
	} {
		if out, err := v.ScoutfsOf(old, args...); err == nil || !strings.Contains(out, "format version 4294967298") {
			t.Errorf("%s: %v\n%s", args, err, out)
		}
	}
	v.Mount().Umount()
	v.MountWith(old)
	v.Sh("grep -q synced f")
}

// TestRecordsWaitForLastUpgrade: mounts use their logs only while none of them is older, and a
// member of the last release can come back after an unmount.
func TestRecordsWaitForLastUpgrade(t *testing.T) {
	old, nodes := ReleaseProgram(t), FormatCluster(t, 3, "127.0.0")
	for _, v := range nodes {
		v.Options = "plainroot"
	}
	MountAll(nodes)
	ours := Leader(t, nodes)
	theirs := Others(nodes, ours)[0]
	awaitRecords(ours)
	awaitRecords(theirs)
	if out, err := theirs.Upgrade("--program", old); err != nil {
		t.Fatalf("downgrade: %v\n%s", err, out)
	}
	expectNoRecords(ours)
	if strings.Contains(theirs.Log(), "invalid message") {
		t.Error("the leader has sent the last release a message that it does not know")
	}
	theirs.Umount()
	expectNoRecords(ours)
	WantText(t, ours.Log(), "an older program was the last to use quorum slot")
	theirs.Options = ""
	theirs.MountWith(old)
	theirs.MustUpgrade()
	awaitRecords(ours)
}

// TestStoredRecords replays the records that earlier programs have left.
func TestStoredRecords(t *testing.T) {
	sets, err := filepath.Glob(released.Numbered(t, "*").Path("crashed.tar.zst"))
	NoError(t, "list the sets", err)
	for _, file := range append(sets, StoredDir+"crashed.tar.zst") {
		dir := filepath.Dir(file)
		t.Run(filepath.Base(dir), func(t *testing.T) { replayStored(t, released.Set(dir)) })
	}
}

// writeCrashedVolume leaves records with each kind of change, with data and without.
func writeCrashedVolume(t *testing.T, s released.Set) {
	v := NewVolume(t).Mount()
	v.Sh(releaseTrees + `mkdir t; fill t/cut 50000; fill t/gone 9000; fill t/overwritten 9000; mkdir ../want`)
	v.KillWithRecords(releaseTrees + `
		rm -f t/gone; truncate -s 5000 t/cut; sync t
		fill t/large 300000; sync t
		echo new | dd of=t/overwritten conv=notrunc,fsync status=none
		echo small >t/small
		setfattr -n scoutfs.srch.tag t/small; setfattr -n scoutfs.totl.size.1.2.3 -v 7 t/small
		sync t; cp -a t/. ../want; touch t; sync t; touch -r t ../want`)
	out, err := BashIn(v.Beside("."), `tar -cS meta data want | zstd -19 >`+s.Path("crashed.tar.zst"))
	NoError(t, out, err)
	v.Mount()
}

func replayStored(t *testing.T, s released.Set) {
	v := unpackVolume(t, s.Path("crashed.tar.zst"), ".")
	report := v.Must("check", v.Meta, v.Data)
	rid := regexp.MustCompile(`mount (\w+) has died with \d+ intent record`).FindStringSubmatch(report)
	if rid == nil {
		t.Fatal("the check finds no records")
	}
	confirmDeaths(v, rid[1])
	v.Mount().Sh(`diff -r ../want t
		test "$(` + Bin + ` read-xattr-totals)" = "1.2.3 = 7, 1"
		test "$(` + Bin + ` search-xattrs scoutfs.srch.tag)" = $(stat -c %i t/small)`)
}

// confirmDeaths does what an administrator does for mounts that ran on another host.
func confirmDeaths(v *Volume, rids ...string) {
	registry := v.Beside("registry")
	v.Flags = []string{"--registry-dir=" + registry}
	fsid := regexp.MustCompile(`fsid ([0-9a-f]+)`).FindStringSubmatch(v.Must("print", v.Meta))[1]
	NoError(v.T, "mkdir", os.MkdirAll(fmt.Sprintf("%s/%016s", registry, fsid), 0o755))
	for _, rid := range rids {
		v.Must("fence", "--registry-dir="+registry, "--confirm", rid)
	}
}
