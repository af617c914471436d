// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"io"
	"os"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
	"scoutfs/format"
)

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

	// IsUnchecked says that the file has a copy and online data, but no read checksums.
	IsUnchecked bool `json:"reads_unchecked,omitempty"`
	// SHA256 is set only in the agent's replies for the manifest of a user.
	SHA256 string `json:"sha256,omitempty"`
}

// UsePolicy lets List explain another policy file, or the volume's if path is "". It fails if that
// is faulty.
func (a *Archive) UsePolicy(path string) error {
	p, err := a.readPolicy(path)
	if err == nil {
		a.Dir.UsePolicy(p)
	}
	return err
}

func (a *Archive) readPolicy(path string) (*policy.Policy, error) {
	if path == "" {
		return a.Dir.ReadPolicy()
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, state.MaxPolicyFile))
	if err != nil {
		return nil, err
	}
	return a.Dir.ParsePolicy(path, text)
}

// List describes the regular files at and below the paths.
func (a *Archive) List(ctx context.Context, paths []string, fn func(*FileStatus) error) (r Report, _ error) {
	positions, err := a.queuePositions()
	if err != nil {
		return r, err
	}
	obstacles, err := a.obstacles()
	if err != nil {
		return r, err
	}
	err = a.Inodes.Walk(ctx, paths, inode.Whole, &r, func(path string, f *inode.File) error {
		s := a.describe(f, positions, obstacles)
		s.Path = path
		return fn(s)
	})
	return r, err
}

// queuePositions returns the position of each inode in the queue of recalls.
func (a *Archive) queuePositions() (map[format.Ino]int, error) {
	jobs, err := a.Queue.All(state.RecallJob)
	if err != nil {
		return nil, err
	}
	positions := make(map[format.Ino]int)
	first := 1
	for _, j := range jobs {
		inos, _ := a.Queue.Inodes(j) // it is done meanwhile
		for i, ino := range inos {   // a job does not say where each of its objects begins
			positions[ino] = cmp.Or(positions[ino], first+i*int(j.Length())/len(inos))
		}
		first += int(j.Length())
	}
	return positions, nil
}

// describe leaves the path empty.
func (a *Archive) describe(f *inode.File, positions map[format.Ino]int, o copier.Obstacles) *FileStatus {
	s := &FileStatus{
		Size: f.Size, State: f.State().String(), Offline: f.Offline > 0, Version: f.Version,
		Copies: append([]container.Copy{}, f.Copies...), Rule: f.RuleName(),
		Next: copier.Explain(a.Env, a.Dir.Policy(), f, o), IsUnchecked: f.IsUnchecked(),
	}
	for i := range s.Copies {
		s.Copies[i].Damaged = f.Trust(&f.Copies[i]) == inode.Bad
	}
	if s.Offline {
		s.Position, s.Error = positions[f.Ino], f.RecallError
	}
	return s
}
