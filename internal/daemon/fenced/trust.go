// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"scoutfs/internal/fence/proof"
	"scoutfs/internal/host/process"
)

// trustEnv is the variable of the configuration by which an administrator vouches for an agent.
const trustEnv = "SCOUTFS_FENCED_TRUST"

// inspectLimit bounds the inspection of an agent, which may name files on a mount that hangs.
const inspectLimit = 2 * time.Second

// refusedError says that an agent was written for the kernel module.
type refusedError struct{ where string }

func (e *refusedError) Error() string {
	return fmt.Sprintf("the fence agent is refused, since %s (found in %s): %s; "+
		"or set %s=1 there if the agent cuts the host off whatever it finds",
		proof.RefusalReason, e.where, proof.RefusalRemedy, trustEnv)
}

func refusal(where string) error {
	if where == "" {
		return nil
	}
	return &refusedError{where}
}

func (c *configuration) trusted() bool { return slices.Contains(c.env, trustEnv+"=1") }

// inspect returns a *refusedError if the files of the agent show that it cannot be trusted.
func (c *configuration) inspect() error {
	if c.trusted() {
		return nil
	}
	found := make(chan string, 1)
	go func() { found <- Inspect(c.run, c.env) }()
	select {
	case where := <-found:
		return refusal(where)
	case <-time.After(inspectLimit):
		return nil // the run is still watched
	}
}

// runWatched runs the command that newCmd makes. It returns a *refusedError if a program of the
// agent has looked for mounts of the kernel module.
func (c *configuration) runWatched(newCmd func() *exec.Cmd) error {
	if c.watch && !c.trusted() {
		cmd := newCmd()
		where, err := Watch(cmd, func() error { return process.Unprotected(cmd.Start) })
		if where != "" {
			return refusal(where)
		}
		if !errors.Is(err, ErrNoTrace) {
			return err
		}
	}
	cmd := newCmd()
	if err := process.Unprotected(cmd.Start); err != nil {
		return err
	}
	return cmd.Wait()
}

// mayWatch reports whether agents work the same when they are watched. The agent of another user
// than root may need sudo.
var mayWatch = func() bool { return os.Geteuid() == 0 }

// inspectAgent looks at the agent of a new configuration, so that a refusal is known before a mount
// fails.
func (d *Daemon) inspectAgent() {
	err := d.config.inspect()
	if err != nil {
		d.log.Error("no mount of another host can be fenced from this host", "err", err)
	}
	d.mu.Lock()
	d.inspected = d.config
	d.mu.Unlock()
	d.announceRefusal(d.config, err != nil)
}

// announceRefusal shows scoutfs health whether the agent of a configuration is refused.
func (d *Daemon) announceRefusal(config *configuration, refused bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var err error
	switch {
	case config != d.inspected: // a reload has replaced it while its agent ran
	case refused && d.refused == nil:
		d.refused, err = proof.AgentRefused.Set(d.runDir)
	case !refused && d.refused != nil:
		err, d.refused = d.refused.Close(), nil
	}
	if err != nil {
		d.log.Warn("scoutfs health will not see whether the agent is refused: check the run directory", "err", err)
	}
}
