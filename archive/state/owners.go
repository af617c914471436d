// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"maps"
	"strings"

	"scoutfs/archive/policy"
)

// ownersNote has the last numbers of the users and groups in the policy. It is in the volume, so it
// also serves a process that starts during an outage of the directory of users.
const ownersNote = "owners"

func (d *Dir) lastOwners() (last policy.OwnerIDs, err error) {
	if d.ino != 0 {
		err = d.Note(ownersNote, &last)
	}
	return last, err
}

// lookupOwners resolves the names in a policy, with the last numbers for those that are unknown
// now.
func (d *Dir) lookupOwners(p *policy.Policy) error {
	last, err := d.lastOwners()
	if err != nil {
		return err
	}
	unconfirmed, err := p.LookupOwnersOr(last)
	if len(unconfirmed) > 0 {
		d.env.Rare.Warn("owners", "this host does not know some names in the policy now, so they keep their last "+
			"numbers: check the directory of users, or write the numbers into the policy",
			"names", strings.Join(unconfirmed, ", "))
	}
	return err
}

// noteOwners precedes the storing of p as the last good policy. It also keeps the numbers of the
// policy that is stored now, which a crash would leave in force.
func (d *Dir) noteOwners(p *policy.Policy) error {
	last, err := d.lastOwners()
	if err != nil {
		return err
	}
	all := p.Owners()
	if maps.Equal(all, last) {
		return nil
	}
	if good, err := d.GoodPolicy(); err == nil {
		all = good.Owners()
		maps.Copy(all, p.Owners())
	}
	return d.SetNote(ownersNote, all)
}
