// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// The leader is unmounted while the other mounts work: they continue with the next leader, with
// all their locks, and no operation fails.
func TestLeaderLeaves(t *testing.T) {
	nodes := NewCluster(t, 3)
	for round := range 2 {
		l := Leader(t, nodes)
		stop := make(chan struct{})
		var wg sync.WaitGroup
		var mu sync.Mutex
		var longest time.Duration
		Within(t, nodes, time.Minute, func() {
			for n, v := range nodes {
				if v == l {
					continue
				}
				NoError(t, "mkdir", os.MkdirAll(v.On("shared"), 0o755))
				wg.Go(func() {
					for i := 0; ; i++ {
						select {
						case <-stop:
							return
						default:
						}
						start := time.Now()
						name := v.On(fmt.Sprintf("shared/%d.%d.%d", round, n, i))
						if !NoError(t, "create", os.WriteFile(name, []byte(name), 0o644)) {
							return
						}
						mu.Lock()
						longest = max(longest, time.Since(start))
						mu.Unlock()
					}
				})
			}
			time.Sleep(300 * time.Millisecond)
			l.Umount()
			time.Sleep(300 * time.Millisecond)
			close(stop)
			wg.Wait()
		})
		t.Logf("round %d: slot %d left, the longest create took %v", round, l.Slot, longest)
		if next := Leader(t, Others(nodes, l)); next == l {
			t.Error("the leader that left still leads")
		}
		l.Mount()
		a, b := nodes[0].Sh("ls shared"), l.Sh("ls shared")
		if a == "" || a != b {
			t.Errorf("the mounts list no names or different ones:\n%s", FirstDifference(a, b))
		}
	}
}
