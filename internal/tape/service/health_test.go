// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package service

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"

	"scoutfs/internal/tape"
	"scoutfs/internal/tape/library"
	"scoutfs/internal/tape/scsi"
	"scoutfs/monitor"
)

func TestEachCode(t *testing.T) {
	page, err := os.ReadFile("../../../doc/guide/tape.md")
	dir := Dir(t.TempDir())
	if _, hasServer := dir.Health(); err != nil || hasServer {
		t.Fatalf("a host without a server: %t, %v", hasServer, err)
	}
	if err := os.Mkdir(dir.path(""), 0o755); err != nil {
		t.Fatal(err)
	}
	found, _ := dir.Health()
	found = append(found, Judge(&tape.Status{
		IsSpoolFull: true, MinBlank: 1, Pools: []tape.Pool{{}, {Blank: 1, IsStuck: true}},
		Devices: []library.Device{{}, {NeedsCleaning: true}, {Fault: "broken"}, {Waiting: "door"},
			{Alerts: []scsi.Alert{{Flag: 36}}}},
		Cartridges: []tape.Cartridge{{State: "unscanned"}, {State: "faulty", Objects: 1},
			{State: "faulty", Place: "shelf"}, {State: "unknown"}, {Resting: "dirty"}},
	})...)
	found = append(found, Judge(&tape.Status{Cartridges: []tape.Cartridge{{State: "unknown"}}})...)
	for _, c := range Checks {
		if len(found) != len(Checks) ||
			!slices.ContainsFunc(found, func(f monitor.Finding) bool { return f.Code == c.Code }) {
			t.Errorf("%s is not once among %v", c.Code, found)
		}
		if !bytes.Contains(page, fmt.Appendf(nil, "`%s` | %s", c.Code, c.Severity)) {
			t.Errorf("the manual lacks %s", c.Code)
		}
	}
}
