// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/restore"
	"scoutfs/archive/state"
	"scoutfs/archive/users"
)

// maxUserLog is how many bytes of warnings and failures a search sends to its command.
const maxUserLog = 1 << 20

type userFound = users.Found[*Version, Report]

// serveSearch does `versions` or `undelete` for a user. These can take long, so they have slots of
// their own.
func (s *userServer) serveSearch(ctx context.Context, c *users.Conn, q *userRequest) {
	ctx, stop := untilClosed(ctx, c)
	defer stop()
	release := s.searches[q.Op].Acquire(c.UID)
	var found userFound
	groups, err := c.Groups()
	if s.isLost.Load() {
		err = errAgentLost
	}
	err = cmp.Or(err, ctx.Err())
	if err == nil {
		found, err = s.SearchAs(ctx, c.UID, groups, q.Op, q.Search)
	}
	release()
	if err != nil {
		found.Error = err.Error()
	}
	_ = c.Send(&found)
}

// untilClosed returns a context for the last request of a connection.
func untilClosed(ctx context.Context, c *users.Conn) (context.Context, context.CancelFunc) {
	ctx, stop := context.WithCancel(ctx)
	go func() {
		_ = c.Receive(new(userRequest)) // until either side closes the connection
		stop()
	}()
	return ctx, stop
}

// SearchAs does a search with the rights of a user.
func (a *Archive) SearchAs(
	ctx context.Context, uid uint32, groups []uint32, op string, s *users.Search,
) (f userFound, err error) {
	var log strings.Builder
	user := &restore.User{UID: uid, Groups: groups, Mount: string(s.Mount)}
	user.Log = slog.New(slog.NewTextHandler(env.WriterFunc(func(line []byte) (int, error) {
		if log.Len() < maxUserLog {
			log.Write(line)
		}
		return len(line), nil
	}), nil))
	q := restore.Request{Path: string(s.Path), At: s.At, To: string(s.To), DryRun: s.DryRun, User: user}
	if err := user.Check(a.Env.Volume, q); err != nil {
		return f, err
	}
	shown := filepath.Join(user.Mount, q.Path)
	if op == users.OpVersions {
		f.Report, err = a.versions(ctx, shown, q, func(v *Version) { f.Versions = append(f.Versions, v) })
		return f, err
	}
	// As a worker of its own it excludes the repacks of this agent too.
	err = a.As(ctx, state.UserRole, func(own *Parts) error {
		return own.Restorer.Undelete(ctx, q, &f.Report,
			func(path string) { f.Made = append(f.Made, []byte(path)) })
	})
	f.Log = log.String()
	f.Report.Time = a.Env.Now()
	if err == nil && q.At.IsZero() && f.Report.Files+f.Report.Failed == 0 {
		err = fmt.Errorf("the archive knows nothing deleted of yours at %s whose name is free: %w", shown, unix.ENOENT)
	}
	if f.Report.Files > 0 && !q.DryRun {
		a.Env.Log.Info("a user has undeleted files", "uid", uid, "path", q.Path, "files", f.Report.Files)
	}
	return f, err
}
