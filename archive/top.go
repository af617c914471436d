// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
)

// Transfer is work on the files of about one object that is running, or that waits.
type Transfer = activity.Transfer

// Activity is what all hosts do with an archive, as of the last second.
type Activity struct {
	Time      time.Time  `json:"time"`
	Transfers []Transfer `json:"transfers"` // those for which users wait come first
	More      int        `json:"more"`      // further transfers, which are left out
}

// maxUnserved is how many files are named for which applications wait in vain.
const maxUnserved = 20

// Top returns the present activity. It asks no destination.
func (a *Archive) Top(context.Context) (*Activity, error) {
	workers, _, err := a.Queue.Workers()
	if err != nil {
		return nil, err
	}
	shown, _, err := a.Queue.TransfersOf(workers, "")
	if err != nil {
		return nil, err
	}
	for _, find := range []func([]state.WorkerNote) ([]Transfer, error){a.unserved, a.queued, a.paused, a.blocked} {
		rows, err := find(workers)
		if err != nil {
			return nil, err
		}
		shown.Rows = append(shown.Rows, rows...)
	}
	slices.SortStableFunc(shown.Rows, activity.Compare)
	now := &Activity{Time: a.Env.Now(), Transfers: []Transfer{}, More: shown.More}
	for _, row := range shown.Rows {
		if row.Path != "" {
			row.Path = filepath.Join(a.Env.Volume.Dir(), row.Path)
		}
		row.RawPath = activity.Raw(row.Path)
		now.Transfers = append(now.Transfers, row)
	}
	return now, nil
}

// unserved returns the files for which applications of this mount wait while it has no agent.
func (a *Archive) unserved(workers []state.WorkerNote) (rows []activity.Transfer, _ error) {
	isAgentHere := func(w state.WorkerNote) bool { return w.Role == state.AgentRole && a.Queue.IsHere(&w) }
	if slices.ContainsFunc(workers, isAgentHere) {
		return nil, nil
	}
	v := a.Env.Volume
	inos, err := v.Waiting()
	for _, ino := range inos[:min(len(inos), maxUnserved)] {
		row := activity.Transfer{Kind: activity.Recall, Host: a.Env.Process.Host, Files: 1, WaitsFor: activity.ForAgent}
		row.Path, _ = v.Path(ino) // the file may have no name
		if user, err := v.WaitingUser(ino); err == nil {
			row.User = &user
		}
		if st, err := v.Peek(ino); err == nil {
			row.Owner = &st.UID
			row.Bytes = min(st.Size, st.Offline)
		}
		rows = append(rows, row)
	}
	return rows, err
}

// queued returns a row for each request of which no worker has claimed all jobs.
func (a *Archive) queued(workers []state.WorkerNote) (rows []activity.Transfer, _ error) {
	waitsFor := activity.ForTurn
	if len(workers) == 0 {
		waitsFor = activity.ForAgent
	}
	jobs, err := a.Queue.Queued(state.RecallJob)
	indexes := make(map[string]int)
	for _, j := range jobs {
		if a.Env.Since(j.Due) < 0 { // the worker that has postponed it shows why
			continue
		}
		key := j.Group
		if j.User != nil { // the requests of an agent have the jobs of many users
			key = fmt.Sprint(j.Group, ".", *j.User)
		}
		if _, ok := indexes[key]; !ok {
			indexes[key] = len(rows)
			rows = append(rows, activity.Transfer{
				Kind: activity.Recall, Destination: j.Destination, User: recall.CauseOf(j).User, Request: j.Group,
				Since: j.Due, WaitsFor: waitsFor,
			})
		}
		rows[indexes[key]].Files += j.Files
	}
	return rows, err
}

func (a *Archive) paused([]state.WorkerNote) (rows []activity.Transfer, _ error) {
	pauses, err := a.Dir.ReadPauses()
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		if name == state.AllDestinations {
			name = ""
		}
		rows = append(rows, activity.Transfer{Kind: activity.Copy, Destination: name, WaitsFor: activity.ForResume})
	}
	return rows, err
}

// topOf returns the transfers of a user's files, and those that the user has asked for. It leaves
// out the paths of other owners, which may have more names than the user knows.
func (a *Archive) topOf(ctx context.Context, uid uint32) (*Activity, error) {
	now, err := a.Top(ctx)
	if err != nil {
		return nil, err
	}
	isUser := func(id *uint32) bool { return id != nil && *id == uid }
	own := &Activity{Time: now.Time, Transfers: []Transfer{}}
	for _, t := range now.Transfers {
		if !isUser(t.Owner) && !isUser(t.User) && !t.IsObstacle() {
			continue
		}
		if !isUser(t.Owner) {
			t.Path = ""
			t.RawPath = nil
			t.Owner = nil
		}
		if !isUser(t.User) {
			t.User = nil
			t.Request = ""
		}
		own.Transfers = append(own.Transfers, t)
	}
	return own, nil
}

// Top is [Archive.Top] for the files and the requests of the user.
func (u *User) Top(ctx context.Context) (*Activity, error) {
	r, err := u.call(ctx, &userRequest{Op: opTop})
	if err != nil {
		return nil, err
	}
	for i, t := range r.Activity.Transfers {
		if t.RawPath != nil {
			r.Activity.Transfers[i].Path = string(t.RawPath)
		}
	}
	return r.Activity, nil
}

// newEnv returns the surroundings of a command. v may be nil.
func newEnv(v env.Volume, o Options) *env.Env {
	e := env.New(v, o.Log)
	e.Meter = o.Meter
	return e
}

// follower returns the progress function of [Archive.Await] that also feeds the meter. reports
// returns what the workers have done for the request.
func follower(e *env.Env, p *Plan, reports func() map[string]activity.Amount, progress func(int64)) func(int64) {
	request := activity.Request{Total: activity.Amount{Files: p.Files, Bytes: p.Data}}
	e.Meter.Set(activity.Amount{}, request.Total)
	return func(queued int64) {
		done := request.Update(reports(), queued)
		e.Meter.Set(done, request.Total)
		progress(max(p.Files-done.Files, 1)) // the request is not finished
	}
}

// progressOf returns what each worker has done for a request. A failure only hides that.
func (a *Archive) progressOf(request string) map[string]activity.Amount {
	workers, _, _ := a.Queue.Workers()
	_, done, _ := a.Queue.TransfersOf(workers, request)
	return done
}
