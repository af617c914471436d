// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"io"

	"scoutfs/archive/users"
)

// The tests use the package rig, which imports this one. So they stand outside of it.

const (
	MaxQuickEntries = maxQuickEntries
	MaxUserFiles    = maxUserFiles
	OpList          = opList
	OpRelease       = opRelease
	QuickProbe      = quickProbe
	TaskPoll        = taskPoll
	UserSlots       = userSlots
)

type (
	UserFile    = userFile
	UserRequest = userRequest
)

var (
	ErrManyHoles    = errManyHoles
	ErrNoDigest     = errNoDigest
	ErrNoFixity     = errNoFixity
	ErrStateLost    = errStateLost
	LastKnownIn     = lastKnown
	OpenAsUserIn    = openAsUser
	ReadKeyFile     = readKeyFile
	ReviewClearText = reviewClearText
)

func (u *User) Conn() io.Writer { return u.conn }

func (u *User) Call(ctx context.Context, q *UserRequest) (any, error) { return u.call(ctx, q) }

// ServeOnlyUsers is an agent that does no jobs.
func (a *Archive) ServeOnlyUsers(ctx context.Context, l users.Listener, maxFiles int64) error {
	return a.As(ctx, "test", func(own *Parts) error {
		s := (&agent{Archive: a, Parts: own}).newUserServer()
		s.maxFiles = maxFiles
		return s.serve(ctx, l)
	})
}
