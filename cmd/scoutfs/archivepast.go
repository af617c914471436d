// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/users"
)

// pastCommands are the commands about deleted files and earlier versions.
type pastCommands interface {
	Versions(ctx context.Context, path string, found func(*archive.Version)) (archive.Report, error)
	Undelete(ctx context.Context, path string, dryRun bool, found func(string)) (archive.Report, error)
	UndeleteAt(
		ctx context.Context, path string, at time.Time, to string, dryRun bool, found func(string),
	) (archive.Report, error)
}

// onPast is onArchive for a function that needs only [pastCommands].
func onPast(fn func(*archiveCall) error) func(*cobra.Command, []string) error {
	if os.Geteuid() == 0 {
		return onArchive(fn)
	}
	return archiveRun(func(a *archiveCall) error {
		a.past = userPast{a.c.ErrOrStderr()}
		return fn(a)
	})
}

// userPast asks the agent of the mount.
type userPast struct{ log io.Writer }

func (userPast) Versions(ctx context.Context, path string, found func(*archive.Version)) (archive.Report, error) {
	s, err := users.NewSearch(path, "")
	if err != nil {
		return archive.Report{}, err
	}
	reply, err := users.Ask[archive.Version, archive.Report](ctx, users.OpVersions, s)
	for _, v := range reply.Versions {
		v.Path = cmp.Or(string(v.RawPath), v.Path)
		found(&v)
	}
	return reply.Report, err
}

func (u userPast) Undelete(ctx context.Context, path string, dryRun bool, found func(string)) (archive.Report, error) {
	return u.UndeleteAt(ctx, path, time.Time{}, "", dryRun, found)
}

func (u userPast) UndeleteAt(
	ctx context.Context, path string, at time.Time, to string, dryRun bool, found func(string),
) (archive.Report, error) {
	s, err := users.NewSearch(path, to)
	if err != nil {
		return archive.Report{}, err
	}
	s.At = at
	s.DryRun = dryRun
	reply, err := users.Ask[archive.Version, archive.Report](ctx, users.OpUndelete, s)
	fmt.Fprint(u.log, reply.Log)
	for _, made := range reply.Made {
		found(string(made))
	}
	return reply.Report, err
}
