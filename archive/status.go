// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"math"
	"slices"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/copier"
	"scoutfs/archive/inode"
	"scoutfs/archive/maintenance"
	"scoutfs/archive/policy"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// Status is the state of a whole archive.
type Status struct {
	PolicyError string  `json:"policy_error,omitempty"`
	UsedBytes   int64   `json:"used_bytes"` // the space in use on the data device
	TotalBytes  int64   `json:"total_bytes"`
	High        float64 `json:"high_percent"`
	Low         float64 `json:"low_percent"`

	States    []Total      `json:"states"` // up to 20 s old
	Owners    []OwnerUse   `json:"owners,omitempty"`
	Queued    int64        `json:"queued"`              // the sum of the inodes of all jobs
	OldestDue time.Time    `json:"oldest_due,omitzero"` // the earliest due time of the queued inodes
	Waiting   int          `json:"waiting"`             // files for which programs of this mount wait
	Requests  []Request    `json:"requests"`
	Agents    int          `json:"agents"`
	Members   []Member     `json:"members"`
	Tasks     []TaskStatus `json:"tasks"`

	// IsUncounted says that States and Owners lack files, which no agent has examined yet.
	IsUncounted bool `json:"uncounted,omitempty"`

	Verified []Verifications `json:"verified"` // the counts since the archive began; up to 10 s old

	Destinations []DestinationUse `json:"destinations"`

	Transfers     []Transfer `json:"transfers"`      // the first ones of [Archive.Top]
	MoreTransfers int        `json:"more_transfers"` // the number of the others
	Pauses        []Pause    `json:"pauses,omitempty"`

	// These count the files with copies that lack the read checksums which their rules ask for.
	UncheckedFiles int64 `json:"reads_unchecked_files"`
	UncheckedBytes int64 `json:"reads_unchecked_bytes"`
}

// DestinationUse is how much a destination had at its last dump or repack, without its dumps.
type DestinationUse struct {
	Name        string    `json:"name"`
	Counted     time.Time `json:"counted,omitzero"` // zero: the figures are not known yet
	Bytes       int64     `json:"bytes"`
	NeededBytes int64     `json:"needed_bytes"` // an estimate of the part that the present files need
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
	p := a.Dir.Policy()
	s := &Status{High: p.Release.High, Low: p.Release.Low}
	if err := a.Dir.PolicyError(); err != nil {
		s.PolicyError = err.Error()
	}
	for _, add := range []func(*Status) error{a.addWork, a.addActivity, a.addTasks, a.addTotals, a.addDestinations} {
		if err := add(s); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (a *Archive) addWork(s *Status) error {
	requests, err := recall.Requests(a.Env.Volume, a.Queue)
	if err != nil {
		return err
	}
	s.Requests = append([]Request{}, requests...) // JSON has no null for it
	workers, _, err := a.Queue.Workers()
	if err != nil {
		return err
	}
	for _, m := range workers {
		if s.Members = append(s.Members, m.WorkerInfo); m.Role == state.AgentRole {
			s.Agents++
		}
	}
	jobs, err := a.Queue.All(state.CopyJob)
	if err != nil {
		return err
	}
	unexamined := int64(0)
	for _, j := range jobs {
		if j.Destination == "" && a.Env.Since(j.Due) >= 0 {
			unexamined += j.Files
		}
		if s.Queued += j.Files; s.OldestDue.IsZero() || j.Due.Before(s.OldestDue) {
			s.OldestDue = j.Due
		}
	}
	s.IsUncounted = unexamined > int64(s.Agents)*usualBacklog || a.isScanBehind(s.Agents > 0)
	waiting, err := a.Env.Volume.Waiting()
	s.Waiting = len(waiting)
	return err
}

// usualBacklog is how many changed inodes an agent examines in a moment.
const usualBacklog = 1000

// isScanBehind reports whether the totals lack files that are not queued yet. It looks only at the
// oldest changes. An agent is always a moment behind, which does not count.
func (a *Archive) isScanBehind(hasAgent bool) bool {
	at, err := copier.ReadCursor(a.Dir)
	if err != nil || hasAgent {
		return err != nil || at.Seq == 0
	}
	stable, err := a.Env.Volume.StableSeq()
	if err != nil {
		return true
	}
	list, err := a.Env.Volume.Changed(format.IocWalkEntry{Major: at.Seq, Ino: at.Ino}, stable, usualBacklog)
	if err != nil || at.Seq == 0 && len(list) == usualBacklog {
		return true
	}
	var inos []format.Ino
	for _, e := range list {
		inos = append(inos, e.Ino)
	}
	for f, err := range a.Inodes.Each(inos, inode.Brief) {
		if err == nil && f.HasData() && !f.HasTotals() {
			return true
		}
	}
	return false
}

// statusTransfers is how many transfers a status names.
const statusTransfers = 3

func (a *Archive) addActivity(s *Status) (err error) {
	now, err := a.Top(context.Background())
	if err != nil {
		return err
	}
	list := slices.DeleteFunc(now.Transfers, func(t Transfer) bool { return t.WaitsFor == activity.ForResume })
	s.Transfers = list[:min(len(list), statusTransfers)]
	s.MoreTransfers = len(list) - len(s.Transfers) + now.More
	s.Pauses, err = a.Pauses()
	return err
}

func (a *Archive) addTasks(s *Status) error {
	for _, name := range maintenance.Names {
		last, due, err := maintenance.LastRun(a.Dir, name)
		if err != nil {
			return err
		}
		s.Tasks = append(s.Tasks, TaskStatus{name, last, due})
	}
	counts, err := a.Destinations.Verifications()
	s.Verified = append(s.Verified, counts...)
	return err
}

func (a *Archive) addDestinations(s *Status) error {
	for _, name := range a.Dir.Policy().Names() {
		h, err := maintenance.HoldingsOf(a.Dir, name)
		if err != nil {
			return err
		}
		s.Destinations = append(s.Destinations, DestinationUse{name, h.Time, h.Bytes, h.Needed})
	}
	return nil
}

func (a *Archive) addTotals(s *Status) error {
	space, err := a.Env.Volume.Space()
	if err != nil {
		return err
	}
	s.UsedBytes, s.TotalBytes = space.Used, space.Total
	totals := make(map[[3]uint64]format.IocXattrTotal)
	bytesOf := func(name [3]uint64) int64 { return int64(min(totals[name].Total, math.MaxInt64)) }
	for _, first := range []uint64{inode.StateTotal, inode.OnlineTotal, inode.SizeTotal, inode.UncheckedTotal} {
		list, err := a.Env.Volume.Totals([3]uint64{first}, maxOwners)
		if err != nil {
			return err
		}
		for _, t := range list {
			totals[t.Name] = t
			kind, id := t.Name[1], t.Name[2]
			if first == inode.SizeTotal && t.Name[0] == first && kind-1 < uint64(len(policy.Owners)) && t.Count > 0 {
				s.Owners = append(s.Owners,
					OwnerUse{policy.Owners[kind-1], id, bytesOf([3]uint64{inode.OnlineTotal, kind, id}),
						bytesOf(t.Name)})
			}
		}
	}
	for state := Pending; state <= Damaged; state++ {
		name := [3]uint64{inode.StateTotal, uint64(state)}
		s.States = append(s.States, Total{state.String(), int64(totals[name].Count), bytesOf(name)})
	}
	unchecked := [3]uint64{inode.UncheckedTotal}
	s.UncheckedFiles = int64(totals[unchecked].Count)
	s.UncheckedBytes = bytesOf(unchecked)
	return nil
}
