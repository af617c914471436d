// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/policy"
	"scoutfs/internal/base/text"
)

// checkAgents fails for a new policy that a running agent cannot read. That agent goes on with the
// last good policy, so all others must keep it too.
func (d *Dir) checkAgents(p *policy.Policy) error {
	if !slices.ContainsFunc(p.Names(), func(name string) bool { return p.Streams(name) != 0 }) {
		return nil
	}
	if good, _ := d.env.Volume.GetXattr(d.ino, goodPolicyNote); policy.ForEarlierAgents(p.Text) == string(good) {
		return nil
	}
	alive, _, err := NewQueue(d.env, d).Workers()
	for _, n := range alive {
		if n.Role == AgentRole && !n.KnowsStreams() {
			return fmt.Errorf("%s: the agent on %s is too old for streams in [limits]: upgrade that agent, or "+
				"remove the setting: %w", d.Path(PolicyFile), n.Host, text.Explained(unix.EINVAL))
		}
	}
	return err
}
