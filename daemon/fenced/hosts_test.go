// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/fence/proof"
	"scoutfs/mount"
)

const (
	lostRid, otherRid = "00000000000000a1", "00000000000000a2"

	mockSwitch = `#!/bin/sh
while IFS='=' read -r name value; do [ $name != action ] || action=$value; done
if [ $action = off ]; then echo OFF >DIR/power; exit; fi
read state <DIR/power; echo "Status: $state"; [ $state = ON ] || exit 2`
	mockTable = "192.0.2.1,2001:db8::1 DIR/fence_mock password=hunter2\n"

	sshDown    = "echo no route to host; exit 255"
	sshUnknown = "echo \"mount $4 may still write: /r " + noEntry + " $4\"; exit 1"
	sshStuck   = "echo \"mount $4 may still write: its daemon did not end\"; exit 1"
)

// newHostsAgent has a table with one host, on which the volume lists a lost mount and another one.
func newHostsAgent(t *testing.T, ssh string) (*fenceHost, *HostsAgent, *mount.Vitals) {
	answerAge = 0
	h := newFenceHost(t, "SCOUTFS_FENCED_DELAY=0.01\nSCOUTFS_FENCED_RUN=DIR/"+hostsAgent+
		"\nexport SCOUTFS_FENCE_HOSTS=DIR/table SCOUTFS_SSH=DIR/ssh")
	h.write(hostsAgent, "#!/bin/sh", 0o755)
	h.write("fence_mock", mockSwitch, 0o755)
	h.write("ssh", "#!/bin/sh\n"+ssh, 0o755)
	h.write("table", mockTable, 0o600)
	h.write("power", "ON\n", 0o600)
	h.write("request/fenced", "0", 0o600)
	if err := os.MkdirAll(h.path("registry/0000000000000001"), 0o700); err != nil {
		t.Fatal(err)
	}
	v := &mount.Vitals{Mounts: []mount.Peer{
		{Rid: lostRid, Address: "192.0.2.1"}, {Rid: otherRid, Address: "2001:db8::1"},
	}}
	return h, &HostsAgent{
		RunDir: h.dir, Registry: h.path("registry"), Say: t.Output(), look: func() volumes { return volumes{v} },
		Env: []string{
			IPEnv + "=192.0.2.1", tableEnv + "=" + h.path("table"), sshEnv + "=" + h.path("ssh"),
			requestEnv + "=" + h.path("request"),
		},
	}, v
}

func (h *fenceHost) read(name string) string {
	b, _ := os.ReadFile(h.path(name))
	return strings.TrimSpace(string(b))
}

func TestHostsAgent(t *testing.T) {
	type (
		host  = *fenceHost
		agent = *HostsAgent
		view  = *mount.Vitals
	)
	remounted := func(_ host, _ agent, v view) { v.Mounts[1].Answers = true }
	diesWithPower := func(i ...int) func(host, agent, view) {
		return func(h host, a agent, v view) {
			a.look = func() volumes {
				now := &mount.Vitals{Mounts: append([]mount.Peer{}, v.Mounts...)}
				for _, i := range i {
					now.Mounts[i].Answers = h.read("power") == "ON"
				}
				return volumes{now}
			}
		}
	}
	newMember := func(seen float64) func(host, agent, view) {
		return func(_ host, _ agent, v view) {
			v.Mounts, v.Cluster.Fencing = nil, []mountstate.Fence{{Rid: lostRid}}
			v.Cluster.Slots = []mountstate.Slot{
				{Address: "192.0.2.1:7", Rid: otherRid, State: mountstate.SlotFollower, Seen: &seen},
			}
		}
	}
	for _, c := range []struct {
		name, ssh  string
		change     func(host, agent, view)
		power, err string
	}{
		{"ssh stops the mount", "", nil, "ON", ""},
		{"dead host", sshDown, nil, "OFF", ""},
		{"another spelling", sshDown, func(_ host, a agent, _ view) {
			a.Env = append(a.Env, IPEnv+"=2001:DB8:0::1")
		}, "OFF", ""},
		{"without ssh", "", func(h host, _ agent, _ view) {
			h.write("table", "192.0.2.1 DIR/fence_mock ssh=no", 0o600)
		}, "OFF", ""},
		{"mounted again", sshDown, remounted, "ON", "may have booted since"},
		{"mounted again without its registry", sshUnknown, remounted, "ON", "may have booted since"},
		{"the slot has a new member", sshDown, newMember(0.5), "ON", "may have booted since"},
		{"the new member is dead too", sshDown, newMember(2.5), "OFF", ""},
		{"a daemon that cannot be killed", sshStuck, diesWithPower(1), "OFF", ""},
		{"the mount still answers", sshDown, diesWithPower(0, 1), "OFF", ""},
		{"the switch of another host", sshDown, func(_ host, _ agent, v view) { v.Mounts[0].Answers = true },
			"OFF", "names the switch of another host"},
		{"announced meanwhile", "echo 1 >DIR/request/fenced;" + sshDown, nil, "ON", ""},
		{"withdrawn meanwhile", sshDown, func(h host, a agent, _ view) {
			a.Env = append(a.Env, requestEnv+"="+h.path("gone"))
		}, "ON", "withdrawn"},
		{"the request cannot be read", ": >DIR/request/fenced;" + sshDown, nil, "ON", "does not answer"},
		{"not in the table", sshDown, func(h host, _ agent, _ view) { h.write("table", "", 0o600) },
			"ON", "add a line for it"},
		{"a bad table", sshDown, func(h host, _ agent, _ view) { h.write("table", mockTable+"x", 0o600) },
			"ON", "line 2"},
		{"a switch of two hosts", sshDown, func(h host, _ agent, _ view) {
			h.write("table", mockTable+"192.0.2.2 DIR/fence_mock password=hunter2", 0o600)
		}, "ON", "same switch"},
		{"a bad table, and ssh", "", func(h host, _ agent, _ view) { h.write("table", "x", 0o600) }, "ON", ""},
		{"a command instead", sshDown, func(h host, a agent, _ view) {
			h.write("off", "#!/bin/sh\necho $* >DIR/power", 0o755)
			a.Env = append(a.Env, tableEnv+"="+h.path("none"), powerOffEnv+"="+h.path("off")+" now")
		}, "now 192.0.2.1", ""},
	} {
		h, a, v := newHostsAgent(t, c.ssh)
		if c.change != nil {
			c.change(h, a, v)
		}
		err := a.Fence(t.Context(), parseRid(lostRid))
		if h.read("power") != c.power || (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
			t.Errorf("%s: the power is %s: %v", c.name, h.read("power"), err)
		}
	}
}

