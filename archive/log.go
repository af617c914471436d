// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
)

// Event is a line of the audit log. See doc/reference/audit.md.
type Event = activity.Event

// EventKinds are the kinds of events.
var EventKinds = []string{
	activity.Recall, activity.Release, activity.Heal, activity.Accept, activity.Undelete, activity.Copy,
	activity.Verify, activity.Delete, activity.Pause, activity.Resume, activity.Policy, activity.Hold, activity.Lift,
}

var (
	// controlKinds are the kinds that move no data, and so are no part of a bill.
	controlKinds = []string{activity.Pause, activity.Resume, activity.Policy, activity.Hold, activity.Lift}
	// The events of these kinds never have the field.
	kindsWithoutPath        = []string{activity.Copy, activity.Pause, activity.Resume, activity.Policy}
	kindsWithoutDestination = []string{
		activity.Release, activity.Accept, activity.Undelete, activity.Policy, activity.Hold, activity.Lift,
	}
	kindsWithoutUser = []string{activity.Policy}
)

// LogQuery selects events. The zero value selects all.
type LogQuery struct {
	Path         string    // the files at and below this path of the host, which need not exist any more
	Since, Until time.Time // Until is not included
	Kinds        []string
	User         *uint32 // compared with [Event.Account]
	Destination  string
}

// Log calls fn for the events of all hosts, the oldest first. It returns how many events are known
// to be missing from the time of the query, of whatever kind.
func (a *Archive) Log(ctx context.Context, q LogQuery, fn func(*Event) error) (lost int64, err error) {
	top := "."
	if q.Path != "" {
		top, err = a.Env.Volume.Relative(q.Path)
		if err != nil {
			return 0, err
		}
	}
	if err := a.checkLogDestination(ctx, q.Destination); err != nil {
		return 0, err
	}
	var edit Event
	return a.log.Read(ctx, q.Since, q.Until, func(e *Event) error {
		if e.Kind == activity.Policy {
			if e.Policy == edit.Policy && e.Time.Sub(edit.Time) < time.Minute {
				return nil // several hosts have noticed the edit at once
			}
			edit = *e
		}
		if !q.selects(e) || !inode.IsBelow(e.Path, top) {
			return nil
		}
		if e.Path != "" {
			e.Path = filepath.Join(a.Env.Volume.Dir(), e.Path)
		}
		e.RawPath = activity.Raw(e.Path)
		return fn(e)
	})
}

// LogCut returns the time up to which the size limit has removed events from the period of a query,
// or the zero time. Call it after the query, during which an agent may have removed some.
func (a *Archive) LogCut(q LogQuery) (time.Time, error) {
	cut, err := a.log.Cut()
	if cut.Before(q.Since) {
		return time.Time{}, err
	}
	return cut, err
}

func (q *LogQuery) selects(e *Event) bool {
	hasKind := len(q.Kinds) == 0 || slices.Contains(q.Kinds, e.Kind)
	hasUser := q.User == nil || e.Account() != nil && *e.Account() == *q.User
	isForAll := e.Destination == "" && (e.Kind == activity.Pause || e.Kind == activity.Resume)
	return hasKind && hasUser && (q.Destination == "" || e.Destination == q.Destination || isForAll)
}

// LogSum is the sum of the events of one kind that agree in the fields of a grouping.
type LogSum struct {
	Month       string  `json:"month,omitempty"` // such as 2027-01, in local time
	User        *uint32 `json:"user,omitempty"`  // see [Event.Account]
	Group       *uint32 `json:"group,omitempty"` // the group of the files
	Project     uint64  `json:"project,omitempty"`
	Destination string  `json:"destination,omitempty"`
	Kind        string  `json:"kind"`
	Files       int64   `json:"files"`
	Bytes       int64   `json:"bytes"`
}

// SumLog adds up the events of a query. by has some of month, user, group, project and
// destination. Pauses, holds and edits of the policy are left out.
func (a *Archive) SumLog(ctx context.Context, q LogQuery, by []string) (_ []LogSum, lost int64, _ error) {
	type key struct {
		month, destination, kind string
		user, group              int64 // -1 for none
		project                  uint64
	}
	sums := make(map[key]*LogSum)
	lost, err := a.Log(ctx, q, func(e *Event) error {
		if slices.Contains(controlKinds, e.Kind) {
			return nil
		}
		g := key{kind: e.Kind, user: -1, group: -1}
		var user, group *uint32
		if slices.Contains(by, "month") {
			g.month = e.Time.Local().Format("2006-01")
		}
		if slices.Contains(by, "user") && e.Account() != nil {
			user = e.Account()
			g.user = int64(*user)
		}
		if slices.Contains(by, "group") && e.Group != nil {
			group = e.Group
			g.group = int64(*group)
		}
		if slices.Contains(by, "project") {
			g.project = e.Project
		}
		if slices.Contains(by, "destination") {
			g.destination = e.Destination
		}
		if sums[g] == nil {
			sums[g] = &LogSum{
				Month: g.month, User: user, Group: group, Project: g.project, Destination: g.destination, Kind: g.kind,
			}
		}
		sums[g].Files += e.Files
		sums[g].Bytes = env.SumOf(sums[g].Bytes, e.Bytes)
		return nil
	})
	var list []LogSum
	for _, g := range slices.SortedFunc(maps.Keys(sums), func(x, y key) int {
		return cmp.Or(strings.Compare(x.month, y.month), cmp.Compare(x.user, y.user),
			cmp.Compare(x.group, y.group), cmp.Compare(x.project, y.project),
			strings.Compare(x.destination, y.destination), strings.Compare(x.kind, y.kind))
	}) {
		list = append(list, *sums[g])
	}
	return list, lost, err
}

// reportInterval is how often a process writes its transfers and its events to the volume.
const reportInterval = time.Second

// logging runs fn, and meanwhile writes the events of this process to the audit log.
func (a *Archive) logging(ctx context.Context, fn func() error) error {
	ctx, stop := context.WithCancel(ctx)
	var writer sync.WaitGroup
	writer.Go(func() { a.Env.Repeat(ctx, "writing the audit log", reportInterval, a.log.Flush) })
	err := fn()
	stop()
	writer.Wait()
	a.log.Close()
	return err
}
