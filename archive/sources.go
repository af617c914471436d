// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/source"
	"scoutfs/format"
)

// maxDependants is how many files of a source a status reads. Beyond that it uses the total, which
// has only the files that agents have seen, and so cannot show that a source is free.
const maxDependants = 10_000

// SourceStatus says how many imported files still depend on a source.
type SourceStatus struct {
	Name         string `json:"name"`
	Address      string `json:"address"`
	Files        int64  `json:"files"`
	Bytes        int64  `json:"bytes"`
	IsEstimate   bool   `json:"estimate,omitempty"` // files that no agent has seen yet may be missing
	IsImported   bool   `json:"imported"`           // the last import has finished without a failure
	Skipped      int64  `json:"skipped"`            // how many files the last import has skipped
	CanSwitchOff bool   `json:"can_switch_off"`
}

// Sources says what depends on each source of the policy.
func (a *Archive) Sources() (list []SourceStatus, _ error) {
	for _, from := range a.destinations.Sources() {
		s := SourceStatus{Name: source.Name(from)}
		s.Address = a.dir.Policy().Sources()[s.Name]
		var last lastImport
		if err := env.First(a.dir.Note(importNote(s.Name), &last), a.countDependants(from, &s)); err != nil {
			return nil, env.Wrap(err, "count the files of source %s", s.Name)
		}
		s.IsImported = last.IsWhole
		s.Skipped = last.Skipped
		s.CanSwitchOff = s.IsImported && s.Files == 0 && !s.IsEstimate
		list = append(list, s)
	}
	return list, nil
}

func (a *Archive) countDependants(from string, s *SourceStatus) error {
	err := a.env.Volume.Search(inode.OriginMark(from), func(inos []format.Ino) error {
		for f, err := range a.inodes.Each(inos, inode.Brief) {
			if err != nil || s.Files == maxDependants {
				s.IsEstimate = true
				return fs.SkipAll
			}
			if f.DependsOn(from) {
				s.Files++
				s.Bytes = env.SumOf(s.Bytes, f.Size)
			}
		}
		return nil
	})
	if !errors.Is(err, fs.SkipAll) {
		return err
	}
	totals, err := a.env.Volume.Totals(inode.SourceTotalOf(from), 1)
	if len(totals) > 0 && totals[0].Name == inode.SourceTotalOf(from) {
		s.Files = max(s.Files, int64(totals[0].Count))
		s.Bytes = max(s.Bytes, int64(min(totals[0].Total, math.MaxInt64)))
	}
	return err
}

// sourceFaults looks for the sources that files depend on, and that fail or are not in the policy.
func (s *survey) sourceFaults(ctx context.Context) error {
	workers, _, err := s.queue.Workers()
	if err != nil {
		return err
	}
	listed := make(map[[3]uint64]bool)
	for _, from := range s.destinations.Sources() {
		listed[inode.SourceTotalOf(from)] = true
		why := s.probeSource(ctx, from)
		for _, m := range workers {
			if m.Failing[from] != "" {
				why = fmt.Errorf("on %s: %s", m.Host, m.Failing[from])
			}
		}
		if why != nil && s.isNeeded(from) {
			s.add("archive_destination_failing", "source "+source.Name(from)+" fails, and files depend on it: "+
				"check it, and its address in the policy", "%v", why)
		}
	}
	totals, err := s.env.Volume.Totals([3]uint64{inode.SourceTotal}, len(listed)+maxNamed)
	for _, t := range totals {
		if t.Name[0] == inode.SourceTotal && t.Count > 0 && !listed[t.Name] {
			s.add("archive_policy_faulty", "files depend on a source that the policy has lost: list it again under "+
				"the name that 'scoutfs archive ls' shows", "%d files", t.Count)
		}
	}
	return err
}

// probeSource looks only at a directory.
func (s *survey) probeSource(ctx context.Context, from string) error {
	address := s.dir.Policy().Sources()[source.Name(from)]
	if !destination.IsDirectory(address) || !s.isNeeded(from) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, quickProbe)
	defer cancel()
	_, err := s.env.OpenSource(ctx, address)
	return env.Wrap(err, "%s", address)
}

// isNeeded reports whether a file may depend on a source.
func (s *survey) isNeeded(from string) bool {
	return s.env.Volume.Search(inode.OriginMark(from), func(inos []format.Ino) error {
		for f, err := range s.inodes.Each(inos, inode.Brief) {
			if err != nil || f.DependsOn(from) {
				return fs.SkipAll
			}
		}
		return nil
	}) != nil
}
