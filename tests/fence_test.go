// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/base/syncs"
)

// quickDeath makes servers detect a silent mount within seconds.
const quickDeath = "quorum_heartbeat_timeout_ms=2000,tcp_keepalive_timeout_ms=3001"

// timeScale is the factor of [shortenTimeouts].
const timeScale = 0.4

// shortenTimeouts scales the timeouts of the protocol in all programs that the test starts from
// now on. TestFenceByAgent keeps the real ones.
func shortenTimeouts(t *testing.T) { t.Setenv(syncs.TimeScaleEnv, fmt.Sprint(timeScale)) }

// scaled is a time of the protocol after [shortenTimeouts].
func scaled(d time.Duration) time.Duration { return time.Duration(timeScale * float64(d)) }

// fenceLimit limits how long other mounts may wait for locks of a dead or stopped mount.
const fenceLimit = 100 * time.Second

// victims are the failures of the daemon of a mount that holds locks.
var victims = []struct {
	name   string
	leader bool
	signal syscall.Signal
}{
	{"client killed", false, syscall.SIGKILL},
	{"client stopped", false, syscall.SIGSTOP},
	{"leader killed", true, syscall.SIGKILL},
	{"leader stopped", true, syscall.SIGSTOP},
}

// TestFenceByProof kills and stops mounts of a host whose registry proves that they
// are dead.
func TestFenceByProof(t *testing.T) {
	shortenTimeouts(t)
	nodes := newCluster(t, 3, quickDeath)
	for _, v := range victims {
		strike(t, nodes, v.name, v.leader, v.signal)
	}
	awaitText(t, nodes[0].outputOf("fence", "--history"),
		`client_reconnect +exited .*\n.* client_reconnect +killed .*\n.*_leader +exited .*\n.*_leader +killed `)
}

// TestFenceByAgent does the same with a separate registry for each mount, as on different hosts.
// Only an agent can then confirm a death.
func TestFenceByAgent(t *testing.T) {
	nodes := newCluster(t, 3, quickDeath)
	h := separate(t, nodes)
	h.fenced(`for host in DIR/host*; do BIN fence --registry-dir $host && exit; done; exit 1`)
	for _, v := range victims {
		rid := filepath.Base(filepath.Dir(victim(t, nodes, v.leader).status("x")))[11:]
		strike(t, nodes, v.name, v.leader, v.signal)
		if calls, _ := os.ReadFile(filepath.Join(h.dir, "calls")); !strings.Contains(string(calls), "\n"+rid) {
			t.Errorf("%s: the agent was not asked about %s, but:\n%s", v.name, rid, calls)
		}
	}
}

// TestBackBeforeFenced stops a mount until the leader requests a fence, and there is no agent.
// When the mount continues, the leader withdraws the request and stays.
func TestBackBeforeFenced(t *testing.T) {
	shortenTimeouts(t)
	nodes := newCluster(t, 3, quickDeath)
	separate(t, nodes)
	l := leader(t, nodes)
	x, requests := others(nodes, l)[0], l.status("fence")
	count := func() int { list, _ := os.ReadDir(requests); return len(list) }
	within(t, nodes, fenceLimit, func() {
		x.sh("echo kept > f")
		noError(t, "stop", syscall.Kill(x.pid(), syscall.SIGSTOP))
		for count() == 0 {
			time.Sleep(50 * time.Millisecond)
		}
		noError(t, "continue", syscall.Kill(x.pid(), syscall.SIGCONT))
		for count() > 0 {
			time.Sleep(50 * time.Millisecond)
		}
		l.sh("[ $(cat f) = kept ]")
	})
	if log := l.log(); !strings.Contains(log, "answers again and need not be fenced") ||
		strings.Contains(log, "server fails") {
		t.Error("the server failed, or did not say that the request is withdrawn")
	}
}

// TestFenceByMistake has an agent that confirms the fence of a stopped mount without ending it.
// When the mount continues it has pending writes, under a lock that another mount holds by now.
// It detects the fence, writes nothing, and ends.
func TestFenceByMistake(t *testing.T) {
	shortenTimeouts(t)
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("leader ", leads), func(t *testing.T) {
			t.Parallel()
			fenceByMistake(t, leads)
		})
	}
}

func fenceByMistake(t *testing.T, leads bool) {
	nodes := newCluster(t, 3, quickDeath)
	h := separate(t, nodes)
	h.fenced("exit 0")
	x := victim(t, nodes, leads)
	rest := others(nodes, x)
	pid := x.pid()
	within(t, nodes, fenceLimit, func() {
		x.sh("(yes old || true) | head -c 1M > f; sync f")
		writer := exec.Command("sh",
			"-c", "while yes old | dd of="+x.on("f")+" bs=64k count=16 iflag=fullblock conv=notrunc; do :; done")
		noError(t, "write", writer.Start())
		time.Sleep(100 * time.Millisecond)
		noError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
		rest[0].sh("(yes new || true) | dd of=f bs=64k count=16 iflag=fullblock conv=notrunc; sync f")
		noError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
		noError(t, "writer", writer.Wait())
		for x.pid() == pid {
			time.Sleep(50 * time.Millisecond)
		}
		if _, err := os.Stat(x.on("f")); !errors.Is(err, syscall.ENOTCONN) {
			t.Errorf("the mount that was fenced answers %v", err)
		}
		rest[1].sh("(yes new || true) | head -c 1M | cmp - f")
	})
	if log := x.log(); !strings.Contains(log, "this mount was fenced") {
		t.Error("the log does not say why the mount ended")
	}
}

