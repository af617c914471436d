// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"strings"
	"testing"
	"time"
)

func TestMountInfo(t *testing.T) {
	m := NetOpenInoMap{Args: NetOpenInoMapArgs{Group: InfoGroup(^Rid(0))}}
	if _, ok := m.Info(); ok || m.IsAbsent() || m.Args.Group == HealthGroup || IsInfoGroup(HealthGroup) {
		t.Errorf("zeros in group %#x are taken for an answer", m.Args.Group)
	}
	want := MountInfo{
		Clock: time.Unix(1e9, 5), Age: time.Hour, Slot: -1, FenceAgent: true, FileLocks: 3, Version: "v1\x1b",
		Host: strings.Repeat("h", 64),
	}
	want.AgentRefused, want.DataStalled, want.Stalled = true, true, 4*time.Hour
	want.AgentPowerless, want.Unheard = true, 1<<14|1
	m.SetInfo(want)
	want.Version, want.Host = "v1?", want.Host[:56]
	if got, ok := m.Info(); !ok || got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	long := strings.Repeat("v", 48)
	m.SetInfo(MountInfo{Version: long, Unheard: 2})
	if got, _ := m.Info(); got.Version != long[:versionMax] || got.Unheard != 2 {
		t.Errorf("with a long version: %+v", got)
	}
	m.SetAbsent()
	if _, ok := m.Info(); ok || !m.IsAbsent() {
		t.Error("an absent mount is taken for one that answers")
	}
}
