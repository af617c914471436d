// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"context"
	"fmt"
	"slices"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/fence/proof"
)

// trustEnv is the variable of the configuration by which an administrator vouches for an agent.
const trustEnv = "SCOUTFS_FENCED_TRUST"

// inspectLimit bounds the inspection of an agent, which may name files on a mount that hangs.
var inspectLimit = 2 * time.Second

// trialLimit replaces inspectLimit in a trial, for which no cluster waits.
const trialLimit = 2 * time.Minute

// agentPoll is how often the daemon looks whether the files of its agent have changed.
var agentPoll = 2 * time.Second

// refusedError says that an agent was written for the kernel module, or may have been.
type refusedError struct{ why, remedy string }

func (e *refusedError) Error() string {
	return fmt.Sprintf("the fence agent is refused, since %s: %s; "+
		"or set %s=1 in the configuration if the agent cuts the host off whatever it finds", e.why, e.remedy, trustEnv)
}

// refusal returns a *refusedError unless the search has read all files and found nothing. A nil
// search has not finished.
func (s *scan) refusal() error {
	const unknown, remedy = "it may be an agent of the kernel module, and ", "check the paths that it names"
	switch {
	case s == nil:
		return &refusedError{unknown + "the search of its files has not finished", remedy}
	case s.where != "":
		return &refusedError{fmt.Sprintf("%s (found in %s)", proof.RefusalReason, s.where), proof.RefusalRemedy}
	case s.missed != nil:
		return &refusedError{fmt.Sprintf("%sits files cannot be searched (%v)", unknown, s.missed), remedy}
	}
	return nil
}

func (c *configuration) trusted() bool { return slices.Contains(c.env, trustEnv+"=1") }

// inspect returns a *refusedError unless the files of the agent show that it can be trusted. An
// agent may name a mount that waits for this fence, so an earlier search can stand in.
func (c *configuration) inspect() error { return c.inspectWithin(inspectLimit) }

func (c *configuration) inspectWithin(limit time.Duration) error {
	if c.trusted() {
		return nil
	}
	s, finished := c.searching.Get(0, limit, func() *scan {
		s := search(c.run, c.env)
		c.searched.Store(s)
		return s
	})
	if !finished {
		s = c.lastSearch()
	}
	return s.refusal()
}

// lastSearch returns the last search if its files are known to be unchanged, otherwise nil.
func (c *configuration) lastSearch() *scan {
	s, finished := c.comparing.Get(0, inspectLimit, func() *scan {
		if s := c.searched.Load(); s != nil && s.isCurrent() {
			return s
		}
		return nil
	})
	if !finished {
		return nil
	}
	return s
}

// inspectLoop searches an agent again when it has changed, since the search may hang at a fence.
func (d *Daemon) inspectLoop(ctx context.Context) {
	for syncs.Sleep(ctx, agentPoll) {
		d.mu.Lock()
		config := d.inspected
		d.mu.Unlock()
		if s := config.lastSearch(); s != nil {
			d.announceRefusal(config, s.refusal())
		} else {
			d.announceRefusal(config, config.inspect())
		}
	}
}

// inspectAgent looks at the agent of a new configuration, so that a refusal is known before a mount
// fails.
func (d *Daemon) inspectAgent() {
	err := d.config.inspect()
	d.mu.Lock()
	d.inspected = d.config
	d.mu.Unlock()
	d.announceRefusal(d.config, err)
}

// announceRefusal shows scoutfs health whether the agent of a configuration is refused.
func (d *Daemon) announceRefusal(config *configuration, refusal error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var err error
	switch {
	case config != d.inspected: // a reload has replaced it while its agent ran
	case refusal != nil && d.refused == nil:
		d.log.Error("no mount of another host can be fenced from this host", "err", refusal)
		d.refused, err = proof.AgentRefused.Set(d.runDir)
	case refusal == nil && d.refused != nil:
		err, d.refused = d.refused.Close(), nil
	}
	if err != nil {
		d.log.Warn("scoutfs health will not see whether the agent is refused: check the run directory", "err", err)
	}
}
