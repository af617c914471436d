// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// NewCluster formats a volume with n quorum slots, 127.0.0.1 and following, and
// mounts it n times.
func NewCluster(t *testing.T, n int, options ...string) []*Volume {
	t.Helper()
	nodes := FormatCluster(t, n, "127.0.0")
	for _, o := range options {
		for _, x := range nodes {
			x.Options = o
		}
	}
	MountAll(nodes)
	return nodes
}

// FormatCluster formats a volume with n quorum slots, whose addresses are the first of
// a network, and makes places to mount it n times.
func FormatCluster(t *testing.T, n int, network string) []*Volume {
	t.Helper()
	v := Unformatted(t)
	nodes := []*Volume{v}
	args := []string{"mkfs", "-A"}
	for slot := range n {
		args = append(args, "-Q", fmt.Sprintf("%d,%s.%d,%d", slot, network, slot+1, v.Port))
		if slot > 0 {
			p := &Volume{
				T: t, Meta: v.Meta, Data: v.Data, Mnt: fmt.Sprintf("%s%d", v.Mnt, slot), Port: v.Port,
				Slot: slot, Run: RunDir,
			}
			if err := os.Mkdir(p.Mnt, 0o755); err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, p)
		}
	}
	v.Peers = nodes[1:]
	v.Must(append(args, v.Meta, v.Data)...)
	return nodes
}

// MountAll mounts in parallel, since a majority must be there.
func MountAll(nodes []*Volume) {
	nodes[0].T.Helper()
	MountAllWith(Bin, nodes)
}

// MountAllWith is [MountAll] by another program.
func MountAllWith(program string, nodes []*Volume) {
	nodes[0].T.Helper()
	outs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, v := range nodes {
		wg.Go(func() {
			if out, err := v.ScoutfsOf(program, v.MountArgs()...); err != nil {
				outs[i] = fmt.Errorf("mount %s: %w %s", v.Mnt, err, out)
			}
		})
	}
	wg.Wait()
	for _, err := range outs {
		if err != nil {
			nodes[0].T.Fatal(err)
		}
	}
}

// Within runs fn, which makes system calls on the nodes' mounts, and fails the test if it does
// not end. It then cuts the connections: otherwise the threads that wait for replies would keep
// the test, and even dead daemons, from ending.
func Within(t *testing.T, nodes []*Volume, limit time.Duration, fn func()) {
	t.Helper()
	limit *= Slowness
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { // a crash of the test would lose the logs of the daemons
			if r := recover(); r != nil {
				t.Errorf("panic: %v\n%s", r, debug.Stack())
			}
		}()
		fn()
	}()
	select {
	case <-done:
		return
	case <-time.After(limit):
	}
	t.Errorf("no end within %v", limit)
	for _, v := range nodes {
		if pid := v.PID(); pid != 0 {
			_ = syscall.Kill(pid, syscall.SIGQUIT) // its log then has the stacks of its goroutines
		}
	}
	time.Sleep(time.Second)
	for _, v := range nodes {
		_ = syscall.Unmount(v.Mnt, syscall.MNT_FORCE|syscall.MNT_DETACH)
	}
	select {
	case <-done:
	case <-time.After(10 * time.Second):
		t.Fatal("system calls go on although the daemons are dead")
	}
	t.FailNow()
}

// KeyIs runs an action of cluster-key through the mount, and checks the mode that it prints.
func (v *Volume) KeyIs(action, mode string) {
	v.T.Helper()
	if out := v.Must("cluster-key", action, "--json", "-p", v.Mnt); !strings.Contains(out, `"mode":"`+mode+`"`) {
		v.T.Errorf("cluster-key %s: want mode %s: %s", action, mode, out)
	}
}

// FurtherMount is a place to mount the volume again, without a quorum slot.
func (v *Volume) FurtherMount() *Volume {
	p := &Volume{
		T: v.T, Meta: v.Meta, Data: v.Data, Mnt: fmt.Sprint(v.Mnt, len(v.Peers)), Port: v.Port, Slot: -1, Run: RunDir,
	}
	NoError(v.T, "mkdir", os.Mkdir(p.Mnt, 0o755))
	v.Peers = append(v.Peers, p)
	return p
}

