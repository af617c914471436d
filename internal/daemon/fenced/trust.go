// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"fmt"
	"slices"
	"time"

	"scoutfs/internal/fence/proof"
)

// trustEnv is the variable of the configuration by which an administrator vouches for an agent.
const trustEnv = "SCOUTFS_FENCED_TRUST"

// inspectLimit bounds the inspection of an agent, which may name files on a mount that hangs.
var inspectLimit = 2 * time.Second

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

// inspect returns a *refusedError if the files of the agent show that it cannot be trusted. If
// they cannot be read in time, the last result holds: their mount may be waiting for this fence.
func (c *configuration) inspect() error {
	if c.trusted() {
		return nil
	}
	found := make(chan string, 1)
	go func() {
		where := Inspect(c.run, c.env)
		c.found.Store(where)
		found <- where
	}()
	select {
	case where := <-found:
		return refusal(where)
	case <-time.After(inspectLimit):
		where, _ := c.found.Load().(string)
		return refusal(where)
	}
}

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
