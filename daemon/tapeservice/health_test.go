// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tapeservice

import (
	"net/http/httptest"
	"os"
	"slices"
	"testing"

	"scoutfs/archive/tape"
	"scoutfs/archive/tape/library"
	"scoutfs/archive/tape/scsi"
	"scoutfs/daemon/health"
	"scoutfs/tests/rig/testenv"
)

func TestEachCode(t *testing.T) {
	dir := Dir(t.TempDir())
	if _, hasServer := dir.Health(); hasServer {
		t.Fatal("a host without a server seems to have one")
	}
	if err := os.Mkdir(dir.path(""), 0o755); err != nil {
		t.Fatal(err)
	}
	found, _ := dir.Health()
	found = append(found, Judge(&tape.Status{
		IsSpoolFull: true, MinBlank: 1, Pools: []tape.Pool{{}, {Blank: 1, IsStuck: true}},
		Unclear: []string{"verify_every: '6m' can mean minutes or months"},
		Devices: []library.Device{{}, {NeedsCleaning: true}, {Fault: "broken"}, {Waiting: "door"},
			{Alerts: []scsi.Alert{{Flag: 36}}}},
		Cartridges: []tape.Cartridge{{State: "unscanned"}, {State: "faulty", Objects: 1},
			{State: "faulty", Place: "shelf"}, {State: "unknown"}, {Resting: "dirty"}},
	})...)
	found = append(found, Judge(&tape.Status{Cartridges: []tape.Cartridge{{State: "unknown"}}})...)
	for _, c := range Checks {
		if len(found) != len(Checks) ||
			!slices.ContainsFunc(found, func(f health.Finding) bool { return f.Code == c.Code }) {
			t.Errorf("%s is not once among %v", c.Code, found)
		}
	}
}

func TestManualHasMetrics(t *testing.T) {
	alerts := []scsi.Alert{{Flag: 36}}
	status := &tape.Status{
		Pools: []tape.Pool{{Name: "p"}}, Devices: []library.Device{{Alerts: alerts}},
		Cartridges: []tape.Cartridge{{Pool: "p", Room: new(int64), Alerts: alerts}},
	}
	scrape := httptest.NewRecorder()
	collector(func() *tape.Status { return status }).handler().ServeHTTP(scrape, httptest.NewRequest("GET", "/", nil))
	testenv.Table(t, "../../doc/reference/health.md", "Metrics of the tape server",
		testenv.MetricRows(scrape.Body.String()))
}
