// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/archive"
	"scoutfs/client/rundir"
	"scoutfs/mount"

	"github.com/google/go-cmp/cmp"
)

// host is a run directory whose daemons are this process, with plain files as their status trees.
type host struct {
	t      *testing.T
	runDir string
}

func (h host) mount(id string, o mountstate.MountOptions, files map[string]any) *rundir.Record {
	h.t.Helper()
	r, err := rundir.Dir(h.runDir).Add(id, "/dev/data", filepath.Join(h.runDir, "mnt", id), o)
	if err != nil {
		h.t.Fatal(err)
	}
	if err := os.MkdirAll(r.StatusTree(), 0o755); err != nil {
		h.t.Fatal(err)
	}
	for name, v := range files {
		b, err := json.Marshal(v)
		if err != nil {
			h.t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(r.StatusTree(), name), b, 0o600); err != nil {
			h.t.Fatal(err)
		}
	}
	return r
}

func TestAskDaemon(t *testing.T) { synctest.Test(t, testAskDaemon) }

func testAskDaemon(t *testing.T) {
	h := host{t, t.TempDir()}
	cluster := mountstate.Cluster{Term: 7}
	f := AskDaemon(h.runDir, h.mount("f.1.r.1", mountstate.MountOptions{}, map[string]any{
		mount.VitalsFile: mount.Vitals{Cluster: cluster}, "sync.json": map[string]any{"reason": "no driver"},
	}))
	if f.Vitals == nil || f.Vitals.Cluster.Term != 7 ||
		f.SyncProblem != "sync and syncfs do not commit" {
		t.Errorf("a daemon of this release: %+v", f)
	}
	f = AskDaemon(h.runDir, h.mount("f.1.r.2", mountstate.MountOptions{}, map[string]any{"fsid": 1}))
	if f.Vitals != nil || !strings.Contains(fmt.Sprint(f.Silent), "older than release 0.7") {
		t.Errorf("a daemon without vitals: %+v", f)
	}
	f = AskDaemon(h.runDir, h.mount("f.1.r.3", mountstate.MountOptions{}, nil))
	if f.Vitals != nil || f.Silent == nil || f.StoppedPID != 0 {
		t.Errorf("a daemon without status files: %+v", f)
	}
}

// A path selects its mount, and the faults of the archive come from the daemon's status file.
func TestGather(t *testing.T) { synctest.Test(t, testGather) }

func testGather(t *testing.T) {
	h := host{t, t.TempDir()}
	var vitals mount.Vitals
	if err := json.Unmarshal([]byte(`{"space":{}}`), &vitals); err != nil {
		t.Fatal(err)
	}
	faults := []archive.Fault{{Code: "agent_missing", Message: "no agent runs"}}
	without := h.mount("f.1.r.1", mountstate.MountOptions{}, map[string]any{mount.VitalsFile: vitals})
	r := h.mount("f.2.r.2", mountstate.MountOptions{}, map[string]any{
		mount.VitalsFile: vitals, "archive_health.json": map[string]any{"has_archive": true, "faults": faults},
	})
	facts, err := Gather(h.runDir, r.Dir+"/some/file", time.Hour)
	if err != nil || len(facts) != 1 || facts[0].Dir != r.Dir {
		t.Fatalf("%+v, %v", facts, err)
	}
	if diff := cmp.Diff(&Archive{HasArchive: true, Faults: faults}, facts[0].ArchiveHealth); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if got := lookAtArchive(h.runDir, without); len(got.Faults) != 1 || got.Faults[0].Code != "archive_unchecked" {
		t.Errorf("without the status file: %+v", got)
	}
	if _, err := Gather(h.runDir, h.runDir, time.Hour); err == nil || !strings.Contains(err.Error(), r.Dir) {
		t.Errorf("a path outside of the mounts: %v", err)
	}
}
