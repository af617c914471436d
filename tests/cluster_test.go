// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"runtime/debug"
	"sync"
	"syscall"
	"testing"
	"time"
)

// newCluster formats a volume with n quorum slots, 127.0.0.1 and following, and
// mounts it n times.
func newCluster(t *testing.T, n int, options ...string) []*volume {
	t.Helper()
	nodes := formatCluster(t, n, "127.0.0")
	for _, o := range options {
		for _, x := range nodes {
			x.options = o
		}
	}
	mountAll(nodes)
	return nodes
}

// formatCluster formats a volume with n quorum slots, whose addresses are the first of
// a network, and makes places to mount it n times.
func formatCluster(t *testing.T, n int, network string) []*volume {
	t.Helper()
	v := unformatted(t)
	nodes := []*volume{v}
	args := []string{"mkfs", "-A"}
	for slot := range n {
		args = append(args, "-Q", fmt.Sprintf("%d,%s.%d,%d", slot, network, slot+1, v.port))
		if slot > 0 {
			p := &volume{
				t: t, meta: v.meta, data: v.data, mnt: fmt.Sprintf("%s%d", v.mnt, slot), port: v.port,
				slot: slot, run: runDir,
			}
			if err := os.Mkdir(p.mnt, 0o755); err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, p)
		}
	}
	v.peers = nodes[1:]
	v.must(append(args, v.meta, v.data)...)
	return nodes
}

// mountAll mounts in parallel, since a majority must be there.
func mountAll(nodes []*volume) {
	nodes[0].t.Helper()
	mountAllWith(bin, nodes)
}

func mountAllWith(program string, nodes []*volume) {
	nodes[0].t.Helper()
	outs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, v := range nodes {
		wg.Go(func() {
			if out, err := v.scoutfsOf(program, v.mountArgs()...); err != nil {
				outs[i] = fmt.Errorf("mount %s: %w %s", v.mnt, err, out)
			}
		})
	}
	wg.Wait()
	for _, err := range outs {
		if err != nil {
			nodes[0].t.Fatal(err)
		}
	}
}

// within runs fn, which makes system calls on the nodes' mounts, and fails the test if it does
// not end. It then cuts the connections: otherwise the threads that wait for replies would keep
// the test, and even dead daemons, from ending.
func within(t *testing.T, nodes []*volume, limit time.Duration, fn func()) {
	t.Helper()
	limit *= slowness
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
		if pid := v.pid(); pid != 0 {
			_ = syscall.Kill(pid, syscall.SIGQUIT) // its log then has the stacks of its goroutines
		}
	}
	time.Sleep(time.Second)
	for _, v := range nodes {
		_ = syscall.Unmount(v.mnt, syscall.MNT_FORCE|syscall.MNT_DETACH)
	}
	select {
	case <-done:
	case <-time.After(10 * time.Second):
		t.Fatal("system calls go on although the daemons are dead")
	}
	t.FailNow()
}
