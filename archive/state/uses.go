// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"maps"

	"scoutfs/archive/policy"
)

// Use says what files have in a destination that the policy has lost. To find that out takes a look
// at all files, so an agent notes it.
type Use string

// The uses.
const (
	Unknown Use = "unknown" // no agent has looked since the policy last had the destination
	Unused  Use = "unused"  // no file has a copy there
	Spare   Use = "spare"   // all files with a copy there have a good one elsewhere
	Needed  Use = "needed"  // a file has its only good copy there
)

const usesNote = "destinations"

// Uses returns the destinations of earlier policies, by name. The policy in force may have them
// too.
func (d *Dir) Uses() (map[string]Use, error) {
	uses := make(map[string]Use)
	err := d.Note(usesNote, &uses)
	return uses, err
}

// SetUses notes the use of destinations.
func (d *Dir) SetUses(use Use, names ...string) error {
	old, err := d.Uses()
	if err != nil {
		return err
	}
	uses := make(map[string]Use)
	maps.Copy(uses, old)
	for _, name := range names {
		uses[name] = use
	}
	if maps.Equal(uses, old) {
		return nil
	}
	return d.SetNote(usesNote, uses)
}

// addressNote is followed by the name of a destination.
const addressNote = "address."

// noteAddresses keeps the addresses of the destinations that the text of the next policy lacks.
func (d *Dir) noteAddresses(old *policy.Policy, text string) error {
	next, err := parseGoodPolicy(text, nil)
	for name, address := range old.Destinations {
		if err == nil && next.Destinations[name] == "" {
			err = d.SetNote(addressNote+name, address)
		}
	}
	return err
}

// LastAddress returns where a destination is or was, and whether the agents still use it. The
// address is empty if a release up to 0.4 has removed the destination.
func (d *Dir) LastAddress(name string) (address string, isInUse bool, _ error) {
	if good, err := d.GoodPolicy(); err == nil && good.Destinations[name] != "" {
		return good.Destinations[name], true, nil
	}
	err := d.Note(addressNote+name, &address)
	return address, false, err
}
