// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"encoding/json"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/btree/view"
	"scoutfs/client"
	"scoutfs/format"
)

// PolicyOfView returns the last policy that was valid, and reports whether the view has an archive.
// A view has no data, so the policy file cannot be read from it.
func PolicyOfView(v *view.View) (_ *policy.Policy, hasArchive bool, _ error) {
	c := v.Cursor()
	defer c.Close()
	var dir *view.Inode
	if root := c.Inode(format.RootIno); root != nil {
		dir = c.Inode(root.Lookup(container.Dir))
	}
	if dir == nil {
		return nil, false, c.Err()
	}
	var text string
	var last policy.OwnerIDs
	for name, value := range dir.Xattrs(nil) {
		switch string(name) {
		case NotePrefix + "id":
			hasArchive = true
		case goodPolicyNote:
			text = string(value)
		case NotePrefix + ownersNote:
			if err := json.Unmarshal(value, &last); err != nil {
				return nil, true, err
			}
		}
	}
	if !hasArchive || c.Err() != nil {
		return nil, false, c.Err()
	}
	if err := checkOwner(container.Dir, &client.Stat{UID: dir.UID, Mode: dir.Mode}); err != nil {
		return nil, true, err
	}
	p, err := parseGoodPolicy(text, last)
	return p, true, err
}
