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
	var novelty, instead string
	needed := 4 // the level of release 0.6
	switch {
	case slices.ContainsFunc(p.Names(), p.HasTimetable):
		novelty = "a timetable in [limits]"
		instead = "give one rate"
		needed = 5
	case p.LimitsLog():
		novelty = "the settings in [log]"
		instead = "remove them"
		needed = 5
	case slices.ContainsFunc(p.Names(), p.LimitsDownloads):
		novelty = "verify_every and drill_bytes in [limits]"
		instead = "remove these settings"
		needed = 5
	case slices.ContainsFunc(p.Names(), func(name string) bool { return p.Streams(name) != 0 }):
		novelty = "streams in [limits]"
		instead = "remove the setting"
	case p.HasRemoteOwners():
		novelty = "users and groups that the files in /etc lack"
		instead = "use their numbers"
	default:
		return nil
	}
	if d.isGoodPolicy(p) {
		return nil
	}
	alive, _, err := NewQueue(d.env, d).Workers()
	for _, n := range alive {
		if n.Role == AgentRole && n.Level < needed {
			return fmt.Errorf("%s: the agent on %s is too old for %s: upgrade that agent, or %s: %w",
				d.Path(PolicyFile), n.Host, novelty, instead, text.Explained(unix.EINVAL))
		}
	}
	return err
}
