// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/state"
	"scoutfs/archive/users"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

const maxAwaitPause = 2 * time.Second

var errAgentGone = errors.New("the archive agent has stopped: queued requests stay; try again when it is back")

// User is the archive for a process without the rights of root. The agent of the mount does the
// work. The methods are those of [Archive], and run one at a time. See
// doc/guide/users.md.
type User struct {
	life      context.Context // the context for the methods that take none
	host      users.Host
	env       *env.Env // has no volume
	conn      net.Conn
	replies   *json.Decoder
	challenge string
	unchecked int64 // the sum of [Preview.Unchecked] in the replies to a dry run
}

// OpenAsUser connects to the agent of the mount that has the path.
func OpenAsUser(ctx context.Context, path string, o Options) (*User, error) {
	h, err := users.HostOf(path)
	if err != nil {
		return nil, err
	}
	return openAsUser(ctx, h, newEnv(nil, o))
}

func openAsUser(ctx context.Context, h users.Host, e *env.Env) (*User, error) {
	u := &User{life: ctx, host: h, env: e}
	if err := u.connect(ctx); err != nil {
		return nil, err
	}
	return u, nil
}

func (u *User) connect(ctx context.Context) error {
	conn, err := u.host.Dial()
	if err != nil {
		return err
	}
	u.conn, u.replies = conn, json.NewDecoder(conn)
	limited, cancel := context.WithTimeout(ctx, users.Patience)
	defer cancel()
	r, err := u.call(limited, nil)
	if err == context.DeadlineExceeded {
		err = errors.New("the archive agent does not answer: tell the administrator")
	}
	if err != nil {
		u.Close()
		return err
	}
	u.challenge = r.Challenge
	return nil
}

// Close closes the connection.
func (u *User) Close() { u.conn.Close() }

// call sends a request, unless that is nil, and waits for the reply.
func (u *User) call(ctx context.Context, q *userRequest) (r userReply, err error) {
	conn := u.conn
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if q != nil {
		err = json.NewEncoder(conn).Encode(q)
	}
	if err == nil {
		err = u.replies.Decode(&r)
	}
	if err != nil {
		return r, cmp.Or(ctx.Err(), errAgentGone)
	}
	if r.Error != "" {
		return r, errors.New(r.Error)
	}
	return r, nil
}

// send makes a request about some files, and calls fn for those that the reply describes. It adds
// the failures and the counts of the reply to a report.
func (u *User) send(ctx context.Context, op string, files []users.File, report *Report,
	fn func(users.File, *FileStatus) error) error {
	q, failure := &userRequest{Op: op}, failureOf(op)
	needsProofs := op != opRelease && op != opPreview && op != opAddCopies // these are only for owners
	var sent []users.File
	for _, f := range files {
		var proof string
		var err error
		if needsProofs {
			proof, err = u.host.Prove(f, u.challenge)
		}
		if err == nil {
			q.Files, sent = append(q.Files, userFile{f.Ino, proof}), append(sent, f)
		} else if !env.IsGone(err) {
			u.env.Fail(report, failure, f.Path, err)
		}
	}
	r, err := u.call(ctx, q)
	if err != nil {
		return err
	}
	u.env.Add(report, r.Report)
	u.env.Meter.Advance(r.Report.Bytes)
	for range r.Report.Files { // only a release reports files
		u.env.Meter.Finish(0, 0, 0)
	}
	u.unchecked += r.Unchecked
	for _, f := range sent {
		if why, ok := r.Failures[f.Ino]; ok {
			u.env.Fail(report, failure, f.Path, errors.New(why))
		} else if s := r.Files[f.Ino]; s != nil && fn != nil {
			own := *s
			own.Path = f.Path
			if err := fn(f, &own); err != nil {
				return err
			}
		}
	}
	return nil
}

// failureOf returns the message for a file on which an operation fails.
func failureOf(op string) string {
	switch op {
	case opRelease, opPreview:
		return "cannot release a file"
	case opAddCopies:
		return "cannot copy a file"
	case opManifest:
		return notInManifest
	}
	return "cannot read a file"
}

