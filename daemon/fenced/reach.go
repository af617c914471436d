// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"os/exec"
	"path/filepath"
	"strings"

	"scoutfs/fence/proof"
)

// The installed agents, by the names of their files.
const (
	sshAgent   = "scoutfs-fence-ssh"
	hostsAgent = "scoutfs-fence-hosts"
)

// installedAgent returns the name of the agent if it is one of ours, otherwise "".
func (c *configuration) installedAgent() string {
	target, _ := filepath.EvalSymlinks(c.run[0]) // after an error the name decides
	for _, path := range []string{c.run[0], target} {
		if name := filepath.Base(path); name == sshAgent || name == hostsAgent {
			return name
		}
	}
	return ""
}

// hasPowerOff reports whether the configuration names a program that switches any host off.
func (v variables) hasPowerOff() bool {
	command := strings.Fields(v.get(powerOffEnv))
	if len(command) == 0 {
		return false
	}
	_, err := exec.LookPath(command[0])
	return err == nil
}

// reach returns the dead hosts that the agent can fence, and why its table is of no use.
func (c *configuration) reach() (*proof.Reach, error) {
	agent, r := c.installedAgent(), &proof.Reach{}
	if agent == "" || variables(c.env).hasPowerOff() {
		return nil, nil
	} else if agent == sshAgent {
		return r, nil
	}
	table, err := variables(c.env).table()
	for _, addr := range table.addrs() {
		if table.host(addr).isUsable() {
			r.Hosts = append(r.Hosts, addr)
		}
	}
	return r, err
}

// announceReach shows scoutfs health which hosts the agent can fence. The daemon calls it at each
// poll, since a change of the table needs no reload.
func (d *Daemon) announceReach() {
	r, badTable := d.config.reach()
	if r.Equal(d.reach) {
		return
	}
	if badTable != nil {
		d.log.Error("no host can be switched off: correct the table of hosts", "err", badTable)
	}
	d.reach = r
	var err error
	if d.limited == nil {
		d.limited, err = proof.AgentLimited.Set(d.runDir)
	}
	if err == nil {
		err = r.Publish(d.runDir)
	}
	if err != nil {
		d.log.Warn("scoutfs health will not see which hosts can be fenced: check the run directory", "err", err)
	}
}
