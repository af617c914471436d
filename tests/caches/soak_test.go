// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// soakKinds are calls that fill log trees, and compare files of other processes.
var soakKinds = []kind{
	{name: "churn", run: func(_ *hand, c *call) (answer, error) { return churn(c) }},
	{name: "consume", run: func(_ *hand, c *call) (answer, error) { return consume(c) }},
}

// churned is the expected contents of the file with that number.
func churned(i int) []byte { return fmt.Appendf(nil, "file %d, %0*d", i, i%300, i) }

const churnTotl = "scoutfs.totl.soak.1.2.3"

// churn makes as many files as it can in a new directory for c.Len milliseconds. Every
// eighth counts in a total.
func churn(c *call) (a answer, err error) {
	if err := unix.Mkdir(c.Path, 0o755); err != nil {
		return a, err
	}
	for end := time.Now().Add(time.Duration(c.Len) * time.Millisecond); time.Now().Before(end); a.N++ {
		i := int(a.N)
		name := filepath.Join(c.Path, fmt.Sprint("f", i))
		err := WithFile(name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, func(fd int) error {
			if i%8 == 0 {
				if err := unix.Fsetxattr(fd, churnTotl, fmt.Append(nil, i+1), 0); err != nil {
					return err
				}
			}
			_, err := unix.Write(fd, churned(i))
			return err
		})
		if err != nil {
			return a, err
		}
	}
	return a, nil
}

// consume reads and removes the c.Len files that churn made, and the directory, which
// must be empty then.
func consume(c *call) (a answer, err error) {
	buf := make([]byte, 1024)
	for i := range c.Len {
		name := filepath.Join(c.Path, fmt.Sprint("f", i))
		err := WithFile(name, unix.O_RDONLY, func(fd int) error {
			n, err := unix.Read(fd, buf)
			if err == nil && string(buf[:n]) != string(churned(i)) {
				a.Nodes = append(a.Nodes, node{Path: name, Text: fmt.Sprintf("holds %q", buf[:n])})
			}
			return err
		})
		if err == nil {
			err = unix.Unlink(name)
		}
		if err != nil {
			return a, err
		}
	}
	return a, unix.Rmdir(c.Path)
}

// keepMerging triggers log merges again and again until the test ends. The leader stays the same.
func keepMerging(t *testing.T, nodes []*Volume) {
	t.Helper()
	trigger := Leader(t, nodes).Trigger(ForceMerge)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for tick := time.Tick(100 * time.Millisecond); ; {
			select {
			case <-stop:
				return
			case <-tick:
				if !NoError(t, "force a merge", os.WriteFile(trigger, []byte("1"), 0o644)) {
					return
				}
			}
		}
	}()
	t.Cleanup(func() {
		close(stop)
		<-done
	})
}

const soakTime = 3 * time.Second

// TestSoak changes a volume from two mounts without a pause. Each mount reads and removes the
// files of the other, while log trees are merged, whose number stays small.
func TestSoak(t *testing.T) {
	nodes := NewCluster(t, 2)
	w := newCrew(t, nodes, 1)
	made := make([]int, len(w.hands))
	files, most, merges := 0, Backlog{}, 0
	dir := func(on, by, round int) string { return w.mount(on).On(fmt.Sprintf("p%d.%d", by, round)) }
	began := time.Now()
	for round := range Rounds(t) {
		Within(t, nodes, soakTime+2*time.Minute, func() {
			for by, a := range w.all(t, func(by int) call {
				return call{Kind: "churn", By: by, Path: dir(by, by, round), Len: int(soakTime.Milliseconds())}
			}) {
				made[by] = int(a.N)
				files += made[by]
			}
			NoError(t, "trigger", Leader(t, nodes).Arm(ForceMerge))
			for _, a := range w.all(t, func(by int) call {
				other := (by + 1) % len(made)
				return call{Kind: "consume", By: by, Path: dir(by, other, round), Len: made[other]}
			}) {
				for _, n := range a.Nodes {
					t.Errorf("%s %s", n.Path, n.Text)
				}
			}
		})
		b, err := nodes[0].Backlog()
		NoError(t, "read the backlog", err)
		if b.Merging {
			merges++
		}
		if round%10 == 0 {
			t.Logf("%4.0f s: %d files, %v", time.Since(began).Seconds(), files, b)
		}
		most.Trees, most.Final, most.Height = max(most.Trees, b.Trees), max(most.Final, b.Final),
			max(most.Height, b.Height)
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	if limit := 20 * len(nodes); most.Trees > limit {
		t.Errorf("there were %d log trees, expected no more than %d", most.Trees, limit)
	}
	t.Log("most:", most)
	settled(t, nodes)
	t.Logf("campaign: soak of log merges: 2 mounts, %d rounds of %v, %d files made and removed, "+
		"a merge under way after %d rounds", Rounds(t), soakTime, files, merges)
}

// settled waits until all final log trees are merged.
func settled(t *testing.T, nodes []*Volume) {
	t.Helper()
	NoError(t, "trigger", Leader(t, nodes).Arm(ForceMerge))
	var b Backlog
	for end := time.Now().Add(90 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		var err error
		b, err = nodes[0].Backlog()
		NoError(t, "read the backlog", err)
		if b.Final == 0 && !b.Merging {
			return
		}
	}
	t.Errorf("log trees are not merged: %v", b)
}
