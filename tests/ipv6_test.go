// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// wantText fails unless a text has all the parts.
func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// refusal returns the output of a command that has to fail.
func (v *volume) refusal(args ...string) string {
	v.t.Helper()
	out, err := v.scoutfs(args...)
	if err == nil {
		v.t.Fatalf("scoutfs %s has succeeded:\n%s", strings.Join(args, " "), out)
	}
	return out
}

// TestIPv6 moves a volume to IPv6 slots, runs a cluster with a key through an upgrade and a fence,
// and moves the volume back.
func TestIPv6(t *testing.T) {
	nodes := formatCluster(t, 3, "127.0.0")
	v := nodes[0]
	addr := func(x *volume) string { return fmt.Sprintf("fd00::%d", x.slot+1) }
	change := []string{"change-quorum-config", "-F", v.meta}
	for _, x := range nodes {
		namespace{t, os.Getpid()}.ip("addr add " + addr(x) + "/128 dev lo nodad")
		change = append(change, "-Q", fmt.Sprintf("%d,%s,%d", x.slot, addr(x), v.port))
	}
	wantText(t, v.refusal(append(change, "-Q", "3,127.0.0.1,5")...), "the same address family")
	slot1 := fmt.Sprintf("[fd00::2]:%d", v.port)
	wantText(t, v.must(change...), "1: "+slot1)
	wantText(t, v.refusal("mount", "-o", "server_addr=fd00::2,metadev_path="+v.meta, v.data, v.mnt),
		"quorum_slot_nr=1 ")
	old := os.Getenv("SCOUTFS_RELEASE_0_2") // make system builds it
	if old != "" {
		out, _ := command(limit, old, v.mountArgs()...)
		wantText(t, out, "no slot is configured")
	}

	mountAll(nodes)
	l := leader(t, nodes)
	x := others(nodes, l)[0]
	x.sh("echo kept > f; sync f")
	wantText(t, v.must("print", v.meta), "quorum slot  1: "+slot1, "ipv6_addr ["+addr(x)+"]:")
	wantText(t, v.must("mounts", "-p", v.mnt), "fd00::1 ", "fd00::2 ", "fd00::3 ")
	awaitText(t, v.outputOf("health", "-p", v.mnt), "^SCOUTFS OK")
	l.keyIs("off", "off")
	if old != "" {
		wantText(t, x.refusal("upgrade", "--program="+old, x.mnt), "cannot take a mount over")
	}
	l.keyIs("on", "on")
	l.mustUpgrade()

	l = leader(t, nodes)
	x = others(nodes, l)[0]
	within(t, nodes, fenceLimit, func() {
		x.kill() // the leader has the proof on this host
		_ = syscall.Unmount(x.mnt, syscall.MNT_DETACH)
		l.sh("[ $(cat f) = kept ]; echo more >> f")
	})
	wantText(t, l.log(), "address="+addr(x))
	x.mount()
	endAll(nodes)
	v.check()

	hosts := filepath.Join(t.TempDir(), "hosts")
	noError(t, "write", os.WriteFile(hosts, []byte("127.0.0.1 node.test\n"), 0o644))
	noError(t, "bind", syscall.Mount(hosts, "/etc/hosts", "", syscall.MS_BIND, ""))
	wantText(t, v.must("change-quorum-config", "-F", "-Q", fmt.Sprint("0,node.test,", v.port), v.meta),
		fmt.Sprint("0: 127.0.0.1:", v.port), "the address 127.0.0.1 of node.test")
	v.mount().sh("grep -q more f")
}

// TestFenceRequestOfIPv6 reads the address of a request in both of its files, and in the
// environment of an agent.
func TestFenceRequestOfIPv6(t *testing.T) {
	shortenTimeouts(t)
	v := unformatted(t)
	v.must("mkfs", "-A", "-Q", fmt.Sprint("0,::1,", v.port), v.meta, v.data)
	x := v.furtherMount()
	nodes := []*volume{v, x}
	h := &hosts{t: t, dir: hostsDir(t), nodes: nodes}
	for i, n := range nodes {
		h.move(n, fmt.Sprint("host", i))
		n.options = quickDeath
		n.mount()
	}
	requests, seen := v.status("fence"), filepath.Join(h.dir, "seen")
	h.fenced(fmt.Sprintf(`cd %s/$SCOUTFS_FENCED_REQ_RID; echo $SCOUTFS_FENCED_REQ_IP, $(cat inet_addr), `+
		`$(cat ipv4_addr) > %s`, requests, seen))
	within(t, nodes, fenceLimit, func() {
		x.sh("echo kept > f; sync f")
		x.kill()
		v.sh("[ $(cat f) = kept ]")
	})
	if got, err := os.ReadFile(seen); string(got) != "::1, ::1, ::1\n" {
		t.Errorf("the agent has seen %q, %v", got, err)
	}
}
