// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

// Status is the state of a whole archive.
type Status struct {
	PolicyError string  `json:"policy_error,omitempty"`
	UsedBytes   int64   `json:"used_bytes"` // of the data device
	TotalBytes  int64   `json:"total_bytes"`
	High        float64 `json:"high_percent"`
	Low         float64 `json:"low_percent"`

	States    []Total      `json:"states"` // up to 20 s old
	Owners    []OwnerUse   `json:"owners,omitempty"`
	Queued    int64        `json:"queued"`              // inodes that agents have to look at
	OldestDue time.Time    `json:"oldest_due,omitzero"` // of these
	Waiting   int          `json:"waiting"`             // files for which programs of this mount wait
	Requests  []Request    `json:"requests"`
	Agents    int          `json:"agents"`
	Members   []Member     `json:"members"`
	Tasks     []TaskStatus `json:"tasks"`

	Verified []Verifications `json:"verified"` // since the archive began; up to 10 s old
}

// Total counts the files in a state.
type Total struct {
	State string `json:"state"`
	Files int64  `json:"files"`
	Bytes int64  `json:"bytes"`
}

// OwnerUse is what a user, group or project has.
type OwnerUse struct {
	Kind        string `json:"kind"`
	ID          uint64 `json:"id"`
	OnlineBytes int64  `json:"online_bytes"`
	Bytes       int64  `json:"bytes"`
}

// TaskStatus is the state of one of [Tasks].
type TaskStatus struct {
	Name string    `json:"name"`
	Last Report    `json:"last,omitzero"`
	Due  time.Time `json:"due,omitzero"` // zero: never
}

// maxOwners bounds the list of a status.
const maxOwners = 10_000

// Status asks no destination, and takes the same time for any number of files.
func (a *Archive) Status() (*Status, error) {
	p := a.policy.Load()
	s := &Status{High: p.Release.High, Low: p.Release.Low}
	a.mu.Lock()
	if a.policyErr != nil {
		s.PolicyError = a.policyErr.Error()
	}
	a.mu.Unlock()
	var errs [6]error
	var jobs []*job
	var waiting []format.Ino
	s.UsedBytes, s.TotalBytes, errs[0] = a.m.space()
	s.Requests, errs[1] = a.requests()
	s.Members, _, errs[2] = a.members()
	jobs, errs[3] = a.allJobs(copyJob)
	waiting, errs[4] = a.m.waiting()
	s.Verified, errs[5] = a.verifications()
	s.Waiting = len(waiting)
	for _, j := range jobs {
		if s.Queued += j.files; s.OldestDue.IsZero() || j.due.Before(s.OldestDue) {
			s.OldestDue = j.due
		}
	}
	for _, m := range s.Members {
		if m.Role == agentRole {
			s.Agents++
		}
	}
	for _, name := range Tasks {
		last, due, err := a.lastRun(name)
		if err != nil {
			return nil, err
		}
		if a.interval(name) == 0 {
			due = time.Time{}
		}
		s.Tasks = append(s.Tasks, TaskStatus{name, last, due})
	}
	return s, cmp.Or(cmp.Or(errs[:]...), a.addTotals(s))
}

func (a *Archive) addTotals(s *Status) error {
	totals := make(map[[3]uint64]format.IocXattrTotal)
	for _, first := range []uint64{stateTotal, onlineTotal, sizeTotal} {
		list, err := a.m.totals([3]uint64{first}, maxOwners)
		if err != nil {
			return err
		}
		for _, t := range list {
			totals[t.Name] = t
			if kind, id := t.Name[1], t.Name[2]; first == sizeTotal && kind-1 < uint64(len(policy.Owners)) && t.Count > 0 {
				s.Owners = append(s.Owners, OwnerUse{policy.Owners[kind-1], id, int64(totals[[3]uint64{onlineTotal, kind, id}].Total), int64(t.Total)})
			}
		}
	}
	for state := Pending; state <= Damaged; state++ {
		t := totals[[3]uint64{stateTotal, uint64(state)}]
		s.States = append(s.States, Total{state.String(), int64(t.Count), int64(t.Total)})
	}
	return nil
}

// FileStatus is the state of a regular file.
type FileStatus struct {
	Path     string           `json:"path"`
	Size     int64            `json:"size"`
	State    string           `json:"state"`
	Offline  bool             `json:"offline"`
	Version  uint64           `json:"version"`
	Copies   []container.Copy `json:"copies"` // stale if they have another version
	Position int              `json:"queue_position,omitempty"`
	Error    string           `json:"recall_error,omitempty"`
	Rule     string           `json:"rule"`
	Next     []string         `json:"next"` // what agents will do
}

// UsePolicy lets List explain another policy file, or the volume's if path is "". It fails if that is faulty.
func (a *Archive) UsePolicy(path string) error {
	p, err := readPolicy(cmp.Or(path, a.PolicyFile()))
	if err == nil {
		a.policy.Store(p)
	}
	return err
}

// List describes the regular files at and below the paths.
func (a *Archive) List(ctx context.Context, paths []string, fn func(*FileStatus) error) (r Report, _ error) {
	jobs, err := a.allJobs(recallJob)
	if err != nil {
		return r, err
	}
	positions := make(map[format.Ino]int)
	for i, j := range slices.Backward(jobs) {
		inos, _ := j.inodes() // it is done meanwhile
		for _, ino := range inos {
			positions[ino] = i + 1
		}
	}
	err = a.walk(ctx, paths, &r, func(path string, f *file) error {
		s := &FileStatus{
			Path: path, Size: f.Size, State: f.state().String(), Offline: f.offline > 0, Version: f.Version,
			Copies: append([]container.Copy{}, f.Copies...), Rule: f.rule.String(), Next: a.explain(f),
		}
		if s.Offline {
			s.Position, s.Error = positions[f.Ino], f.recallError
		}
		return fn(s)
	})
	return r, err
}

func (a *Archive) explain(f *file) (next []string) {
	for _, want := range a.wantedCopies(f) {
		switch a.actionFor(f, want) {
		case awaitAge:
			next = append(next, fmt.Sprintf("copy to %s in %v, at the age of %v", want.To, time.Until(f.changed().Add(want.Age.Duration)).Round(time.Second), want.Age))
		case writeData:
			next = append(next, "copy to "+want.To+" now")
		case verifyCopy:
			next = append(next, "verify the copy in "+want.To)
		case writeEntry:
			next = append(next, "keep names and attributes in "+want.To)
		}
	}
	switch p := a.policy.Load(); {
	case len(a.wantedCopies(f)) == 0:
		next = append(next, "never copy or release")
	case f.offline > 0 && p.Recall.OnAccess:
		next = append(next, "recall on access")
	case f.offline > 0:
		next = append(next, "recall by 'scoutfs archive stage' only")
	case f.rule.NoRelease:
		next = append(next, "never release")
	case f.HasData():
		next = append(next, fmt.Sprintf("release when the volume is %v%% full", p.Release.High))
	}
	return next
}