// walk is send for the files at and below the paths.
func (u *User) walk(ctx context.Context, op string, paths []string, r *Report,
	fn func(users.File, *FileStatus) error) error {
	// A file that is below several of the paths is still online when a dry run meets it again.
	counted := make(map[format.Ino]bool)
	mayRepeat := op == opPreview && len(paths) > 1
	var batch []users.File
	failed := func(path string, err error) { u.env.Fail(r, "cannot read a file", path, err) }
	err := u.host.Walk(ctx, paths, failed, func(f users.File) (err error) {
		if counted[f.Ino] || f.IsRepeated && op != opManifest {
			return nil
		}
		if mayRepeat {
			counted[f.Ino] = true
		}
		if batch = append(batch, f); len(batch) == userBatch {
			err, batch = u.send(ctx, op, batch, r, fn), nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return u.send(ctx, op, batch, r, fn)
}

// List describes the files that the user may read. Others count as failed.
func (u *User) List(ctx context.Context, paths []string, fn func(*FileStatus) error) (r Report, _ error) {
	err := u.walk(ctx, opList, paths, &r, func(_ users.File, s *FileStatus) error { return fn(s) })
	return r, err
}

// Release releases the files of the user. Others count as failed.
func (u *User) Release(ctx context.Context, paths []string) (r Report, _ error) {
	err := u.walk(ctx, opRelease, paths, &r, nil)
	r.Time = u.env.Now()
	return r, err
}

// PreviewRelease is [DryRun.Release] for the files of the user.
func (u *User) PreviewRelease(ctx context.Context, paths []string) (p Preview, _ error) {
	u.unchecked = 0
	err := u.walk(ctx, opPreview, paths, &p.Report, nil)
	p.Time = u.env.Now()
	p.Unchecked = u.unchecked
	return p, err
}

// PlanStage finds the released files that the user may read. Call it once for a connection.
func (u *User) PlanStage(ctx context.Context, paths []string) (*Plan, error) {
	p := new(Plan)
	err := u.walk(ctx, opAdd, paths, &p.Report, func(f users.File, _ *FileStatus) error {
		if len(p.files) < maxUserFiles {
			p.files = append(p.files, f)
		}
		return nil
	})
	if err != nil {
		return p, err
	}
	r, err := u.call(ctx, &userRequest{Op: opPlan})
	r.Plan.Failed, r.Plan.Error, r.Plan.files = p.Failed, p.Error, p.files
	r.Plan.Data = cmp.Or(r.Plan.Data, r.Plan.Bytes) // an agent of release 0.7 does not count it
	return &r.Plan, err
}

// Submit queues the plan, and sets its Request.
func (u *User) Submit(ctx context.Context, p *Plan) error {
	r, err := u.call(ctx, &userRequest{Op: opSubmit})
	p.Request = r.Plan.Request
	return err
}

// Await waits for a plan that was submitted, also while the agent restarts.
func (u *User) Await(ctx context.Context, p *Plan, progress func(left int64)) (Report, error) {
	report := Report{Objects: p.Objects, Failed: p.Failed, Error: p.Error}
	question := &userRequest{Op: opLeft, Request: p.Request, WantsProgress: u.env.Meter.WantsTotal()}
	longest := maxAwaitPause
	if question.WantsProgress {
		longest = reportInterval / 2
	}
	var reports map[string]activity.Amount
	progress = follower(u.env, p, func() map[string]activity.Amount { return reports }, progress)
	for pause := state.QueuePoll / 4; ; pause = min(pause+pause/8, longest) {
		r, err := u.call(ctx, question)
		if err != nil {
			if u.reconnect(ctx) != nil {
				return report, err
			}
			if r, err = u.call(ctx, question); err != nil {
				return report, err
			}
		}
		if r.Report.Files == 0 {
			break
		}
		reports = r.Progress
		progress(r.Report.Files)
		syncs.Sleep(ctx, pause+r.Backoff)
	}
	for batch := range slices.Chunk(p.files, userBatch) {
		err := u.send(ctx, opList, batch, &report, func(_ users.File, s *FileStatus) error {
			if s.Offline {
				why := cmp.Or(s.Error, "the request was cancelled, or the file released again")
				u.env.Fail(&report, "a file is still released", s.Path, errors.New(why))
			} else {
				u.env.Count(&report, s.Size)
			}
			return nil
		})
		if err != nil {
			return report, err
		}
	}
	report.Time = u.env.Now()
	return report, nil
}

func (u *User) reconnect(ctx context.Context) (err error) {
	u.Close()
	for start := time.Now(); syncs.Sleep(ctx, state.QueuePoll); {
		if err = u.connect(ctx); err == nil || time.Since(start) > users.Patience {
			return err
		}
	}
	return ctx.Err()
}

// Cancel removes a request of the user, or each of them if request is "all".
func (u *User) Cancel(request string) (Report, error) {
	r, err := u.call(u.life, &userRequest{Op: opCancel, Request: fmt.Sprintf("%.100s", request)})
	return r.Report, err
}
