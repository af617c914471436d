// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package hold freezes trees. A hold is a record on the top of a tree, which dumps and restores
// keep as any xattr. From that record follows the flag on each inode, which the volume enforces.
//
// The record is written first and removed last. So after a kill or a restore, [Holder.Settle] finds
// each hold that is not applied to its whole tree. Only one process may use a [Holder] at a time.
package hold

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/text"
	"scoutfs/format"
)

// MaxReason is how many bytes a reason may have.
const MaxReason = 1000

// Record is what the top of a held tree stores.
type Record struct {
	Path   container.Name `json:"path"` // below the root of the volume, when the hold was placed
	Since  time.Time      `json:"since"`
	Until  time.Time      `json:"until,omitzero"` // zero: until it is lifted
	Reason string         `json:"reason,omitempty"`
}

// Hold is a record and the present state of its tree.
type Hold struct {
	Record
	Top       format.Ino
	Now       string // the present path of the top, which a rename above it changes
	IsApplied bool   // each inode of the tree has the flag
}

// HasEnded reports whether an agent should lift the hold. It stands until then.
func (h *Hold) HasEnded(now time.Time) bool { return !h.Until.IsZero() && !now.Before(h.Until) }

// NeedsWork reports whether [Holder.Settle] has something to do for a hold.
func (h *Hold) NeedsWork(now time.Time) bool { return !h.IsApplied || h.HasEnded(now) }

// List returns the holds of a volume, sorted by path.
func List(v env.Volume) (list []Hold, _ error) {
	err := v.Search(inode.HoldXattr, func(inos []format.Ino) error {
		for _, ino := range inos {
			h, err := Of(v, ino)
			if err != nil {
				return err
			}
			if h != nil {
				list = append(list, *h)
			}
		}
		return nil
	})
	slices.SortFunc(list, func(x, y Hold) int { return cmp.Compare(x.Now, y.Now) })
	return list, env.Wrap(err, "list the holds")
}

// Of returns the hold that has an inode as its top, or nil.
func Of(v env.Volume, top format.Ino) (*Hold, error) {
	value, err := v.GetXattr(top, inode.HoldXattr)
	if err != nil {
		return nil, env.Ignore(env.IgnoreGone(err), unix.ENODATA)
	}
	h := &Hold{Top: top, Now: "."}
	if json.Unmarshal(value, &h.Record) != nil {
		h.Record = Record{Reason: "its record is damaged"}
	}
	if top != format.RootIno {
		h.Now, err = v.Path(top)
		if err != nil {
			return nil, env.IgnoreGone(err)
		}
	}
	_, err = v.GetXattr(top, inode.AppliedMark)
	h.IsApplied = err == nil
	return h, env.Ignore(err, unix.ENODATA)
}

// Holder places and lifts holds. It counts the inodes that it changes, and those that it cannot.
type Holder struct {
	Env    *env.Env
	State  format.Ino // the state directory, which no hold includes
	Report *env.Report
}

// Write stores the record of a hold, or makes the present one longer or gives it a new reason.
// [Holder.Apply] must follow.
func (m *Holder) Write(ctx context.Context, top format.Ino, r Record) error {
	v := m.Env.Volume
	old, err := Of(v, top)
	if err != nil {
		return err
	}
	if old != nil {
		if !r.Until.IsZero() && (old.Until.IsZero() || r.Until.Before(old.Until)) {
			return fmt.Errorf("it has a hold that lasts longer: lift that first if it should end earlier: %w",
				text.Explained(unix.EEXIST))
		}
		r.Path, r.Since, r.Reason = old.Path, old.Since, cmp.Or(r.Reason, old.Reason)
	}
	value, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := v.SetHidden(top, inode.HoldXattr, string(value), 0); err != nil {
		return err
	}
	if old == nil || !old.Until.Equal(r.Until) || old.Reason != r.Reason {
		m.Env.Record(ctx, activity.Event{
			Kind: activity.Hold, Ino: top, Path: string(r.Path), Until: r.Until, Reason: r.Reason,
		})
	}
	return v.Commit()
}

// Lift frees the tree of a hold. If that is interrupted, the hold stands, and an agent applies it
// again.
func (m *Holder) Lift(ctx context.Context, h *Hold) error {
	v := m.Env.Volume
	failed := m.Report.Failed
	if err := m.free(ctx, h.Top); err != nil || m.Report.Failed > failed {
		return err
	}
	if err := v.RemoveHidden(h.Top, inode.HoldXattr); err != nil {
		return err
	}
	m.Env.Record(ctx, activity.Event{Kind: activity.Lift, Ino: h.Top, Path: h.Now, Reason: h.Reason})
	return v.Commit()
}

// Suspend frees all trees and leaves the records, for a restore that will call [Holder.Settle].
func (m *Holder) Suspend(ctx context.Context) error {
	list, err := List(m.Env.Volume)
	for _, h := range list {
		err = env.First(err, m.free(ctx, h.Top))
	}
	return err
}

// Settle lifts the holds that have ended, and applies those that are not applied.
func (m *Holder) Settle(ctx context.Context) error {
	if err := m.Env.Volume.Commit(); err != nil { // a search finds only what is committed
		return err
	}
	list, err := List(m.Env.Volume)
	for _, h := range list {
		if h.HasEnded(m.Env.Now()) {
			err = env.First(err, m.Lift(activity.WithCause(ctx, activity.Cause{Name: "end"}), &h))
		} else if !h.IsApplied {
			err = env.First(err, m.Apply(ctx, h.Top))
		}
	}
	return err
}
