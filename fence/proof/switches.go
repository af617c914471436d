// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"net/netip"
	"time"
)

// switchesFile is the file of the run directory with the results of the fence daemon's probes.
const switchesFile = "fenced-switches.json"

// The states of a [Switch].
const (
	SwitchUnasked = "unasked"
	SwitchOn      = "on"
	SwitchOff     = "off"
	SwitchFailing = "failing"
)

// Switch is the last answer of a power switch. Every user can read it, so it has no output of the
// agent.
type Switch struct {
	Line  int          `json:"line"`  // in the table of hosts
	Hosts []netip.Addr `json:"hosts"` // the addresses of the host that it switches
	State string       `json:"state"`
	Asked time.Time    `json:"asked"`
}

// PublishSwitches shows the switches to `scoutfs health`.
func PublishSwitches(runDir string, list []Switch) error { return publish(runDir, switchesFile, list) }

// ReadSwitches returns what the last fence daemon of this host has published.
func ReadSwitches(runDir string) []Switch { return published[[]Switch](runDir, switchesFile) }