// MustUpgrade replaces the daemon by the program under test.
func (v *Volume) MustUpgrade() {
	v.T.Helper()
	if out, err := v.Upgrade(); err != nil {
		v.T.Fatalf("upgrade: %v: %s", err, out)
	}
}

// Leader is the node that runs the server.
func Leader(t *testing.T, nodes []*Volume) *Volume {
	t.Helper()
	for range 500 {
		for _, v := range nodes {
			if b, _ := os.ReadFile(v.Status("quorum/is_leader")); strings.TrimSpace(string(b)) == "1" {
				return v
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("no leader")
	return nil
}

// Status is the path of a file of the mount's status tree.
func (v *Volume) Status(name string) string {
	v.T.Helper()
	var record struct{ ID string }
	b, _ := os.ReadFile(v.Run + "/mounts/" + v.Escaped() + ".json")
	if json.Unmarshal(b, &record) == nil && record.ID != "" {
		return fmt.Sprintf("%s/sysfs/%s/%s", v.Run, record.ID, name)
	}
	// The record has another name. Asking the mount costs two processes.
	fsid, rid := Field(v.T, v.Must("statfs", "-s", "fsid", "-p", v.Mnt)), Field(v.T,
		v.Must("statfs", "-s", "rid", "-p", v.Mnt))
	return fmt.Sprintf("%s/sysfs/f.%s.r.%s/%s", v.Run, fsid[:6], rid[:6], name)
}

// Others returns all nodes but one.
func Others(nodes []*Volume, but *Volume) (rest []*Volume) {
	for _, v := range nodes {
		if v != but {
			rest = append(rest, v)
		}
	}
	return rest
}

// Total is a field of statfs as this mount sees it.
func (v *Volume) Total(field string) string {
	v.T.Helper()
	return strings.TrimSpace(v.Must("statfs", "-s", field, "-p", v.Mnt))
}

// Grow gives the file of a device a new size.
func Grow(t *testing.T, path string, size int64) {
	t.Helper()
	if err := os.Truncate(path, size); err != nil {
		t.Fatal(err)
	}
}

// NewPeer returns another mount of the volume, without a quorum slot. It is not mounted yet.
func (v *Volume) NewPeer(options string) *Volume {
	p := &Volume{
		T: v.T, Meta: v.Meta, Data: v.Data, Mnt: fmt.Sprint(v.Mnt, len(v.Peers)+1), Port: v.Port, Slot: -1,
		Run: v.Run, Options: options,
	}
	NoError(v.T, "mkdir", os.Mkdir(p.Mnt, 0o755))
	v.Peers = append(v.Peers, p)
	return p
}

// QuorumStatus is the part of `quorum-status --json` that scripts use.
type QuorumStatus struct {
	Fsid       string
	Rid        string
	LeaderSlot *int `json:"leader_slot"`
	Server     *struct {
		State  string
		Mounts *int
	}
	Slots []struct {
		Slot       int
		Rid, State string
		Seen       *float64 `json:"seen_secs_ago"`
	}
	Fencing []struct{ Rid, Reason, File string }
}

// Leader is the leader's slot, -1 without one.
func (s *QuorumStatus) Leader() int {
	if s.LeaderSlot == nil {
		return -1
	}
	return *s.LeaderSlot
}

// AskQuorum runs the command, whose exit code must agree with its output.
func AskQuorum(t *testing.T, path string) (s QuorumStatus) {
	t.Helper()
	var out, errOut bytes.Buffer
	c := exec.Command(Bin, "quorum-status", "--json", "-p", path)
	c.Stdout, c.Stderr = &out, &errOut
	err := c.Run()
	code := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
	}
	if err := json.Unmarshal(out.Bytes(), &s); err != nil {
		t.Fatalf("quorum-status of %s: exit %d, %v: %s%s", path, code, err, out.String(), errOut.String())
	}
	if want := map[bool]int{true: 0, false: 2}[s.LeaderSlot != nil]; code != want {
		t.Errorf("quorum-status of %s: exit %d, want %d: %s", path, code, want, out.String())
	}
	return s
}
