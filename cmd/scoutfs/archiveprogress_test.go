// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"log/slog"
	"math"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rivo/uniseg"

	"scoutfs/archive"
)

func TestLineOfProgress(t *testing.T) {
	const m = 1 << 20
	for want, readings := range map[string][]archive.Progress{
		"working for 3s":                           {{}, {}},
		"2 files, 3.00MiB, 4.00MiB/s":              {{Bytes: m}, {Files: 2, Bytes: 3 * m}},
		"10 of 40 files, 25%, 10 files/s, 4s left": {{Files: 5}, {Files: 10, TotalFiles: 40}},
		"7 files, 4 files/s":                       {{Files: 5}, {Files: 7}},
		"40 of 40 files, finishing":                {{Files: 5}, {Files: 40, TotalFiles: 40}},
		"5 of 20 files, 10.0MiB of 40.0MiB, 25%, 4.00MiB/s, 8s left": {
			{Files: 4, Bytes: 8 * m}, {Files: 5, Bytes: 10 * m, TotalFiles: 20, TotalBytes: 40 * m},
		},
	} {
		if got := describeProgress(readings, 3*time.Second); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestFailureIsOneSentence(t *testing.T) {
	var screen strings.Builder
	c := newConsole(&screen)
	fail := func(name string) {
		slog.New(c).Error("cannot read a file"+archive.FailureAdvice, "name", name, "err", syscall.EIO)
	}
	fail("a\x1b[2J")
	var exit *exitError
	if err := c.summarize(failures(archive.Report{Failed: 1}, nil)); !errors.As(err, &exit) || exit.err != nil {
		t.Errorf("one failure ends with %v", err)
	}
	fail("b")
	fail("b")
	slog.New(c).Error("a copy is damaged", "path", "c", "err", syscall.EIO)
	fail("c")
	const want = `error: "a\x1b[2J": cannot read a file: input/output error
error: b: cannot read a file: input/output error
error: c: a copy is damaged: input/output error
`
	if screen.String() != want {
		t.Errorf("the screen has %s", &screen)
	}
	err := c.summarize(failures(archive.Report{Failed: 5, Error: "unseen"}, nil))
	if !strings.HasSuffix(err.Error(), "unseen") {
		t.Errorf("a failure that was not printed ends with %v", err)
	}
}

func TestArchiveTablesFit(t *testing.T) {
	const huge = 1023 << 40
	long := strings.Repeat("長い名前\x1b", 30)
	user := new(uint32(math.MaxUint32 - 1))
	page := describeActivity(&archive.Activity{Transfers: []archive.Transfer{
		{
			Kind: "repack", Host: strings.Repeat("h", 64), Destination: strings.Repeat("d", 32), User: user, Path: long,
			Files: 1e6, FilesDone: 1e5, Bytes: huge, BytesDone: huge, Rate: huge, SecondsLeft: 1e5,
			WaitsFor: "a destination that fails",
		},
		{Kind: "recall", Request: "u4294967294-abcdefghij", Files: 1e6, WaitsFor: "its turn"},
	}}, tableWidth)
	page += describeEvent(&archive.Event{Kind: "undelete", User: user, Cause: "watermark", Bytes: huge,
		Path: "/mnt/archive/projects/2019/ocean.nc"}, tableWidth)
	for line := range strings.Lines(page) {
		if uniseg.StringWidth(line) > tableWidth || strings.Contains(line, "\x1b") {
			t.Errorf("%q", line)
		}
	}
}

func TestBytesOfSmallFilesGiveNoTimeLeft(t *testing.T) {
	readings := []archive.Progress{{}, {Bytes: 100, TotalFiles: 1000, TotalBytes: 1000}}
	if line := describeProgress(readings, time.Second); strings.Contains(line, "left") {
		t.Errorf("the line is %q", line)
	}
}
