// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// An operation with granted locks sends no messages. A few messages belong to commits and
// background work.
func TestGrantedLocksNeedNoMessages(t *testing.T) {
	nodes := NewCluster(t, 2)
	const rounds = 500
	Within(t, nodes, time.Minute, func() {
		work := func(i int) {
			name := nodes[1].On(fmt.Sprint("f", i%10))
			NoError(t, "write", os.WriteFile(name, []byte("x"), 0o644))
			NoError(t, "chmod", os.Chmod(name, 0o600))
			_, err := os.ReadFile(name)
			NoError(t, "read", err)
			NoError(t, "rename", os.Rename(name, name+"b"))
			_, err = os.Stat(name)
			if !os.IsNotExist(err) {
				t.Errorf("stat after the rename: %v", err)
			}
			NoError(t, "remove", os.Remove(name+"b"))
		}
		for i := range 10 {
			work(i)
		}
		before := nodes[1].Counters("net_send_messages", "lock_grant_request")
		for i := range rounds {
			work(i)
		}
		after := nodes[1].Counters("net_send_messages", "lock_grant_request")
		if n := after[0] - before[0]; n > rounds/10 {
			t.Errorf("%d messages for %d operations, %d of them for locks", n, 6*rounds, after[1]-before[1])
		}
	})
}

// Two mounts take turns to create files in one directory. Each turn moves the
// directory's lock once, by four messages, with one commit of the mount that had it.
func TestContendedCreates(t *testing.T) {
	nodes := NewCluster(t, 2)
	const turns = 200
	names := []string{
		"lock_grant_request", "lock_invalidate_request", "txn_commits", "net_send_messages", "txn_roots", "txn_misses",
	}
	Within(t, nodes, time.Minute, func() {
		create := func(i int) {
			f, err := os.OpenFile(nodes[i%2].On(fmt.Sprint("f", i)), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
			if NoError(t, "create", err) {
				f.Close()
			}
		}
		for i := range 4 { // inode numbers, the first locks
			create(turns + i)
		}
		var before [2][]int64
		for n, v := range nodes {
			before[n] = v.Counters(names...)
		}
		start := time.Now()
		for i := range turns {
			create(i)
		}
		took := time.Since(start) / turns
		var text strings.Builder
		most := map[string]float64{"lock_grant_request": 1, "lock_invalidate_request": 1, "txn_commits": 1}
		for k, name := range names {
			sum := int64(0)
			for n, v := range nodes {
				sum += v.Counters(name)[0] - before[n][k]
			}
			each := float64(sum) / turns
			fmt.Fprintf(&text, " %s %.2f", name, each)
			if m := most[name]; m > 0 && each > m+0.2 { // some belong to other work
				t.Errorf("%s: %.2f for each create, want %g", name, each, m)
			}
		}
		t.Logf("a contended create takes %v and needs:%s", took, text.String())
	})
}
