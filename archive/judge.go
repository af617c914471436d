// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"fmt"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
	"scoutfs/btree/view"
	"scoutfs/client"
)

// NewJudge returns what tells the states of the files of a view. It is for the commands of this
// module, and changes nothing. The policy is the one that [Open] would put in force on the mount m.
// If m is nil, it is the last good one of the view. The error matches [ErrNoArchive] if the volume
// has no archive.
func NewJudge(v *view.View, m *client.Mount, now time.Time) (*inode.Judge, error) {
	p, hasArchive, err := state.PolicyOfView(v)
	if !hasArchive && err == nil {
		return nil, ErrNoArchive
	}
	if hasArchive && m != nil {
		dir, err := state.Open(env.New(m, nil))
		if err != nil {
			return nil, err
		}
		if edited, err := dir.ReadPolicy(); err == nil {
			return &inode.Judge{Policy: edited, Now: now}, nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the policy of the archive: %w", err)
	}
	return &inode.Judge{Policy: p, Now: now}, nil
}

// JudgeBy is [NewJudge] for a policy whose owners were looked up.
func JudgeBy(p *policy.Policy, now time.Time) *inode.Judge { return &inode.Judge{Policy: p, Now: now} }
