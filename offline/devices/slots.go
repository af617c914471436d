// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"scoutfs/block"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
)

// SlotChange is a run of the command change-quorum-config.
type SlotChange struct {
	Slots   map[int]netip.AddrPort
	Dead    []int // slots whose mounts cannot write any more
	AllDead bool  // no mount that the volume records can write any more
	Notes   io.Writer
}

// Apply is [mkfs.ChangeQuorum]. It also names the mounts that the next leader will wait for.
func (c SlotChange) Apply(meta block.Device) (s *format.Super, changed bool, err error) {
	if c.AllDead {
		c.Dead = slices.Clone(c.Dead)
		for slot := range format.QuorumSlots {
			c.Dead = append(c.Dead, slot)
		}
	}
	if len(c.Dead) == 0 {
		return mkfs.ChangeQuorum(meta, c.Slots, nil)
	}
	// After the change the list may have new mounts, which the declaration does not cover.
	used := new(mkfs.InUseError)
	if err := mkfs.CheckUnused(meta, nil); err != nil && !errors.As(err, &used) {
		return nil, false, err
	}
	if s, changed, err = mkfs.ChangeQuorum(meta, c.Slots, c.Dead); err != nil {
		return nil, false, err
	}
	if err := c.settleMounts(proof.BlocksOf(meta, s), used.Users); err != nil {
		return nil, false, fmt.Errorf("the volume has the new slots, but may wait for its dead mounts: "+
			"run the command again: %w", err)
	}
	return s, changed, nil
}

func (c SlotChange) settleMounts(blocks proof.Blocks, users []mkfs.User) error {
	if c.AllDead {
		var rids []format.Rid
		for _, u := range users {
			rids = append(rids, u.Rid)
		}
		return blocks.AddDead(rids...)
	}
	dead, err := blocks.Dead()
	if err != nil {
		return err
	}
	for _, u := range users {
		if !slices.Contains(dead, u.Rid) {
			fmt.Fprintf(c.Notes, "the next leader will wait until mount %016x of host %s returns or is fenced: "+
				"if no earlier mount can write any more, add --all-dead\n", uint64(u.Rid), u.Addr.Addr())
		}
	}
	return nil
}
