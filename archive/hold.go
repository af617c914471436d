// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/hold"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/format"
)

// Hold keeps a tree and all its versions as they are.
type Hold struct {
	Path     string    `json:"path"`
	RawPath  []byte    `json:"path_base64,omitempty"` // the same, if it is not UTF-8
	Since    time.Time `json:"since"`
	Until    time.Time `json:"until,omitzero"` // zero: until it is lifted
	Reason   string    `json:"reason,omitempty"`
	Complete bool      `json:"complete"` // false while some of its files can still be changed
}

// Holds returns the holds at, below and above a path of the host.
func (a *Archive) Holds(path string) (list []Hold, _ error) {
	v := a.Env.Volume
	rel, err := v.Relative(path)
	if err != nil {
		return nil, err
	}
	all, err := hold.List(v)
	for _, h := range all {
		if inode.IsBelow(h.Now, rel) || inode.IsBelow(rel, h.Now) {
			path := filepath.Join(v.Dir(), h.Now)
			list = append(list, Hold{path, activity.Raw(path), h.Since, h.Until, h.Reason, h.IsApplied})
		}
	}
	return list, err
}

// Hold places a hold on a path of the host, or extends the one that it has. The report counts the
// inodes of the tree.
func (a *Archive) Hold(ctx context.Context, path string, until time.Time, reason string) (Report, error) {
	switch {
	case a.Env.Volume.AttrMask()&format.IocAttrBits == 0:
		return Report{}, invalidf("holds need format version 2: run 'scoutfs change-format-version'")
	case len(reason) > hold.MaxReason:
		return Report{}, invalidf("a reason has at most %d bytes: name the case, and keep its text elsewhere",
			hold.MaxReason)
	case !until.IsZero() && !until.After(a.Env.Now()):
		return Report{}, invalidf("the end of the hold has passed: name a later time")
	}
	rel, top, err := a.resolveTop(path)
	if err != nil {
		return Report{}, err
	}
	ctx = activity.WithCause(ctx, activity.Command(0))
	return a.asHolder(ctx, func(w *state.Worker, m *hold.Holder) error {
		if err := w.CheckAllKnowHolds(); err != nil {
			return err
		}
		r := hold.Record{Path: container.Name(rel), Since: a.Env.Now(), Until: until, Reason: reason}
		if err := m.Write(ctx, top, r); err != nil {
			return env.Wrap(err, "%s", text.SafeName(path))
		}
		if err := w.StopRepacks(); err != nil {
			return err
		}
		return m.Apply(ctx, top)
	})
}

// Lift ends the hold of a path of the host.
func (a *Archive) Lift(ctx context.Context, path string) (Report, error) {
	_, top, err := a.resolveTop(path)
	if err != nil {
		return Report{}, err
	}
	ctx = activity.WithCause(ctx, activity.Command(0))
	return a.asHolder(ctx, func(_ *state.Worker, m *hold.Holder) error {
		h, err := hold.Of(a.Env.Volume, top)
		if err != nil {
			return err
		}
		if h == nil {
			return fmt.Errorf("%s has no hold of its own: see 'scoutfs archive hold --list': %w",
				text.SafeName(path), text.Explained(unix.ENOENT))
		}
		return m.Lift(ctx, h)
	})
}

func (a *Archive) resolveTop(path string) (rel string, _ format.Ino, _ error) {
	rel, err := a.Env.Volume.Relative(path)
	if err != nil {
		return "", 0, err
	}
	if inode.IsBelow(rel, container.Dir) {
		return "", 0, invalidf("the archiver's own files cannot be held: name another path")
	}
	st, err := inode.Resolve(a.Env.Volume, rel)
	return rel, st.Ino, env.Wrap(err, "%s", text.SafeName(path))
}

// settleHolds lifts the holds that have ended, and finishes those that a kill or a restore has
// left.
func (a *Archive) settleHolds(ctx context.Context) error {
	list, err := hold.List(a.Env.Volume)
	if err != nil || !slices.ContainsFunc(list, func(h hold.Hold) bool { return h.NeedsWork(a.Env.Now()) }) {
		return err
	}
	r, err := a.asHolder(ctx, func(_ *state.Worker, m *hold.Holder) error { return m.Settle(ctx) })
	if err == nil && r.Failed > 0 {
		err = fmt.Errorf("a hold is not complete: %s", r.Error)
	}
	return err
}

// asHolder waits until no other process changes holds, and then runs fn.
func (a *Archive) asHolder(ctx context.Context, fn func(*state.Worker, *hold.Holder) error) (r Report, err error) {
	for {
		err = a.Queue.Join(ctx, state.HoldRole, a.Destinations.Failing, func(w *state.Worker) error {
			if err := w.CheckAlone(); err != nil {
				return err
			}
			return fn(w, &hold.Holder{Env: a.Env, State: a.Dir.Ino(), Report: &r})
		})
		if !errors.Is(err, state.ErrNotAlone) {
			break
		}
		a.Env.Rare.Warn("hold", "another process restores or changes holds, so this one waits")
		if !syncs.Sleep(ctx, rand.N(2*time.Second)) {
			return r, ctx.Err()
		}
	}
	a.log.Close()
	r.Time = a.Env.Now()
	return r, err
}
