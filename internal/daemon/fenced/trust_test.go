// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/internal/fence/proof"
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

func TestRefusalNamesRemedies(t *testing.T) {
	text := refusal("/a/b").Error()
	for _, want := range []string{"/a/b", "scoutfs-fence-ssh", trustEnv} {
		if !strings.Contains(text, want) {
			t.Errorf("the message lacks %s: %s", want, text)
		}
	}
}
