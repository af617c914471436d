// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/archive/users"
	"scoutfs/format"
)

// This file has both ends of `run --now` for an ordinary user. The command names its files in
// several messages, and the agent keeps those that lack a copy. A last message has them copied.

// spareCopySlots is for how many more users than one an agent copies at once.
const spareCopySlots = 3

// CopyNow has the files of the user copied, whatever their age. Others count as failed. If the
// report has no failure, each file with data has the copies that its rule asks for. Call it once
// for a connection.
func (u *User) CopyNow(ctx context.Context, paths []string) (r Report, _ error) {
	var lacking []users.File
	err := u.walk(ctx, opAddCopies, paths, &r, func(f users.File, _ *FileStatus) error {
		lacking = append(lacking, f)
		return nil
	})
	if err == nil && len(lacking) > 0 {
		var reply userReply
		reply, err = u.call(ctx, &userRequest{Op: opCopy})
		u.env.Add(&r, reply.Report)
		for _, f := range lacking {
			if why, ok := reply.Failures[f.Ino]; ok {
				u.env.Fail(&r, failureOf(opAddCopies), f.Path, errors.New(why))
			}
		}
	}
	r.Time = u.env.Now()
	return r, err
}

// addCopies notes the files of a message that the user owns and that lack a copy.
func (u *userSession) addCopies(q *userRequest, r *userReply) error {
	if err := u.flushOnce(); err != nil {
		return err
	}
	var inos []format.Ino
	for _, f := range q.Files {
		// The answer must not tell whether another user has an inode with this number.
		if st, err := u.Env.Volume.Stat(f.Ino); err != nil || st.UID != u.uid {
			r.Failures[f.Ino] = "only its owner and root can have it copied now"
		} else if !u.copies[f.Ino] {
			inos = append(inos, f.Ino)
		}
	}
	for f, err := range u.Inodes.Each(inos, inode.Whole) {
		switch {
		case err != nil:
			r.Failures[f.Ino] = err.Error()
		case len(u.Copier.Lacking(f)) == 0:
		case int64(len(u.copies)) >= u.maxFiles || !u.planned.Take(u.uid, 1):
			return fmt.Errorf("the archive agent copies at most %d files for one command, and fewer if it is busy: "+
				"name fewer files", u.maxFiles)
		default:
			u.taken++
			u.copies[f.Ino] = true
			r.Files[f.Ino] = new(FileStatus)
		}
	}
	return nil
}

// flushOnce lets the stores to mappings make new versions before the connection looks at a file.
func (u *userSession) flushOnce() error {
	if u.isFlushed {
		return nil
	}
	u.isFlushed = true
	return u.Env.FlushPages()
}

// serveCopy copies the files of the connection. That can take long, so it has slots of its own.
func (u *userSession) serveCopy(ctx context.Context, c *users.Conn) {
	ctx, stop := untilClosed(activity.WithCause(ctx, activity.Command(u.uid)), c)
	defer stop()
	release := u.copySlots.Acquire(u.uid)
	r, err := u.copyNow(ctx)
	release()
	if err != nil {
		if ctx.Err() == nil {
			u.Env.Log.Error("cannot copy the files of a user", "uid", u.uid, "err", err)
		}
		r = &userReply{Error: "the archive agent cannot copy the files now: try again, or tell the administrator"}
	}
	_ = c.Send(r)
}

// copyNow leaves the reasons of failures to the agent's log, since they can name destinations'
// addresses and the directories of others.
func (u *userSession) copyNow(ctx context.Context) (*userReply, error) {
	if u.isLost.Load() {
		return nil, errAgentLost
	}
	inos := slices.Sorted(maps.Keys(u.copies))
	var work Report
	// As a worker of its own it shares the files with this agent, so that none is copied twice.
	err := u.As(ctx, state.UserCopyRole, func(own *Parts) error { return own.Copier.BackUpFiles(ctx, inos, &work) })
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	r := &userReply{Failures: make(map[format.Ino]string), Report: env.Report{Objects: work.Objects}}
	for f, err := range u.Inodes.Each(inos, inode.Whole) {
		if err != nil {
			r.Failures[f.Ino] = err.Error()
		} else if lacking := u.Copier.Lacking(f); len(lacking) > 0 {
			r.Failures[f.Ino] = u.whyLacking(lacking)
		} else {
			u.Env.Count(&r.Report, f.Size)
		}
	}
	return r, nil
}

func (u *userSession) whyLacking(destinations []string) string {
	why := "it has changed meanwhile or could not be copied, and agents try again"
	if slices.ContainsFunc(destinations, u.Dir.IsPaused) {
		why = "the administrator has paused the copies"
	}
	return fmt.Sprintf("it lacks its copy in %s: %s", strings.Join(destinations, " and "), why)
}
