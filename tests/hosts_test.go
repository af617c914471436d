// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// network is the first part of the addresses of all hosts. They are in network
// namespaces, so that clusters with the same addresses do not meet.
const network = "10.0.0"

// namespace is a network namespace without a name. The kernel removes it, with its links, when
// the last process in it has ended. The process in it reads standard input, which closes with
// this test, however that ends.
type namespace struct {
	t   *testing.T
	pid int
}

func newNamespace(t *testing.T) namespace {
	t.Helper()
	c := exec.Command("cat")
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	in, err := c.StdinPipe()
	noError(t, "namespace", err)
	if err := c.Start(); err != nil {
		t.Fatal("namespace: ", err)
	}
	t.Cleanup(func() {
		in.Close()
		noError(t, "namespace", c.Wait())
	})
	return namespace{t, c.Process.Pid}
}

// enter is a command that runs other commands in the namespace.
func (n namespace) enter() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", n.pid), "--"}
}

// ip runs commands of ip(8) in the namespace.
func (n namespace) ip(commands ...string) {
	n.t.Helper()
	for _, c := range commands {
		args := slices.Concat(n.enter(), []string{"ip"}, strings.Fields(c))
		if out, err := command(limit, args[0], args[1:]...); err != nil {
			n.t.Errorf("ip %s: %v %s", c, err, out)
		}
	}
}

// rack has mounts on separate hosts that a switch connects: each has its own network, registry,
// fence daemon and path to the shared devices.
type rack struct {
	*hosts
	wires namespace // the switch; the port of slot N is portN
}

// newRack mounts a volume on n hosts. With an agent, see [hosts.fenced], they are separate like
// real hosts. Without one they are containers of one host.
func newRack(t *testing.T, n int, agent string) *rack {
	t.Helper()
	r := &rack{hosts: &hosts{t: t, dir: hostsDir(t), nodes: formatCluster(t, n, network)}, wires: newNamespace(t)}
	r.wires.ip("link add switch type bridge", "link set switch up")
	for _, v := range r.nodes {
		r.plugIn(v)
		v.options = quickDeath
		r.move(v, addrOf(v))
	}
	if agent != "" {
		for _, v := range r.nodes {
			v.attach()
			devices := strings.ReplaceAll(v.meta+" "+v.data, "/dev/", "")
			noError(t, "write", os.WriteFile(filepath.Join(v.run, "devices"), []byte(devices), 0o644))
			t.Cleanup(func() { r.enable(v) }) // the kernel remembers
		}
		r.fenced(agent)
	} else {
		r.nodes[0].attach()
		for _, v := range r.nodes {
			v.meta, v.data = r.nodes[0].meta, r.nodes[0].data
			v.flags = []string{"--registry-dir=" + filepath.Join(r.dir, "registry")}
		}
	}
	t.Cleanup(r.nodes[0].cleanup) // runs before all other cleanups
	mountAll(r.nodes)
	return r
}

// addrOf is the address of a node's slot.
func addrOf(v *volume) string { return fmt.Sprintf("%s.%d", network, v.slot+1) }

// plugIn makes the host of a node and connects it.
func (r *rack) plugIn(v *volume) {
	r.t.Helper()
	host, port := newNamespace(r.t), fmt.Sprint("port", v.slot)
	r.wires.ip(fmt.Sprintf("link add %s type veth peer name eth0 netns %d", port, host.pid),
		"link set "+port+" master switch up")
	host.ip("link set lo up", "link set eth0 up", "addr add "+addrOf(v)+"/24 dev eth0")
	v.enter = host.enter()
}

// cut pulls the cable of a host, and join plugs it in again.
func (r *rack) cut(v *volume)  { r.wires.ip(fmt.Sprintf("link set port%d down", v.slot)) }
func (r *rack) join(v *volume) { r.wires.ip(fmt.Sprintf("link set port%d up", v.slot)) }

// enable restores a host's write access that [storageAgent] removed.
func (r *rack) enable(v *volume) {
	r.t.Helper()
	if out, err := command(limit, "blockdev", "--setrw", v.meta, v.data); err != nil {
		r.t.Errorf("blockdev: %v %s", err, out)
	}
}
