// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
)

// TestIPv6 moves a volume to IPv6 slots, runs a cluster with a key through an upgrade and a fence,
// and moves the volume back.
func TestIPv6(t *testing.T) {
	nodes := FormatCluster(t, 3, "127.0.0")
	v := nodes[0]
	addr := func(x *Volume) string { return fmt.Sprintf("fd00::%d", x.Slot+1) }
	change := []string{"change-quorum-config", "-F", v.Meta}
	for _, x := range nodes {
		Namespace{T: t, PID: os.Getpid()}.IP("addr add " + addr(x) + "/128 dev lo nodad")
		change = append(change, "-Q", fmt.Sprintf("%d,%s,%d", x.Slot, addr(x), v.Port))
	}
	WantText(t, v.Refusal(append(change, "-Q", "3,127.0.0.1,5")...), "the same address family")
	slot1 := fmt.Sprintf("[fd00::2]:%d", v.Port)
	WantText(t, v.Must(change...), "1: "+slot1)
	WantText(t, v.Refusal("mount", "-o", "server_addr=fd00::2,metadev_path="+v.Meta, v.Data, v.Mnt),
		"quorum_slot_nr=1 ")
	old := os.Getenv("SCOUTFS_RELEASE_0_2") // make system builds it
	if old != "" {
		out, _ := Command(Limit, old, v.MountArgs()...)
		WantText(t, out, "no slot is configured")
	}

	MountAll(nodes)
	l := Leader(t, nodes)
	x := Others(nodes, l)[0]
	x.Sh("echo kept > f; sync f")
	WantText(t, v.Must("print", v.Meta), "quorum slot  1: "+slot1, "ipv6_addr ["+addr(x)+"]:")
	WantText(t, v.Must("mounts", "-p", v.Mnt), "fd00::1 ", "fd00::2 ", "fd00::3 ")
	AwaitText(t, v.OutputOf("health", "-p", v.Mnt), "^SCOUTFS OK")
	l.KeyIs("off", "off")
	if old != "" {
		WantText(t, x.Refusal("upgrade", "--program="+old, x.Mnt), "cannot take a mount over")
	}
	l.KeyIs("on", "on")
	l.MustUpgrade()

	l = Leader(t, nodes)
	x = Others(nodes, l)[0]
	Within(t, nodes, FenceLimit, func() {
		x.Kill() // the leader has the proof on this host
		_ = syscall.Unmount(x.Mnt, syscall.MNT_DETACH)
		l.Sh("[ $(cat f) = kept ]; echo more >> f")
	})
	WantText(t, l.Log(), "address="+addr(x))
	x.Mount()
	EndAll(nodes)
	v.Check()

	hosts := filepath.Join(t.TempDir(), "hosts")
	NoError(t, "write", os.WriteFile(hosts, []byte("127.0.0.1 node.test\n"), 0o644))
	NoError(t, "bind", syscall.Mount(hosts, "/etc/hosts", "", syscall.MS_BIND, ""))
	WantText(t, v.Must("change-quorum-config", "-F", "-Q", fmt.Sprint("0,node.test,", v.Port), v.Meta),
		fmt.Sprint("0: 127.0.0.1:", v.Port), "the address 127.0.0.1 of node.test")
	v.Mount().Sh("grep -q more f")
}

// TestFenceRequestOfIPv6 reads the address of a request in both of its files, and in the
// environment of an agent.
func TestFenceRequestOfIPv6(t *testing.T) {
	ShortenTimeouts(t)
	v := Unformatted(t)
	v.Must("mkfs", "-A", "-Q", fmt.Sprint("0,::1,", v.Port), v.Meta, v.Data)
	x := v.FurtherMount()
	nodes := []*Volume{v, x}
	h := &Hosts{T: t, Dir: HostsDir(t), Nodes: nodes}
	for i, n := range nodes {
		h.Move(n, fmt.Sprint("host", i))
		n.Options = QuickDeath
		n.Mount()
	}
	requests, seen := v.Status("fence"), filepath.Join(h.Dir, "seen")
	h.Fenced(fmt.Sprintf(`cd %s/$SCOUTFS_FENCED_REQ_RID; echo $SCOUTFS_FENCED_REQ_IP, $(cat inet_addr), `+
		`$(cat ipv4_addr) > %s`, requests, seen))
	Within(t, nodes, FenceLimit, func() {
		x.Sh("echo kept > f; sync f")
		x.Kill()
		v.Sh("[ $(cat f) = kept ]")
	})
	if got, err := os.ReadFile(seen); string(got) != "::1, ::1, ::1\n" {
		t.Errorf("the agent has seen %q, %v", got, err)
	}
}
