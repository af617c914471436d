// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/fence/proof"
	"scoutfs/mount"
	"scoutfs/tests/rig/testenv"
)

// awaitVitals repeats the question: on a busy machine answers come too late.
func awaitVitals(t *testing.T, m *mount.Mount, what string, ok func(*mount.Vitals) bool) *mount.Vitals {
	t.Helper()
	var v *mount.Vitals
	if !testenv.Until(waitAll, func() bool { v = m.Vitals(); return ok(v) }) {
		t.Fatalf("not %s: %+v", what, v)
	}
	return v
}

// TestPeers: each mount learns what the other one is.
func TestPeers(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	lo, co := v.options(0), v.options(mountstate.NoSlot)
	lo.Version, lo.RunDir, co.Version, co.RunDir = "v1", t.TempDir(), "v2", t.TempDir()
	fenced, err := proof.DaemonRuns.Set(lo.RunDir)
	must(t, err)
	leader := v.open(lo)
	client := v.open(co)
	for m, own := range map[*mount.Mount]string{leader: "v1", client: "v2"} {
		got := awaitVitals(t, m, "all answer", func(v *mount.Vitals) bool {
			return v.Space != nil && v.Cluster.LeaderSlot != nil && len(v.Mounts) == 2 && v.Mounts[0].Answers &&
				v.Mounts[1].Answers
		})
		for _, p := range got.Mounts {
			leads := p.Version == "v1"
			if p.Role != map[string]string{"v1": mount.RoleLeader, "v2": mount.RoleClient}[p.Version] ||
				p.Self != (p.Version == own) ||
				p.Host == "" || p.Address != "127.0.0.1" || *p.FenceAgent != leads || (p.Slot != nil) != leads {
				t.Errorf("%s sees %+v", own, p)
			}
		}
		if s := got.Space; s.Data.Size != 16<<30 || s.Meta.Free == 0 || s.Meta.Free >= s.Meta.Size ||
			got.Lease == nil || got.CommitsFailing || got.Corrupt != 0 {
			t.Errorf("%s: %+v, %+v", own, got, s)
		}
	}
	must(t, fenced.Close())
	awaitVitals(t, client, "without a fence daemon", func(v *mount.Vitals) bool {
		return len(v.Mounts) == 2 && v.Mounts[0].Answers && v.Mounts[1].Answers && !*v.Mounts[0].FenceAgent &&
			!*v.Mounts[1].FenceAgent
	})
	v.close(client)
	v.close(leader)
	v.check()
}

func TestMetricsAddr(t *testing.T) {
	for addr := range strings.FieldsSeq(":9469 127.0.0.1:1 [::1]:65535 localhost:80") {
		if o, err := mount.WithOptions(mount.DefaultOptions(), "metrics_addr="+addr); err != nil ||
			o.MetricsAddr != addr {
			t.Errorf("%s: %q, %v", addr, o.MetricsAddr, err)
		}
	}
	for _, addr := range []string{"", "9469", "host", ":0", ":65536", ":-1", "::1:80", "http://host:80"} {
		if _, err := mount.WithOptions(mount.DefaultOptions(), "metrics_addr="+addr); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("%q: %v", addr, err)
		}
	}
}
