// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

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
	ShortenTimeouts(t)
	nodes := NewCluster(t, 3, QuickDeath)
	for _, v := range victims {
		strike(t, nodes, v.name, v.leader, v.signal)
	}
	AwaitText(t, nodes[0].OutputOf("fence", "--history"),
		`client_reconnect +exited .*\n.* client_reconnect +killed .*\n.*_leader +exited .*\n.*_leader +killed `)
}

// TestFenceByAgent does the same with a separate registry for each mount, as on different hosts.
// Only an agent can then confirm a death.
func TestFenceByAgent(t *testing.T) {
	nodes := NewCluster(t, 3, QuickDeath)
	h := Separate(t, nodes)
	h.Fenced(`for host in DIR/host*; do BIN fence --registry-dir $host && exit; done; exit 1`)
	for _, v := range victims {
		rid := filepath.Base(filepath.Dir(Victim(t, nodes, v.leader).Status("x")))[11:]
		strike(t, nodes, v.name, v.leader, v.signal)
		if calls, _ := os.ReadFile(filepath.Join(h.Dir, "calls")); !strings.Contains(string(calls), "\n"+rid) {
			t.Errorf("%s: the agent was not asked about %s, but:\n%s", v.name, rid, calls)
		}
	}
}

// TestBackBeforeFenced stops a mount until the leader requests a fence, and there is no agent.
// When the mount continues, the leader withdraws the request and stays.
func TestBackBeforeFenced(t *testing.T) {
	ShortenTimeouts(t)
	nodes := NewCluster(t, 3, QuickDeath)
	Separate(t, nodes)
	l := Leader(t, nodes)
	x, requests := Others(nodes, l)[0], l.Status("fence")
	count := func() int { list, _ := os.ReadDir(requests); return len(list) }
	Within(t, nodes, FenceLimit, func() {
		x.Sh("echo kept > f")
		NoError(t, "stop", syscall.Kill(x.PID(), syscall.SIGSTOP))
		for count() == 0 {
			time.Sleep(50 * time.Millisecond)
		}
		NoError(t, "continue", syscall.Kill(x.PID(), syscall.SIGCONT))
		for count() > 0 {
			time.Sleep(50 * time.Millisecond)
		}
		l.Sh("[ $(cat f) = kept ]")
	})
	if log := l.Log(); !strings.Contains(log, "answers again and need not be fenced") ||
		strings.Contains(log, "server fails") {
		t.Error("the server failed, or did not say that the request is withdrawn")
	}
}

// TestFenceByMistake has an agent that confirms the fence of a stopped mount without ending it.
// When the mount continues it has pending writes, under a lock that another mount holds by now.
// It detects the fence, writes nothing, and ends.
func TestFenceByMistake(t *testing.T) {
	ShortenTimeouts(t)
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("leader ", leads), func(t *testing.T) {
			t.Parallel()
			fenceByMistake(t, leads)
		})
	}
}

func fenceByMistake(t *testing.T, leads bool) {
	nodes := NewCluster(t, 3, QuickDeath)
	h := Separate(t, nodes)
	h.Fenced("exit 0")
	x := Victim(t, nodes, leads)
	rest := Others(nodes, x)
	pid := x.PID()
	Within(t, nodes, FenceLimit, func() {
		x.Sh("(yes old || true) | head -c 1M > f; sync f")
		writer := exec.Command("sh",
			"-c", "while yes old | dd of="+x.On("f")+" bs=64k count=16 iflag=fullblock conv=notrunc; do :; done")
		NoError(t, "write", writer.Start())
		time.Sleep(100 * time.Millisecond)
		NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
		rest[0].Sh("(yes new || true) | dd of=f bs=64k count=16 iflag=fullblock conv=notrunc; sync f")
		NoError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
		NoError(t, "writer", writer.Wait())
		for x.PID() == pid {
			time.Sleep(50 * time.Millisecond)
		}
		if _, err := os.Stat(x.On("f")); !errors.Is(err, syscall.ENOTCONN) {
			t.Errorf("the mount that was fenced answers %v", err)
		}
		rest[1].Sh("(yes new || true) | head -c 1M | cmp - f")
	})
	if log := x.Log(); !strings.Contains(log, "this mount was fenced") {
		t.Error("the log does not say why the mount ended")
	}
}

// TestFenceCommand ends a running mount and a stopped one, as an agent does on the mount's host.
// The command also succeeds for a dead mount.
func TestFenceCommand(t *testing.T) {
	v := NewVolume(t).Mount()
	for _, signal := range []syscall.Signal{0, syscall.SIGSTOP} {
		rid := Field(t, v.Must("statfs", "-s", "rid", "-p", v.Mnt))
		v.Sh("echo kept > f; sync f")
		NoError(t, "signal", syscall.Kill(v.PID(), signal))
		for range 2 {
			v.Must("fence", rid)
			for v.PID() != 0 { // it has closed its devices, and is ending
				time.Sleep(5 * time.Millisecond)
			}
			if _, err := os.Stat(v.On("f")); !errors.Is(err, syscall.ENOTCONN) {
				t.Errorf("the dead mount answers %v", err)
			}
		}
		v.Mount()
		v.Sh(`[ "$(cat f)" = kept ]`)
		v.Must("fence", rid) // the next mount on the directory has another id
		v.Sh(`[ "$(cat f)" = kept ]`)
	}
}

// strike sends a signal to the daemon of a mount that holds locks. The other mounts continue,
// with all durable changes; programs on the mount get errors; and it can be mounted again at
// once.
func strike(t *testing.T, nodes []*Volume, name string, leads bool, signal syscall.Signal) {
	t.Helper()
	x := Victim(t, nodes, leads)
	rest := Others(nodes, x)
	dir := strings.ReplaceAll(name, " ", "-")
	began := time.Now()
	Within(t, nodes, FenceLimit, func() {
		NoError(t, "mkdir", os.Mkdir(x.On(dir), 0o755))
		x.Sh("echo kept > " + dir + "/durable; sync .")
		NoError(t, "write", os.WriteFile(x.On(dir+"/lost"), make([]byte, 1<<20), 0o644))
		pid := x.PID()
		NoError(t, "signal", syscall.Kill(pid, signal))
		waits := exec.Command("ls", x.On(dir+"/not-cached"))
		NoError(t, "ls", waits.Start())
		for i, v := range rest {
			NoError(t, "write", os.WriteFile(v.On(fmt.Sprintf("%s/next%d", dir, i)), []byte("next"), 0o644))
			v.Sh(`[ "$(cat ` + dir + `/durable)" = kept ]`)
		}
		if waits.Wait() == nil {
			t.Error("a program on the dead mount got an answer")
		}
		for x.PID() == pid {
			time.Sleep(10 * time.Millisecond)
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("%s: the others went on after %v", name, time.Since(began).Round(time.Millisecond))
	Within(t, nodes, FenceLimit, func() {
		x.Mount()
		x.Sh("[ $(ls " + dir + " | grep -c next) = 2 ]")
	})
}
