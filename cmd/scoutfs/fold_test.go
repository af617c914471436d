// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"math"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/archive"
	"scoutfs/archive/activity"
	"scoutfs/daemon/health"
	"scoutfs/mount"
)

// Each display fits, and has all the words that it has in a pipe.
func TestDisplaysFitTerminal(t *testing.T) {
	long := strings.Repeat("the volume's destination doesn't answer ", 5)
	version := &archive.Version{Time: time.Now(), Modified: time.Now(), Path: "/mnt/f"}
	for name, show := range map[string]func(width int) string{
		"status": func(width int) string {
			return fold(describeArchive(&archive.Status{PolicyError: long}, ""), width, " ")
		},
		"health": func(width int) string {
			var b strings.Builder
			f := health.Finding{Code: "archive_destination_failing", Dir: "/mnt", Message: long, Command: long[:80]}
			_ = (&healthReport{Status: health.Warning, Findings: []health.Finding{f}}).print(&b, width)
			return b.String()
		},
		"mounts": func(width int) string {
			var b strings.Builder
			_ = printMounts(&b, []mount.Peer{{
				Rid: "0123456789abcdef", Host: "node1.cluster.example.org", Address: "2001:db8:1234:5678:9abc::1",
				Role: "leader", Version: "0.8~dev", Disconnected: true,
			}}, width)
			return b.String()
		},
		"versions": func(width int) string {
			return describeVersion(version, width)
		},
	} {
		whole, folded := show(math.MaxInt), show(tableWidth)
		if whole == folded {
			t.Errorf("%s needs no folding:\n%s", name, whole)
		}
		for line := range strings.SplitSeq(folded, "\n") {
			if len(line) > tableWidth {
				t.Errorf("%s has %q", name, line)
			}
		}
		for word := range strings.FieldsSeq(whole) {
			if !slices.Contains(strings.Fields(folded), word) {
				t.Errorf("%s lacks %q:\n%s", name, word, folded)
			}
		}
	}
}

func TestFoldedCommandStillRuns(t *testing.T) {
	const command = `printf '[%s]' 'a name  with spaces' "another \" one" a\ b plain words and more of them`
	want, _ := exec.Command("sh", "-c", command).Output()
	for width := 10; width < 40; width += 7 {
		folded := foldCommand(command, width, "  ")
		if got, err := exec.Command("sh", "-c", folded).Output(); err != nil || string(got) != string(want) {
			t.Errorf("%s prints %s, %v", folded, got, err)
		}
	}
}

func TestUnknownFiguresAreNotZero(t *testing.T) {
	status := describeArchive(&archive.Status{
		TotalBytes: 1, IsUncounted: true, States: []archive.Total{{State: "released"}, {State: "pending", Files: 3}},
		Requests: []archive.Request{{ID: "rest", Files: 1}},
	}, "")
	top := describeActivity(&archive.Activity{Transfers: []archive.Transfer{
		{Kind: "recall", Request: "rest", Files: 1, WaitsFor: "its turn"},
	}}, tableWidth)
	page := strings.Join(strings.Fields(status+top), " ")
	for _, want := range []string{
		"released not counted yet pending 3 files", "counted so far", "rest: 1 file left that applications have read",
		"recall - - - - - - - 1 file that applications have read in part, waits for its turn",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("%q is missing in:\n%s%s", want, status, top)
		}
	}
}

func TestVersionNamesOneZone(t *testing.T) {
	at := time.Now()
	words := strings.Fields((&archive.Version{Time: at.UTC(), Modified: at.In(time.FixedZone("", 3600))}).String())
	if zone := at.Format("Z07:00"); !strings.HasSuffix(words[0], zone) || !strings.HasSuffix(words[5], zone) {
		t.Errorf("the line is %q", words)
	}
}

func TestObstacleIsNoTransfer(t *testing.T) {
	pause := archive.Transfer{Kind: activity.Copy, WaitsFor: activity.ForResume}
	pauseOfOne := archive.Transfer{Kind: activity.Copy, Destination: "tape", WaitsFor: activity.ForResume}
	failure := archive.Transfer{Kind: activity.Copy, Destination: "nas", WaitsFor: activity.ForDestination}
	running := archive.Transfer{Kind: activity.Copy, Host: "node1", Destination: "bucket", Rate: 100}
	queued := archive.Transfer{Kind: activity.Recall, WaitsFor: activity.ForTurn}
	for want, rows := range map[string][]archive.Transfer{
		"0 transfers, 0 waiting, 0B/s":               nil,
		"0 transfers, copies paused, 0B/s":           {pause},
		"1 transfer, 1 waiting, copies paused, 0B/s": {queued, pause, pauseOfOne},
		"1 transfer, 1 destination paused, 100B/s":   {running, pauseOfOne},
		"0 transfers, 1 destination failing, 0B/s":   {failure},
	} {
		if got := sumUpActivity(&archive.Activity{Transfers: rows}); got != want {
			t.Errorf("top begins with %q, want %q", got, want)
		}
	}
}
