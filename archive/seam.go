// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"time"

	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maintenance"
	"scoutfs/archive/past"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
	"scoutfs/archive/users"
)

// Seam lets the tests of this module run the archiver on simulated disks and stores. Other
// modules cannot make its environment, and the internal types in it can change in any release.
type Seam struct {
	Env *env.Env

	// [SeamOf] sets these.
	Dir          *state.Dir
	Queue        *state.Queue
	Destinations *destination.Set
	Inodes       *inode.Table
	Releaser     *recall.Releaser
	archive      *Archive

	// [Seam.As] sets these.
	Worker   *state.Worker
	Copier   *copier.Copier
	Recaller *recall.Recaller
	Tasks    *maintenance.Tasks
}

// SeamOf returns the parts of an open archive.
func SeamOf(a *Archive) Seam {
	return Seam{
		Env: a.env, Dir: a.dir, Queue: a.queue, Destinations: a.destinations, Inodes: a.inodes, Releaser: a.releaser,
		archive: a,
	}
}

// As runs fn with this process as a worker.
func (s Seam) As(ctx context.Context, role string, fn func(Seam) error) error {
	return s.archive.as(ctx, role, func(own *parts) error {
		s.Worker = own.worker
		s.Copier = own.copier
		s.Recaller = own.recaller
		s.Tasks = own.tasks
		return fn(s)
	})
}

// Submit is [Archive.Submit] for a worker that chooses the name of the request.
func (s Seam) Submit(ctx context.Context, request string, p *Plan) error {
	return s.Recaller.Submit(ctx, request, p.inodes)
}

// SearchAs does what an agent does for a user's `versions` or `undelete`.
func (s Seam) SearchAs(
	ctx context.Context, uid uint32, groups []uint32, op string, search *users.Search,
) (users.Found[*Version, Report], error) {
	return s.archive.searchAs(ctx, uid, groups, op, search)
}

// Open is [Open].
func (s Seam) Open() (*Archive, error) { return open(s.Env) }

// OpenDryRun is [OpenDryRun].
func (s Seam) OpenDryRun() (*DryRun, error) { return openDryRun(s.Env) }

// Init is [InitWith].
func (s Seam) Init(ctx context.Context, addresses []string, storage Storage, takeOver, abandon bool) (string, error) {
	return initRequest{addresses, storage, takeOver, abandon}.run(ctx, s.Env)
}

// Restore is [RestoreAt].
func (s Seam) Restore(ctx context.Context, addresses []string, at time.Time, takeOver bool) (Report, error) {
	return restoreVolume(ctx, s.Env, addresses, at, takeOver)
}

// Faults is [FaultsAndNotices].
func (s Seam) Faults(ctx context.Context) (faults, notices []Fault, err error) {
	found := new(survey)
	faults, err = found.run(ctx, s.Env)
	return faults, found.notices, err
}

// OpenPast returns what a mounted archive shows.
func (s Seam) OpenPast(ctx context.Context, addresses []string, mayFetch bool) (*past.Library, error) {
	return openPast(ctx, s.Env, addresses, mayFetch)
}
