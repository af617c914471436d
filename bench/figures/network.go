// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// netns is a network namespace without a name. It exists while its process does, which ends when
// its standard input closes, also if this program is killed.
type netns struct{ pid int }

func newNetns(undo *cleanups) (netns, error) {
	c := exec.Command("cat")
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	in, err := c.StdinPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		return netns{}, fmt.Errorf("make a network namespace: %w", err)
	}
	undo.add(func() error { return errors.Join(in.Close(), c.Wait()) })
	return netns{c.Process.Pid}, nil
}

// enter is a command that runs another command in the namespace.
func (n netns) enter() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", n.pid), "--"}
}

// ip runs commands of ip(8) in the namespace.
func (n netns) ip(ctx context.Context, commands ...string) error {
	for _, c := range commands {
		if err := runCommand(ctx, slices.Concat(n.enter(), []string{"ip"}, strings.Fields(c))...); err != nil {
			return err
		}
	}
	return nil
}

// network is a bridge with a host for each quorum slot. The bridge and each host have a network
// namespace of their own, so no packet reaches the networks of the machine.
type network struct {
	bridge netns
	hosts  []netns
	addrs  map[int]netip.AddrPort
}

func newNetwork(ctx context.Context, undo *cleanups, hosts int) (*network, error) {
	bridge, err := newNetns(undo)
	if err == nil {
		err = bridge.ip(ctx, "link add switch type bridge", "link set switch up")
	}
	if err != nil {
		return nil, err
	}
	n := &network{bridge: bridge, addrs: map[int]netip.AddrPort{}}
	for slot := range hosts {
		host, err := newNetns(undo)
		if err != nil {
			return nil, err
		}
		addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(slot + 1)})
		if err := bridge.ip(ctx, fmt.Sprintf("link add port%d type veth peer name eth0 netns %d", slot, host.pid),
			fmt.Sprintf("link set port%d master switch up", slot)); err != nil {
			return nil, err
		}
		if err := host.ip(ctx, "link set lo up", "link set eth0 up",
			fmt.Sprintf("addr add %s/24 dev eth0", addr)); err != nil {
			return nil, err
		}
		n.hosts, n.addrs[slot] = append(n.hosts, host), netip.AddrPortFrom(addr, 53000)
	}
	return n, nil
}

// setPort sets the bridge's port of a host "up" or "down".
func (n *network) setPort(ctx context.Context, slot int, state string) error {
	return n.bridge.ip(ctx, fmt.Sprintf("link set port%d %s", slot, state))
}
