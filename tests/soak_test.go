// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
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
		err := withFile(name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, func(fd int) error {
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
		err := withFile(name, unix.O_RDONLY, func(fd int) error {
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

// backlog is the work that waits for a merge.
type backlog struct {
	trees, final int // log trees with items, and those of them that are final
	height       int // of the tallest
	merging      bool
}

func (b backlog) String() string {
	return fmt.Sprintf("%d log trees, %d of them final, height %d, merge %t", b.trees, b.final, b.height, b.merging)
}

// backlog reads the devices of a volume that is in use.
func (v *volume) backlog() (b backlog, err error) {
	dev, err := block.Open(v.meta, block.OpenOptions{ReadOnly: true})
	if err != nil {
		return b, err
	}
	defer dev.Close()
	for range 50 { // blocks may be reused while they are read
		if b, err = readBacklog(dev); !errors.Is(err, unix.ESTALE) {
			return b, err
		}
	}
	return b, err
}

func readBacklog(dev block.Device) (b backlog, err error) {
	sup, err := block.ReadSuper(dev)
	if err != nil {
		return b, err
	}
	c := block.NewCache(dev, block.CacheOptions{Fsid: sup.Hdr.Fsid, Budget: 1 << 20})
	status := format.KeyMergeStatus()
	if _, err := btree.Lookup(c, &sup.LogMerge, &status, nil); err == nil {
		b.merging = true
	} else if !errors.Is(err, btree.ErrNotFound) {
		return b, err
	}
	to := format.KeyLogTrees(^format.Rid(0), ^uint64(0))
	return b, btree.Walk(c, &sup.LogsRoot, &format.Key{}, &to, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		if lt.ItemRoot.Ref.IsNull() {
			return nil
		}
		b.trees++
		b.height = max(b.height, int(lt.ItemRoot.Height))
		if lt.Flags&format.LogTreesFinalized != 0 {
			b.final++
		}
		return nil
	})
}

// forceMerge is the trigger of the leader's mount that makes the server finalize the next
// requested log trees, so that a merge starts.
const forceMerge = "log_merge_force_finalize_ours"

// trigger is the path of a trigger of the mount.
func (v *volume) trigger(name string) string {
	return strings.Replace(v.status("trigger/"+name), "/sysfs/", "/debugfs/", 1)
}

// arm arms a trigger of the mount.
func (v *volume) arm(trigger string) error {
	return os.WriteFile(v.trigger(trigger), []byte("1"), 0o644)
}

// keepMerging triggers log merges again and again until the test ends. The leader stays the same.
func keepMerging(t *testing.T, nodes []*volume) {
	t.Helper()
	trigger := leader(t, nodes).trigger(forceMerge)
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for tick := time.Tick(100 * time.Millisecond); ; {
			select {
			case <-stop:
				return
			case <-tick:
				if !noError(t, "force a merge", os.WriteFile(trigger, []byte("1"), 0o644)) {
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
	nodes := newCluster(t, 2)
	w := newCrew(t, nodes, 1)
	made := make([]int, len(w.hands))
	files, most, merges := 0, backlog{}, 0
	dir := func(on, by, round int) string { return w.mount(on).on(fmt.Sprintf("p%d.%d", by, round)) }
	began := time.Now()
	for round := range rounds(t) {
		within(t, nodes, soakTime+2*time.Minute, func() {
			for by, a := range w.all(t, func(by int) call {
				return call{Kind: "churn", By: by, Path: dir(by, by, round), Len: int(soakTime.Milliseconds())}
			}) {
				made[by] = int(a.N)
				files += made[by]
			}
			noError(t, "trigger", leader(t, nodes).arm(forceMerge))
			for _, a := range w.all(t, func(by int) call {
				other := (by + 1) % len(made)
				return call{Kind: "consume", By: by, Path: dir(by, other, round), Len: made[other]}
			}) {
				for _, n := range a.Nodes {
					t.Errorf("%s %s", n.Path, n.Text)
				}
			}
		})
		b, err := nodes[0].backlog()
		noError(t, "read the backlog", err)
		if b.merging {
			merges++
		}
		if round%10 == 0 {
			t.Logf("%4.0f s: %d files, %v", time.Since(began).Seconds(), files, b)
		}
		most.trees, most.final, most.height = max(most.trees, b.trees), max(most.final, b.final),
			max(most.height, b.height)
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	if limit := 20 * len(nodes); most.trees > limit {
		t.Errorf("there were %d log trees, expected no more than %d", most.trees, limit)
	}
	t.Log("most:", most)
	settled(t, nodes)
	t.Logf("campaign: soak of log merges: 2 mounts, %d rounds of %v, %d files made and removed, "+
		"a merge under way after %d rounds", rounds(t), soakTime, files, merges)
}

// settled waits until all final log trees are merged.
func settled(t *testing.T, nodes []*volume) {
	t.Helper()
	noError(t, "trigger", leader(t, nodes).arm(forceMerge))
	var b backlog
	for end := time.Now().Add(90 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		var err error
		b, err = nodes[0].backlog()
		noError(t, "read the backlog", err)
		if b.final == 0 && !b.merging {
			return
		}
	}
	t.Errorf("log trees are not merged: %v", b)
}
