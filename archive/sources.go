// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// maxDependants is how many files of a source a status reads. Beyond that it uses the total, which
// has only the files that agents have seen, and so cannot show that a source is free.
const maxDependants = 10_000

// SourceStatus says what keeps a source from being switched off.
type SourceStatus struct {
	Name         string `json:"name"`
	Address      string `json:"address"`
	Files        int64  `json:"files"`
	Bytes        int64  `json:"bytes"`
	IsEstimate   bool   `json:"estimate,omitempty"` // files that no agent has seen yet may be missing
	IsImported   bool   `json:"imported"`           // the last import has finished without a failure
	Skipped      int64  `json:"skipped"`            // how many files the last import has skipped
	CanSwitchOff bool   `json:"can_switch_off"`

	Arrived     int64            `json:"arrived"` // the files that have come from it, and are not known to be deleted
	Differences DifferenceCounts `json:"differences"`
	// SharesWith names a source in the same storage that cannot be switched off.
	SharesWith string `json:"shares_with,omitempty"`
	// AsOf is zero if the source and the volume were compared just now. Otherwise the status knows
	// of no change at the source, and of no deletion, since that time.
	AsOf time.Time `json:"as_of,omitzero"`
	// IsUnchecked says that only a comparison is missing for CanSwitchOff: the source cannot be
	// listed, or is so large that only [Archive.Reconcile] lists it.
	IsUnchecked bool `json:"unchecked,omitempty"`
}

// Sources says for each source of the policy whether it can be switched off. Before it says so, it
// lists a small source again.
func (a *Archive) Sources() ([]SourceStatus, error) {
	return (&reconciliation{Archive: a}).run(context.Background())
}

// lineage identifies the storage at an address, and then each directory above it. It is empty if
// the source does not answer.
func (a *Archive) lineage(ctx context.Context, address string) (list []string) {
	if u, err := url.Parse(address); err == nil && u.Scheme == "s3" {
		endpoint := strings.ToLower(strings.TrimRight(u.Query().Get("endpoint"), "/"))
		for at := path.Join("/", u.Host, u.Path); at != "/"; at = path.Dir(at) {
			list = append(list, endpoint+at)
		}
	} else if destination.IsDirectory(address) {
		ctx, cancel := context.WithTimeout(ctx, quickProbe)
		defer cancel()
		from, _ := a.Env.OpenSource(ctx, address, objects.Options{})
		if tree, ok := from.(source.Tree); ok {
			list, _ = tree.Lineage(ctx)
		}
	}
	return list
}

// identify returns a text by which a later import recognizes the storage at an address, when that
// is no longer mounted there. It fails if a new source is one that the policy has under another
// address.
func (a *Archive) identify(ctx context.Context, name, address string) (string, error) {
	known, own := a.Dir.Policy().Sources(), a.lineage(ctx, address)
	if len(own) == 0 {
		return "", nil
	}
	storage, _, _ := strings.Cut(own[0], "@")
	if known[name] != "" {
		return storage, nil
	}
	for _, other := range slices.Sorted(maps.Keys(known)) {
		var last lastImport
		if err := a.Dir.Note(importNote(other), &last); err != nil {
			return "", err
		}
		switch now := a.lineage(ctx, known[other]); {
		case len(now) > 0 && now[0] == own[0]:
			return "", invalidf("%s is the same storage as source %s: import from %s, or change that address in %s",
				address, other, known[other], a.PolicyFile())
		case len(now) == 0 && last.Storage == storage:
			return "", invalidf("%s seems to be source %s, which is missing at %s: mount it, or change its line in %s",
				address, other, known[other], a.PolicyFile())
		}
	}
	return storage, nil
}

func (a *Archive) countDependants(from string, s *SourceStatus) error {
	err := a.Env.Volume.Search(inode.OriginMark(from), func(inos []format.Ino) error {
		for f, err := range a.Inodes.Each(inos, inode.Brief) {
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
	totals, err := a.Env.Volume.Totals(inode.SourceTotalOf(from), 1)
	if len(totals) > 0 && totals[0].Name == inode.SourceTotalOf(from) {
		s.Files = max(s.Files, int64(totals[0].Count))
		s.Bytes = max(s.Bytes, int64(min(totals[0].Total, math.MaxInt64)))
	}
	return err
}

// sourceFaults looks for the sources that files depend on, and that fail or are not in the policy.
func (s *survey) sourceFaults(ctx context.Context) error {
	workers, _, err := s.Queue.Workers()
	if err != nil {
		return err
	}
	listed := make(map[[3]uint64]bool)
	for _, from := range s.Destinations.Sources() {
		listed[inode.SourceTotalOf(from)] = true
		why := s.probeSource(ctx, from)
		for _, m := range workers {
			if m.Failing[from] != "" {
				why = fmt.Errorf("on %s: %s", m.Host, m.Failing[from])
			}
		}
		if why != nil && s.isNeeded(from) {
			s.about(from, "archive_destination_failing", "source "+source.Name(from)+" fails, and files depend on it: "+
				"check it, and its address in the policy", "%v", why)
		}
	}
	totals, err := s.Env.Volume.Totals([3]uint64{inode.SourceTotal}, len(listed)+maxNamed)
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
	address := s.Dir.Policy().Sources()[source.Name(from)]
	if !destination.IsDirectory(address) || !s.isNeeded(from) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, quickProbe)
	defer cancel()
	_, err := s.Env.OpenSource(ctx, address, objects.Options{})
	return env.Wrap(err, "%s", address)
}

// isNeeded reports whether a file may depend on a source.
func (s *survey) isNeeded(from string) bool {
	return s.Env.Volume.Search(inode.OriginMark(from), func(inos []format.Ino) error {
		for f, err := range s.Inodes.Each(inos, inode.Brief) {
			if err != nil || f.DependsOn(from) {
				return fs.SkipAll
			}
		}
		return nil
	}) != nil
}
