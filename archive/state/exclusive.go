// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/format"
)

const flag = "exclusive"

// Flag returns the inode that has a name for as long as isStill of [Worker.Exclusively] succeeds.
func (w *Worker) Flag() (format.Ino, error) {
	home, err := w.Home()
	if err != nil {
		return 0, err
	}
	st, err := w.env.Volume.Lookup(home, flag)
	return st.Ino, err
}

// Exclusively keeps a repack from deleting objects while an undelete gives them new owners. Each
// sets its flag and then looks for the other's, so they cannot both go on. A worker that is paused
// for long loses its flag; isStill then fails. So does the undelete of a user when root needs
// the flag, since a user could otherwise keep all repacks from running.
func (w *Worker) Exclusively(fn func(isStill func() error) error) error {
	v := w.env.Volume
	home, err := w.Home()
	if err != nil {
		return err
	}
	defer w.dropFlag(home)
	if err := w.setFlag(home); err != nil {
		return err
	}
	// The others ignore no flag but that of a dead worker, and they remove that first.
	if err := w.ReclaimDead(); err != nil {
		return err
	}
	alive, dead, err := w.Workers()
	if err != nil {
		return err
	}
	for _, m := range append(alive, dead...) {
		if m.Role == UserRole && w.role != UserRole {
			// The flag goes first. An inode that the undelete may still publish is then in its
			// directory, and goes with that.
			if err := env.IgnoreGone(v.Remove(m.home, flag)); err != nil {
				return err
			}
			if err := w.reclaim(m.Name, m.home); err != nil {
				return err
			}
		} else if _, err := v.Lookup(m.home, flag); m.Name != w.Name && !env.IsGone(err) {
			return fmt.Errorf("process %d on %s repacks or undeletes, try again afterwards: %w",
				m.PID, m.Host, unix.EBUSY)
		}
	}
	return fn(func() error {
		_, err := v.Lookup(home, flag)
		if env.IsGone(err) && w.role == UserRole {
			return fmt.Errorf("the administrator repacks or undeletes, try again afterwards: %w", unix.EBUSY)
		}
		if env.IsGone(err) {
			return fmt.Errorf("a hold was placed meanwhile, or this process was taken for dead, try again: %w",
				unix.EBUSY)
		}
		return err
	})
}

// StopRepacks takes the flags of [Worker.Exclusively] away, so that a running repack deletes
// nothing more. The next one sees all that was committed before this call.
func (w *Worker) StopRepacks() error {
	alive, dead, err := w.Workers()
	for _, m := range append(alive, dead...) {
		if m.Role != UserRole {
			err = env.First(err, env.IgnoreGone(w.env.Volume.Remove(m.home, flag)))
		}
	}
	return err
}

// ErrNotAlone says that another worker may change holds.
var ErrNotAlone = errors.New("another process restores or changes holds")

// CheckAlone fails with [ErrNotAlone] unless no other worker changes holds. Each has announced
// itself before it looks, so two cannot both go on.
func (w *Worker) CheckAlone() error {
	alive, _, err := w.Workers()
	isRival := func(m WorkerNote) bool { return m.Name != w.Name && (m.Role == HoldRole || m.Role == RestoreRole) }
	if slices.ContainsFunc(alive, isRival) {
		return ErrNotAlone
	}
	return err
}

// setFlag makes the flag, or takes up one that was left. It may exist even after an error.
func (w *Worker) setFlag(home format.Ino) error {
	defer w.flagging.Acquire()()
	w.staleFlag = 0
	_, err := w.env.Volume.Mknod(home, flag, unix.S_IFREG|0o600, 0)
	return env.Ignore(err, unix.EEXIST)
}

// dropFlag removes the flag. If the volume refuses that twice, each heartbeat tries again.
func (w *Worker) dropFlag(home format.Ino) {
	release := w.flagging.Acquire()
	w.staleFlag = home
	release()
	if w.removeStaleFlag() != nil {
		_ = w.removeStaleFlag()
	}
}

func (w *Worker) removeStaleFlag() error {
	defer w.flagging.Acquire()()
	if w.staleFlag == 0 {
		return nil
	}
	err := env.IgnoreGone(w.env.Volume.Remove(w.staleFlag, flag))
	if err == nil {
		w.staleFlag = 0
	}
	return env.Wrap(err, "remove %s", w.dir.Path(WorkersDir, w.Name, flag))
}
