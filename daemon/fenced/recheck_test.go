// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/mount"
)

// lifeline makes the pipe DIR/alive. The function waits until all processes that have opened it are
// gone.
func (h *fenceHost) lifeline() (awaitExit func()) {
	if err := syscall.Mkfifo(h.path("alive"), 0o600); err != nil {
		h.t.Fatal(err)
	}
	f, err := os.OpenFile(h.path("alive"), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		h.t.Fatal(err)
	}
	return func() {
		h.t.Helper()
		defer f.Close()
		err := f.SetReadDeadline(time.Now().Add(30 * time.Second))
		if err == nil {
			_, err = io.ReadAll(f)
		}
		if err != nil {
			h.t.Errorf("a process of the agent still runs: %v", err)
		}
	}
}

// sleeper is a switch with a delay, which a catchable signal would only shorten.
const sleeper = "#!/bin/sh\ntrap : TERM HUP\nexec 3>DIR/alive\nprintf 1 >DIR/began\nsleep 60\necho OFF >DIR/power"

func TestAgentEndsWithItsRequest(t *testing.T) {
	for name, finish := range map[string]func(dir string) error{
		"answered":   func(dir string) error { return rundir.WriteStatusUnbounded(dir+"/fenced", "1") },
		"withdrawn":  func(dir string) error { return os.Remove(dir + "/fenced") },
		"unreadable": func(dir string) error { return os.Truncate(dir+"/fenced", 0) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newFenceHost(t, "SCOUTFS_FENCED_DELAY=3600\nSCOUTFS_FENCED_RUN=DIR/agent\n")
			h.write("agent", "#!/bin/sh\ntimeout 90 DIR/switch || echo OFF >DIR/power", 0o755)
			h.write("switch", sleeper, 0o755)
			awaitExit, dir := h.lifeline(), h.request("f.1.r.1", lostRid)
			t.Cleanup(func() { // after the daemon has exited
				if h.read("power") != "" || h.read(dir+"/error") != "0" {
					t.Errorf("the power is %q, and error is %s", h.read("power"), h.read(dir+"/error"))
				}
			})
			h.serve()
			h.await("began", "1")
			if err := finish(h.path(dir)); err != nil {
				t.Fatal(err)
			}
			awaitExit()

			// A stopped agent has proven nothing, so the next request runs it again.
			h.write("agent", "#!/bin/sh\nexit 1", 0o755)
			h.write(dir+"/rid", "", 0o644)
			next := h.request("f.2.r.2", lostRid)
			h.write("conf", quick, 0o644)
			h.again <- syscall.SIGHUP
			h.await(next+"/error", "1")
		})
	}
}

func TestFailedAgentLeavesNoProcess(t *testing.T) {
	h := newFenceHost(t, quick)
	h.write("agent", "#!/bin/sh\nDIR/switch &\nuntil [ -e DIR/began ]; do sleep 0.01; done; exit 1", 0o755)
	h.write("switch", sleeper, 0o755)
	awaitExit, dir := h.lifeline(), h.request("f.1.r.1", lostRid)
	h.serve()
	h.await(dir+"/error", "1")
	awaitExit()
}

func TestRequestIsReadBeforeAgentStarts(t *testing.T) {
	dir := install(t, files{"agent": "echo ran"})
	c := &configuration{run: []string{dir + "/agent"}}
	var out strings.Builder
	if err := c.runAgent(t.Context(), request{dir: dir}, dir, &out); !errors.Is(err, errNotOpen) || out.Len() > 0 {
		t.Errorf("%v, and the output %q", err, &out)
	}
}

// Something happens while the first level of a host waits, or just before that level fails. No
// fence daemon stops the agent here.
func TestHostsAgentChecksAgain(t *testing.T) {
	newMount := func(v *mount.Vitals) {
		v.Mounts = append(v.Mounts, mount.Peer{Rid: otherRid, Address: "192.0.2.1", Answers: true})
	}
	const fails, waits = "exit 1", "exec sleep 600"
	for _, c := range []struct {
		name, ssh, script string
		change            func(*mount.Vitals)
		power, err        string
	}{
		{"nothing", sshDown, fails, nil, "OFF", ""},
		{"announced", sshDown, "printf 1 1<>DIR/request/fenced;" + fails, nil, "ON", ""},
		{"withdrawn", sshDown, "rm DIR/request/fenced;" + fails, nil, "ON", "withdrawn"},
		{"withdrawn in a delay", sshDown, "rm DIR/request/fenced;" + waits, nil, "ON", "withdrawn"},
		{"mounted without a proof", sshDown, fails, newMount, "ON", "booted since"},
		{"mounted in a delay", sshDown, waits, newMount, "ON", "booted since"},
		{"booted after a hang", sshStuck, fails, newMount, "ON", "booted since"},
		{"reclaimed, but still relayed", sshDown, fails, func(v *mount.Vitals) {
			v.Mounts = nil
			newMount(v)
		}, "ON", "booted since"},
		{"the mount is back", sshDown, fails, func(v *mount.Vitals) {
			v.Cluster.Fencing = []mountstate.Fence{{Rid: lostRid, Answers: true}}
		}, "ON", "responds again"},
	} {
		h, a, _ := newHostsAgent(t, c.ssh)
		h.write("fence_first", "#!/bin/sh\nprintf 1 >DIR/began\n"+c.script, 0o755)
		h.write("table", "192.0.2.1 DIR/fence_first\n192.0.2.1 DIR/fence_mock level=2", 0o600)
		a.look = func() volumes {
			v := &mount.Vitals{Mounts: []mount.Peer{{Rid: lostRid, Address: "192.0.2.1"}}}
			if c.change != nil && h.read("began") == "1" {
				c.change(v)
			}
			return volumes{v}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		err := a.Fence(ctx, parseRid(lostRid))
		cancel()
		if h.read("power") != c.power || (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
			t.Errorf("%s: the power is %s: %v", c.name, h.read("power"), err)
		}
	}
}
