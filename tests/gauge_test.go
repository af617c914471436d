// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"testing"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// The gauge for the heartbeats of agents rises and falls on all mounts, until it is closed.
func TestGauge(t *testing.T) {
	nodes := newCluster(t, 2)
	nodes[0].sh("touch f")
	own, other := nodes[0].client(), nodes[1].client()
	st, err := own.Lookup(format.RootIno, "f")
	noError(t, "lookup", err)
	g, err := own.OpenGauge(st.Ino)
	noError(t, "open", err)
	now := time.Now().UnixNano()
	for _, want := range []int64{now, now + 1, 5} {
		noError(t, "set", g.Set(want))
		here, err := own.ReadGauge(st.Ino)
		noError(t, "read", err)
		there, err := other.ReadGauge(st.Ino)
		noError(t, "read on the other mount", err)
		if here != want || there != want {
			t.Errorf("the mounts see %d and %d, want %d", here, there, want)
		}
	}
	g.Close()
	testenv.Await(t, "the gauge shows nothing", func() bool {
		n, err := other.ReadGauge(st.Ino)
		return n == 0 && err == nil
	})
}
