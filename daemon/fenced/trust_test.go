// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/fence/proof"
)

const kernelAgent = "#!/bin/sh\n! grep -qs $SCOUTFS_FENCED_REQ_RID /sys/fs/scoutfs/*/rid"

// An agent of the kernel module answers no request, also behind a wrapper. The mounts of the host
// see the refusal until an administrator vouches for the agent.
func TestFencedRefusesKernelAgent(t *testing.T) {
	for name, agent := range map[string]string{"itself": kernelAgent, "wrapped": "#!/bin/sh\nDIR/agent.old"} {
		t.Run(name, func(t *testing.T) {
			h := newFenceHost(t, quick)
			h.write("agent", strings.ReplaceAll(agent, "DIR", h.dir), 0o755)
			h.write("agent.old", kernelAgent, 0o755)
			first := h.request("f.1.r.1", "0000000000000001")
			h.serve()
			h.await(first+"/error", "1")
			h.await(first+"/fenced", "0")
			if !proof.AgentRefused.IsSet(h.dir) {
				t.Error("the mounts do not see the refusal")
			}
			h.write("conf", quick+trustEnv+"=1", 0o644)
			h.again <- syscall.SIGHUP
			h.await(h.request("f.1.r.1", "0000000000000002")+"/fenced", "1")
			if proof.AgentRefused.IsSet(h.dir) {
				t.Error("the refusal stays")
			}
		})
	}
}

// The success of a run that began before a reload does not hide the refusal of the new agent.
func TestRefusalOfReplacedConfiguration(t *testing.T) {
	h := newFenceHost(t, quick)
	h.write("agent", `#!/bin/sh
printf 1 >$0.began
until [ -e $0.go ]; do sleep 0.01; done`, 0o755)
	first := h.request("f.1.r.1", "0000000000000001")
	h.serve()
	h.await("agent.began", "1")
	h.write("conf", quick+"export TREE=/sys/fs/scoutfs", 0o644)
	h.again <- syscall.SIGHUP
	h.await(h.request("f.1.r.1", "0000000000000002")+"/error", "1")
	h.write("agent.go", "", 0o644)
	h.await(first+"/fenced", "1")
	if !proof.AgentRefused.IsSet(h.dir) {
		t.Error("the refusal is gone")
	}
}

func TestSlowInspectionKeepsRefusal(t *testing.T) {
	defer func(old time.Duration) { inspectLimit = old }(inspectLimit)
	c := &configuration{run: []string{install(t, files{"agent": kernelAgent}) + "/agent"}}
	for _, inspectLimit = range []time.Duration{time.Hour, 0, 0, 0} {
		if c.inspect() == nil {
			t.Errorf("the agent is accepted with a limit of %v", inspectLimit)
		}
	}
}

// A search that hangs accepts only an agent that an earlier search has read in its present form.
func TestUnfinishedSearch(t *testing.T) {
	dir := install(t, files{"agent": "DIR/helper", "helper": "exit 0"})
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan *scan)
		defer close(hung)
		known, unknown := &configuration{run: []string{dir + "/agent"}}, &configuration{run: []string{dir + "/agent"}}
		if err := known.inspect(); err != nil {
			t.Fatal(err)
		}
		for _, c := range []*configuration{known, unknown} {
			c.searching.Get(0, 0, func() *scan { return <-hung })
		}
		if err := known.inspect(); err != nil {
			t.Errorf("an unchanged agent: %v", err)
		}
		if err := unknown.inspect(); !strings.Contains(fmt.Sprint(err), "has not finished") {
			t.Errorf("an agent that was never read: %v", err)
		}
		write(t, dir+"/helper", kernelAgent, 0o755)
		if err := known.inspect(); !strings.Contains(fmt.Sprint(err), "has not finished") {
			t.Errorf("a changed agent: %v", err)
		}
	})
}

func TestAgentBeyondLimitIsRefused(t *testing.T) {
	dir := install(t, files{"agent": "DIR/helper", "helper": ""})
	if err := os.Truncate(dir+"/helper", maxFile+1); err != nil {
		t.Fatal(err)
	}
	c := &configuration{run: []string{dir + "/agent"}}
	if err := c.inspect(); !strings.Contains(fmt.Sprint(err), "helper is beyond the limit") {
		t.Error(err)
	}
}

// The mounts learn of a changed agent without a reload or a request.
func TestChangedAgentIsSearched(t *testing.T) {
	old := agentPoll
	t.Cleanup(func() { agentPoll = old })
	agentPoll = time.Millisecond
	h := newFenceHost(t, quick)
	h.write("agent", kernelAgent, 0o755)
	h.serve()
	for _, agent := range []string{kernelAgent, "#!/bin/sh", kernelAgent} {
		h.write("agent", agent, 0o755)
		for n := 0; proof.AgentRefused.IsSet(h.dir) != (agent == kernelAgent); n++ {
			if n == 3000 {
				t.Fatalf("the daemon has not noticed %q", agent)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func TestRefusalNamesRemedies(t *testing.T) {
	text := (&scan{where: "/a/b"}).refusal().Error()
	for _, want := range []string{"/a/b", "scoutfs-fence-ssh", trustEnv} {
		if !strings.Contains(text, want) {
			t.Errorf("the message lacks %s: %s", want, text)
		}
	}
}
