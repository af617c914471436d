// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"bytes"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// syncedChanges ends with several records, of which one has the text of the file "small".
const (
	syncedChanges = `mkdir -p d; seq 100000 >d/large; sync d/large; echo in a record >d/small; sync d/small
		chmod 600 d/small; sync d; mv d/large d/moved; sync d`
	hasSyncedChanges = `cmp d/moved <(seq 100000); test "$(cat d/small)" = "in a record"; test $(stat -c %a d/small) = 600`
)

// TestRecordsSurviveKill: the next mount has what was synced, and the job that has synced it has
// lost nothing.
func TestRecordsSurviveKill(t *testing.T) {
	v := NewVolume(t).Mount()
	synced, unsynced := startJob(v), startJob(v)
	crashWithout(v, func() {
		synced.runs("cd $V; " + strings.ReplaceAll(syncedChanges, "\n", ";") + "; cd /")
		unsynced.runs("echo lost >$V/lost")
	})
	v.Mount().Sh(hasSyncedChanges)
	synced.runs("touch $V/more; sync $V/more")
	unsynced.getsEIO("touch $V/more")
}

// TestRepairReplaysRecords: a check changes nothing, and a repair commits the records.
func TestRepairReplaysRecords(t *testing.T) {
	for _, how := range []string{"--repair", "--salvage"} {
		t.Run(how, func(t *testing.T) {
			v := NewVolume(t).Mount()
			v.KillWithRecords(syncedChanges)
			WantText(t, v.Must("check", how, v.Meta, v.Data), "this check includes", "4 inodes")
			WantText(t, v.Must("print", v.Meta), "marks: 0x00000001")
			WantText(t, v.Must("check", how, "--yes", "--dead", v.Meta, v.Data), "are now committed", "4 inodes")
			if out := v.Must("print", v.Meta); strings.Contains(out, "marks:") {
				t.Error("the mark is still there")
			}
			v.Mount().Sh(hasSyncedChanges)
		})
	}
}

// TestRecordsBesideDamage: if the list that leads to the records is lost, the check says so, and a
// salvage brings back a volume that mounts.
func TestRecordsBesideDamage(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo committed >old")
	v.KillWithRecords(syncedChanges)
	list := regexp.MustCompile(`  meta_avail: blkno (\d+)`).FindStringSubmatch(v.Must("print", v.Meta))
	if list == nil {
		t.Fatal("print shows no log tree")
	}
	Poke(t, v.Meta, parseBlock(t, list[1])+100, bytes.Repeat([]byte{0xff}, 100))
	out, err := v.Scoutfs("check", v.Meta, v.Data)
	if err == nil {
		t.Error("the check has found nothing")
	}
	WantText(t, out, "intent log", "a salvage drops")
	WantText(t, v.Must("check", "--salvage", "--without-archive", "--yes", "--dead", v.Meta, v.Data), "a salvage drops")
	v.Mount().Sh("grep -q committed old")
}

func parseBlock(t *testing.T, number string) int64 {
	n, err := strconv.ParseInt(number, 10, 64)
	NoError(t, "parse", err)
	return n << format.LargeShift
}

// TestWithoutIntentLog: the option, and a volume that the original may join, leave no mark.
func TestWithoutIntentLog(t *testing.T) {
	with := NewVolume(t)
	with.Options = "nointent_log"
	for _, v := range []*Volume{with, NewKeylessVolume(t)} {
		v.Mount().Sh(syncedChanges)
		if n := v.Counter("txn_records"); n != 0 || strings.Contains(v.Must("print", v.Meta), "marks:") {
			t.Errorf("options %q: %d records, or the mark", v.Options, n)
		}
	}
}
