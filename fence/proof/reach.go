// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"encoding/json"
	"net/netip"
	"path/filepath"
	"slices"

	"scoutfs/base/text"
	"scoutfs/host/hostdir"
)

// reachFile is the file of the run directory with the Reach of the fence daemon.
const reachFile = "fenced-reach.json"

// Reach has the hosts that an agent can fence when they are dead. A nil *Reach stands for all
// hosts, and for an agent about which nothing is known.
type Reach struct {
	Hosts []netip.Addr `json:"hosts"`
}

// Has reports whether the agent can fence the dead host with an address.
func (r *Reach) Has(address string) bool {
	addr, _ := netip.ParseAddr(address)
	return r == nil || slices.Contains(r.Hosts, addr.Unmap().WithZone(""))
}

// IsEmpty reports whether the agent can fence no dead host.
func (r *Reach) IsEmpty() bool { return r != nil && len(r.Hosts) == 0 }

// Equal reports whether both have the same hosts in the same order.
func (r *Reach) Equal(other *Reach) bool {
	return r == other || r != nil && other != nil && slices.Equal(r.Hosts, other.Hosts)
}

// Publish shows r to the mounts of this host. They believe it while the flag [AgentLimited] is set.
func (r *Reach) Publish(runDir string) error { return publish(runDir, reachFile, r) }

// publish replaces a file of the run directory with the JSON of a value.
func publish(runDir, name string, value any) error {
	b, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := hostdir.Check(runDir); err != nil {
		return err
	}
	return hostdir.WriteDurable(filepath.Join(runDir, name), b, 0o644)
}

// ReadReach returns what the fence daemon of this host has published.
func ReadReach(runDir string) *Reach {
	if !AgentLimited.IsSet(runDir) {
		return nil
	}
	return published[*Reach](runDir, reachFile)
}

// published returns the value of publish, or the zero value.
func published[T any](runDir, name string) (value T) {
	var none T
	if hostdir.Check(runDir, name) != nil {
		return none
	}
	b, err := text.ReadFile(filepath.Join(runDir, name), text.MaxConfig)
	if err != nil || json.Unmarshal(b, &value) != nil {
		return none
	}
	return value
}
