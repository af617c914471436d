// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"
	"time"

	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// The gauge for the heartbeats of agents rises and falls on all mounts, until it is closed.
func TestGauge(t *testing.T) {
	nodes := NewCluster(t, 2)
	nodes[0].Sh("touch f")
	own, other := nodes[0].Client(), nodes[1].Client()
	st, err := own.Lookup(format.RootIno, "f")
	NoError(t, "lookup", err)
	g, err := own.OpenGauge(st.Ino)
	NoError(t, "open", err)
	now := time.Now().UnixNano()
	for _, want := range []int64{now, now + 1, 5} {
		NoError(t, "set", g.Set(want))
		here, err := own.ReadGauge(st.Ino)
		NoError(t, "read", err)
		there, err := other.ReadGauge(st.Ino)
		NoError(t, "read on the other mount", err)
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
