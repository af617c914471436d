// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

// leader is the node that runs the server.
func leader(t *testing.T, nodes []*volume) *volume {
	t.Helper()
	for range 500 {
		for _, v := range nodes {
			if b, _ := os.ReadFile(v.status("quorum/is_leader")); strings.TrimSpace(string(b)) == "1" {
				return v
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("no leader")
	return nil
}

// status is the path of a file of the mount's status tree.
func (v *volume) status(name string) string {
	v.t.Helper()
	var record struct{ ID string }
	b, _ := os.ReadFile(v.run + "/mounts/" + v.escaped() + ".json")
	if json.Unmarshal(b, &record) == nil && record.ID != "" {
		return fmt.Sprintf("%s/sysfs/%s/%s", v.run, record.ID, name)
	}
	// The record has another name. Asking the mount costs two processes.
	fsid, rid := field(v.t, v.must("statfs", "-s", "fsid", "-p", v.mnt)), field(v.t,
		v.must("statfs", "-s", "rid", "-p", v.mnt))
	return fmt.Sprintf("%s/sysfs/f.%s.r.%s/%s", v.run, fsid[:6], rid[:6], name)
}

// The leader is unmounted while the other mounts work: they continue with the next leader, with
// all their locks, and no operation fails.
func TestLeaderLeaves(t *testing.T) {
	nodes := newCluster(t, 3)
	for round := range 2 {
		l := leader(t, nodes)
		stop := make(chan struct{})
		var wg sync.WaitGroup
		var mu sync.Mutex
		var longest time.Duration
		within(t, nodes, time.Minute, func() {
			for n, v := range nodes {
				if v == l {
					continue
				}
				noError(t, "mkdir", os.MkdirAll(v.on("shared"), 0o755))
				wg.Go(func() {
					for i := 0; ; i++ {
						select {
						case <-stop:
							return
						default:
						}
						start := time.Now()
						name := v.on(fmt.Sprintf("shared/%d.%d.%d", round, n, i))
						if !noError(t, "create", os.WriteFile(name, []byte(name), 0o644)) {
							return
						}
						mu.Lock()
						longest = max(longest, time.Since(start))
						mu.Unlock()
					}
				})
			}
			time.Sleep(300 * time.Millisecond)
			l.umount()
			time.Sleep(300 * time.Millisecond)
			close(stop)
			wg.Wait()
		})
		t.Logf("round %d: slot %d left, the longest create took %v", round, l.slot, longest)
		if next := leader(t, others(nodes, l)); next == l {
			t.Error("the leader that left still leads")
		}
		l.mount()
		a, b := nodes[0].sh("ls shared"), l.sh("ls shared")
		if a == "" || a != b {
			t.Errorf("the mounts list no names or different ones:\n%s", firstDifference(a, b))
		}
	}
}

func others(nodes []*volume, but *volume) (rest []*volume) {
	for _, v := range nodes {
		if v != but {
			rest = append(rest, v)
		}
	}
	return rest
}