// TestFenceCommand ends a running mount and a stopped one, as an agent does on the mount's host.
// The command also succeeds for a dead mount.
func TestFenceCommand(t *testing.T) {
	v := newVolume(t).mount()
	for _, signal := range []syscall.Signal{0, syscall.SIGSTOP} {
		rid := field(t, v.must("statfs", "-s", "rid", "-p", v.mnt))
		v.sh("echo kept > f; sync f")
		noError(t, "signal", syscall.Kill(v.pid(), signal))
		for range 2 {
			v.must("fence", rid)
			for v.pid() != 0 { // it has closed its devices, and is ending
				time.Sleep(5 * time.Millisecond)
			}
			if _, err := os.Stat(v.on("f")); !errors.Is(err, syscall.ENOTCONN) {
				t.Errorf("the dead mount answers %v", err)
			}
		}
		v.mount()
		v.sh(`[ "$(cat f)" = kept ]`)
		v.must("fence", rid) // the next mount on the directory has another id
		v.sh(`[ "$(cat f)" = kept ]`)
	}
}

// victim returns the mount that runs the server, or one that does not.
func victim(t *testing.T, nodes []*volume, leads bool) *volume {
	t.Helper()
	l := leader(t, nodes)
	if leads {
		return l
	}
	return others(nodes, l)[0]
}

// strike sends a signal to the daemon of a mount that holds locks. The other mounts continue,
// with all durable changes; programs on the mount get errors; and it can be mounted again at
// once.
func strike(t *testing.T, nodes []*volume, name string, leads bool, signal syscall.Signal) {
	t.Helper()
	x := victim(t, nodes, leads)
	rest := others(nodes, x)
	dir := strings.ReplaceAll(name, " ", "-")
	began := time.Now()
	within(t, nodes, fenceLimit, func() {
		noError(t, "mkdir", os.Mkdir(x.on(dir), 0o755))
		x.sh("echo kept > " + dir + "/durable; sync .")
		noError(t, "write", os.WriteFile(x.on(dir+"/lost"), make([]byte, 1<<20), 0o644))
		pid := x.pid()
		noError(t, "signal", syscall.Kill(pid, signal))
		waits := exec.Command("ls", x.on(dir+"/not-cached"))
		noError(t, "ls", waits.Start())
		for i, v := range rest {
			noError(t, "write", os.WriteFile(v.on(fmt.Sprintf("%s/next%d", dir, i)), []byte("next"), 0o644))
			v.sh(`[ "$(cat ` + dir + `/durable)" = kept ]`)
		}
		if waits.Wait() == nil {
			t.Error("a program on the dead mount got an answer")
		}
		for x.pid() == pid {
			time.Sleep(10 * time.Millisecond)
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("%s: the others went on after %v", name, time.Since(began).Round(time.Millisecond))
	within(t, nodes, fenceLimit, func() {
		x.mount()
		x.sh("[ $(ls " + dir + " | grep -c next) = 2 ]")
	})
}

// hosts make mounts of this machine look as if each had its own: a directory with its
// registry and its run directory.
type hosts struct {
	t     *testing.T
	dir   string
	nodes []*volume

	fenceDaemons []*os.Process
}

func separate(t *testing.T, nodes []*volume) *hosts {
	t.Helper()
	h := &hosts{t: t, dir: hostsDir(t), nodes: nodes}
	endAll(nodes)
	for i, v := range nodes {
		h.move(v, fmt.Sprint("host", i))
	}
	mountAll(nodes)
	return h
}

// hostsDir is a directory for the files of hosts, separate from the devices: a cleanup after a
// killed test must not walk into its status trees.
func hostsDir(t *testing.T) string {
	t.Helper()
	noError(t, "mkdir", os.MkdirAll(runDir, 0o755))
	dir, err := os.MkdirTemp(runDir, "hosts")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// move gives a node a host of its own from the next mount on.
func (h *hosts) move(v *volume, name string) {
	h.t.Helper()
	v.run = filepath.Join(h.dir, name)
	v.flags = []string{"--registry-dir=" + v.run}
	noError(h.t, "mkdir", os.MkdirAll(v.run, 0o755))
}

// fenced runs the fence daemon on each host, with one agent, until the test ends.
func (h *hosts) fenced(agent string) {
	h.t.Helper()
	agent = strings.NewReplacer("DIR", h.dir, "BIN", bin).
		Replace("#!/bin/sh\necho \"$SCOUTFS_FENCED_REQ_IP\n$SCOUTFS_FENCED_REQ_RID\" >> DIR/calls\n" + agent)
	conf, run := filepath.Join(h.dir, "conf"), filepath.Join(h.dir, "agent")
	noError(h.t, "agent", os.WriteFile(run, []byte(agent), 0o755))
	noError(h.t,
		"configuration", os.WriteFile(conf, []byte("SCOUTFS_FENCED_DELAY=0.2\nSCOUTFS_FENCED_RUN="+run), 0o644))
	for _, v := range h.nodes {
		args := slices.Concat(v.enter, []string{bin, "fenced", "--run-dir", v.run})
		c := exec.Command(args[0], args[1:]...)
		c.Env = append(os.Environ(), "SCOUTFS_FENCED_CONFIG_FILE="+conf)
		log, err := os.Create(filepath.Join(v.run, "fenced.log"))
		noError(h.t, "log", err)
		c.Stderr = log
		noError(h.t, "fenced", c.Start())
		h.fenceDaemons = append(h.fenceDaemons, c.Process)
		h.t.Cleanup(func() {
			_ = c.Process.Signal(syscall.SIGTERM)
			if err := c.Wait(); err != nil {
				h.t.Errorf("the fence daemon: %v", err)
			}
			if b, _ := os.ReadFile(log.Name()); h.t.Failed() {
				h.t.Logf("log of the fence daemon:\n%s", b)
			}
			log.Close()
		})
	}
}
