// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestTotalsWhileMerging changes the values of totl xattrs on two mounts, while their log trees
// are merged again and again. The number of xattrs and the inodes in the index must be right at
// any time, the sum at the end.
func TestTotalsWhileMerging(t *testing.T) {
	const files, most = 200, 10 // number of xattrs, and the limit of their values
	nodes := NewCluster(t, 2)
	var sum atomic.Int64
	var wg sync.WaitGroup
	set := func(v *Volume, i int, name string, val int) {
		if err := unix.Setxattr(v.On(fmt.Sprint("f", i)), name, []byte(fmt.Sprint(val)), 0); err != nil {
			t.Error(err)
		}
	}
	nodes[0].Sh(fmt.Sprintf("touch $(seq -f f%%g 0 %d); for i in $(seq 0 %d); "+
		"do setfattr -n scoutfs.indx.i.7.$i f$i; done", files-1, files-1))
	vals := make([]int, files)
	for i := range files {
		set(nodes[0], i, "scoutfs.totl.t.1.2.3", 0)
	}
	nodes[0].Sh("sync .")
	nodes[0].DropWeak()
	index := nodes[0].Must("read-xattr-index", "-p", nodes[0].Mnt)
	if strings.Count(index, "\n") != files {
		t.Fatal(index)
	}
	stop := time.Now().Add(testenv.Size(15*time.Second, 5*time.Second))
	for n, v := range nodes {
		wg.Go(func() { // each mount changes every second file
			r := rand.New(rand.NewPCG(uint64(n), 0))
			for time.Now().Before(stop) {
				i := r.IntN(files/2)*2 + n
				now := r.IntN(most)
				set(v, i, "scoutfs.totl.t.1.2.3", now)
				sum.Add(int64(now - vals[i]))
				vals[i] = now
			}
		})
		wg.Go(func() {
			for time.Now().Before(stop) {
				for _, trigger := range []string{ForceMerge, "log_merge_force_partial"} {
					if err := v.Arm(trigger); err != nil {
						t.Error(err)
					}
				}
				v.Sh("sync .")
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	reads := 0
	for time.Now().Before(stop) {
		for _, v := range nodes {
			v.DropWeak()
			var total, count int
			out := v.Must("read-xattr-totals", "-p", v.Mnt)
			if _, err := fmt.Sscanf(out, "1.2.3 = %d, %d\n", &total, &count); err != nil || count != files ||
				total < 0 || total > files*most {
				t.Errorf("totals %q", out)
			}
			if got := v.Must("read-xattr-index", "-p", v.Mnt); got != index {
				t.Errorf("index:\n%s", FirstDifference(index, got))
			}
			reads++
		}
	}
	wg.Wait()
	for _, v := range nodes {
		v.Sh("sync .")
	}
	for _, v := range nodes {
		v.DropWeak()
		if got, want := v.Must("read-xattr-totals", "-p", v.Mnt), fmt.Sprintf("1.2.3 = %d, %d\n", sum.Load(),
			files); got != want {
			t.Errorf("totals at the end %q, want %q", got, want)
		}
	}
	b, err := os.ReadFile(Leader(t, nodes).Status("counters/log_merge_complete"))
	if err != nil || string(b) == "0\n" {
		t.Errorf("no merge: %q %v", b, err)
	}
	t.Logf("%d reads, %s merges", reads, strings.TrimSpace(string(b)))
}