// A host that was switched off, and has booted again, stays on for all mounts that it had before.
func TestHostsAgentRemembers(t *testing.T) {
	h, a, _ := newHostsAgent(t, sshDown)
	for i, c := range [][2]string{{lostRid, "OFF"}, {lostRid, "ON"}, {otherRid, "ON"}, {"00000000000000a3", "OFF"}} {
		h.write("power", "ON\n", 0o600)
		if err := a.Fence(t.Context(), parseRid(c[0])); err != nil || h.read("power") != c[1] {
			t.Errorf("request %d: the power is %s: %v", i, h.read("power"), err)
		}
	}
}

func TestIsThisHost(t *testing.T) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range own {
		addr := netip.MustParsePrefix(a.String()).Addr()
		if isThisHost(hostEntry{Addrs: []netip.Addr{addr}}) == addr.IsLoopback() {
			t.Errorf("wrong for %v", addr)
		}
	}
	if isThisHost(hostEntry{}) {
		t.Error("a host without addresses is this one")
	}
}

func TestTrial(t *testing.T) {
	h, a, v := newHostsAgent(t, sshUnknown)
	try := func(ready bool, patterns ...string) {
		t.Helper()
		c, err := readConfig()
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		power := h.read("power")
		err = c.try(t.Context(), a, &out)
		if (err == nil) != ready || h.read("power") != power || strings.Contains(out.String(), "hunter2") {
			t.Errorf("%v, the power is %s:\n%s", err, h.read("power"), &out)
		}
		for _, p := range patterns {
			if !regexp.MustCompile("(?m)^" + p).MatchString(out.String()) {
				t.Errorf("no %q in:\n%s", p, &out)
			}
		}
	}
	try(true, `warning this host: the fence daemon does not run`, `ok +192.0.2.1: .* power is on`, `ok .* ssh can`)

	h.write("ssh", "#!/bin/sh\n"+sshDown, 0o755)
	h.write("power", "OFF\n", 0o600)
	try(true, `warning 192.0.2.1: .* power is off`, `warning 192.0.2.1: ssh cannot .* no route`)

	h.write("ssh", "#!/bin/sh", 0o755)
	h.write("table", mockTable+"192.0.2.4 DIR/fence_none ssh=no", 0o600)
	v.Mounts[0].Answers, v.Cluster.Slots = true, []mountstate.Slot{{Address: "[2001:db8::2]:7"}}
	v.Mounts = append(v.Mounts, mount.Peer{Address: "192.0.2.3"})
	if err := os.Chmod(h.path("table"), 0o644); err != nil {
		t.Fatal(err)
	}
	try(false, `FAILED +192.0.2.1: .* wrong switch`, `FAILED +192.0.2.1: ssh reports success`, `FAILED .* chmod 600`,
		`FAILED +2001:db8::2: .* add a line`, `FAILED +192.0.2.3: .* add a line`, `FAILED +192.0.2.4: .* not installed`)

	h.write(sshAgent, "#!/bin/sh", 0o755)
	h.write("conf", "SCOUTFS_FENCED_RUN=DIR/"+sshAgent+"\nexport SCOUTFS_SSH=DIR/ssh", 0o644)
	try(false, `FAILED +this host: scoutfs-fence-ssh cannot fence a dead host`)
}

// The mounts of a host see which dead hosts its agent can fence, until the daemon exits.
func TestReachIsAnnounced(t *testing.T) {
	h, _, _ := newHostsAgent(t, "")
	d, err := New(Options{RunDir: h.dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	h.write(sshAgent, "#!/bin/sh", 0o755)
	const ssh = "SCOUTFS_FENCED_RUN=DIR/" + sshAgent
	for _, c := range []struct{ file, text, want string }{
		{"table", mockTable + "192.0.2.4 DIR/fence_none", "&{[192.0.2.1 2001:db8::1]}"},
		{"table", mockTable + "x", "&{[]}"},
		{"conf", ssh + "\nexport SCOUTFS_POWER_OFF='DIR/ssh now'", "<nil>"},
		{"conf", ssh + "\nSCOUTFS_POWER_OFF=DIR/ssh", "&{[]}"}, // the agent does not get it
		{"conf", "SCOUTFS_FENCED_RUN=DIR/ssh", "<nil>"},
		{"conf", ssh + "\nexport SCOUTFS_POWER_OFF=DIR/none", "&{[]}"},
	} {
		h.write(c.file, c.text, 0o600)
		if d.config, err = readConfig(); err != nil {
			t.Fatal(err)
		}
		d.announceReach()
		if got := fmt.Sprint(proof.ReadReach(h.dir)); got != c.want {
			t.Errorf("with %q: %s", c.text, got)
		}
	}
	if err := d.limited.Close(); err != nil || proof.ReadReach(h.dir) != nil {
		t.Errorf("the reach outlasts the daemon: %v", err)
	}
}
