// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"scoutfs/fence/proof"
)

// noMount is a rid that a trial asks other hosts to stop. No mount has it.
const noMount = "0000000000000000"

// trial has the lines of the output for one subject.
type trial struct {
	subject string
	lines   []string
	failed  int
}

func (t *trial) add(result, format string, args ...any) {
	t.lines = append(t.lines, fmt.Sprintf("%-7s %s: %s", result, t.subject, fmt.Sprintf(format, args...)))
}

func (t *trial) fail(format string, args ...any) {
	t.failed++
	t.add("FAILED", format, args...)
}

// Try tests the configuration of the fence daemon against each host of the table and of the mounted
// volumes, and prints the results. It stops no mount and switches nothing.
func Try(ctx context.Context, runDir string, out io.Writer) error {
	c, err := readConfig()
	if err != nil {
		return err
	}
	return c.try(ctx, &HostsAgent{RunDir: runDir}, out)
}

func (c *configuration) try(ctx context.Context, a *HostsAgent, out io.Writer) error {
	if err := c.inspectWithin(trialLimit); err != nil {
		return err
	}
	if c.installedAgent() == "" {
		return fmt.Errorf("the agent %s cannot be tried without fencing a mount: only %s can", c.run[0], hostsAgent)
	}
	c.addScriptDefaults(a)
	own, table := c.tryHere(ctx, a)
	seen := a.volumes()
	if len(seen) == 0 {
		own.add("warning", "no volume is mounted, so the table may lack some of its hosts")
	}
	trials := []*trial{own}
	var done []netip.Addr
	var wg sync.WaitGroup
	slots := make(chan struct{}, agentsMax)
	for _, addr := range append(table.addrs(), seen.addresses()...) {
		if slices.Contains(done, addr) {
			continue
		}
		host, t := table.host(addr), &trial{subject: addr.String()}
		done, trials = append(done, host.Addrs...), append(trials, t)
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			c.tryPower(ctx, a, t, host, seen)
			a.tryLogin(ctx, t, host)
		})
	}
	wg.Wait()
	var lines []string
	failed := 0
	for _, t := range trials {
		lines, failed = append(lines, t.lines...), failed+t.failed
	}
	if _, err := fmt.Fprintln(out, strings.Join(lines, "\n")); err != nil {
		return err
	}
	if failed > 0 {
		return fmt.Errorf("fencing is not ready: fix the lines that begin with FAILED (%d)", failed)
	}
	return nil
}

// addScriptDefaults gives a the environment that the agent's script would give it.
func (c *configuration) addScriptDefaults(a *HostsAgent) {
	script, _ := filepath.EvalSymlinks(c.run[0]) // the agent was found a moment ago
	dir := filepath.Dir(script)
	a.Env = append([]string{
		remoteEnv + "=" + filepath.Join(dir, "../../sbin/scoutfs"), ipmitoolEnv + "=" + dir + "/scoutfs-ipmitool",
	}, c.env...)
}

// tryHere checks the daemon and the table of this host. The table is nil if it is of no use.
func (c *configuration) tryHere(ctx context.Context, a *HostsAgent) (*trial, *hostTable) {
	t, env := &trial{subject: "this host"}, variables(c.env)
	if proof.DaemonRuns.IsSet(a.RunDir) {
		t.add("ok", "the fence daemon runs")
	} else {
		t.add("warning", "the fence daemon does not run: systemctl enable --now scoutfs-fenced")
	}
	if env.get(powerOffEnv) != "" && !env.hasPowerOff() {
		t.fail("the program in %s is not installed", powerOffEnv)
	}
	if c.installedAgent() == sshAgent {
		if env.get(powerOffEnv) == "" {
			t.fail("%s cannot fence a dead host: set SCOUTFS_FENCED_RUN to %s, and list the hosts in %s",
				sshAgent, filepath.Join(filepath.Dir(c.run[0]), hostsAgent), env.tablePath())
		}
		return t, nil
	}
	table, err := env.table()
	if table != nil {
		err = table.checkSwitches(ctx, nameServers)
	}
	switch {
	case err != nil:
		t.fail("%v", err)
	case len(table.addrs()) == 0 && env.get(powerOffEnv) == "":
		t.fail("no dead host can be fenced: list the hosts in %s", env.tablePath())
	case table != nil && table.Exposed:
		t.fail("other users can read the passwords: chmod 600 %s", table.Path)
	}
	return t, table
}

func (c *configuration) tryPower(ctx context.Context, a *HostsAgent, t *trial, host hostEntry, seen volumes) {
	switch env := variables(c.env); {
	case len(host.Levels) > 0:
	case env.hasPowerOff():
		t.add("warning", "%s switches it off, which cannot be tried", powerOffEnv)
	default:
		t.fail("this host of the volume cannot be switched off: add a line for it to %s", env.tablePath())
	}
	for _, s := range slices.Concat(host.Levels...) {
		status, err := a.power().status(ctx, s)
		switch {
		case err != nil:
			t.fail("%v", err)
		case !status.Off:
			t.add("ok", "%v reports that the power is on", s)
		case isThisHost(host) || seen.answering(seen.mountsOf(host)) != "":
			t.fail("%v reports that the power is off, but the host runs: the line names the wrong switch", s)
		default:
			t.add("warning", "%v reports that the power is off", s)
		}
		if status.Remarks != "" {
			t.add("warning", "%v says: %s", s, status.Remarks)
		}
	}
}

func (a *HostsAgent) tryLogin(ctx context.Context, t *trial, host hostEntry) {
	if host.SSH == noSSH || isThisHost(host) {
		return
	}
	if r := a.login(ctx, cmp.Or(host.SSH, host.Addrs[0].String()), noMount); r.unknown {
		t.add("ok", "ssh can stop a single mount")
	} else if r.err == nil {
		t.fail("ssh reports success for a mount that does not exist: it must run scoutfs fence there")
	} else {
		t.add("warning", "ssh cannot stop a single mount, so the host would be switched off instead: %v", r.err)
	}
}
