// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package maker makes the inodes of restores, undeletes and imports. Each appears whole or not at
// all, with its data offline, and never replaces another.
package maker

import (
	"context"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// Maker makes inodes for one command, on one goroutine.
type Maker struct {
	Ctx    context.Context
	Report *env.Report
	Root   *Dir
	Prefix string   // the start of the paths in messages
	Voice  *env.Env // logs the messages about files, to the user who has asked if there is one
	Fatal  error    // would make all other inodes fail too

	KeepsHolds bool // a restore sets it; the copy of a held tree is not held

	// An undelete sets these.
	IsForUser bool
	IsStill   func() error              // fails if a repack may have begun
	Admit     func([]*Queued) []*Queued // returns the inodes of a batch that need not take the long way

	env      *env.Env
	state    *state.Dir
	worker   *state.Worker
	inodes   *inode.Table
	inputErr func() error

	batch    batch
	last     format.Ino // the greatest inode number that the note "restored" is known to cover
	newest   format.Ino // the highest number that a file with data has got
	prepared int
	home     format.Ino // the directory of this worker
	homeSeen time.Time
}

// New returns a maker that stops once inputErr says that its caller's entries are incomplete.
func New(
	ctx context.Context, e *env.Env, dir *state.Dir, w *state.Worker, inodes *inode.Table, r *env.Report,
	inputErr func() error,
) *Maker {
	return &Maker{
		Ctx: ctx, Report: r, Root: &Dir{Ino: format.RootIno, Path: "."}, Voice: e,
		env: e, state: dir, worker: w, inodes: inodes, inputErr: inputErr,
		batch: batch{names: make(map[batchName]bool)},
	}
}

// Stopped returns why no more inodes can be made.
func (m *Maker) Stopped() error { return env.First(m.Ctx.Err(), m.Fatal, m.inputErr()) }

// mayPublish must precede each rename that gives objects a new file. A repack does not see a file
// that is being prepared, and would delete its objects.
func (m *Maker) mayPublish() error {
	if m.IsStill != nil && m.Fatal == nil {
		m.Fatal = m.IsStill()
	}
	return m.Stopped()
}

// Shown returns a path from the root as the caller knows it.
func (m *Maker) Shown(path string) string {
	if m.Prefix == "" {
		return path
	}
	return filepath.Join(m.Prefix, path)
}

// Warn tells the caller about a file.
func (m *Maker) Warn(msg, path string, args ...any) {
	m.Voice.Log.Warn(msg, append([]any{"path", m.Shown(path)}, args...)...)
}

// Fail counts the failure of a file, and stops the maker if all others would fail too.
func (m *Maker) Fail(msg, path string, err error) {
	if m.Stopped() != nil {
		return
	}
	m.Voice.Fail(m.Report, msg, m.Shown(path), err)
	if env.Is(err, unix.ENOSPC, unix.ENOTCONN, unix.EROFS) {
		m.Fatal = err
	}
}
