// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/restore"
	"scoutfs/archive/internal/source"
	"scoutfs/archive/internal/state"
	"scoutfs/archive/policy"
	"scoutfs/internal/base/text"
	"scoutfs/internal/client"
	"scoutfs/internal/client/imports"
)

func init() {
	imports.Run = func(ctx context.Context, a any, q imports.Request) (imports.Report, error) {
		return a.(*Archive).importFiles(ctx, q)
	}
	imports.Sources = func(a any) ([]imports.Source, error) { return a.(*Archive).sources() }
}

const importRole = "import"

// lastImport is a note for each source. It outlasts the source, so no other one gets the name.
type lastImport struct {
	Address string `json:"address"`
	IsWhole bool   `json:"whole"`
	Skipped int64  `json:"skipped"`
}

func importNote(name string) string { return "import." + name }

func (a *Archive) importFiles(ctx context.Context, q imports.Request) (r imports.Report, err error) {
	q.Address = absolute([]string{q.Address})[0]
	if q.Dir, err = a.literalPath(q.Dir); err != nil {
		return r, err
	}
	name, _, err := a.withSource(q.Address)
	if err != nil {
		return r, err
	}
	from, err := a.env.OpenSource(ctx, q.Address)
	if err != nil {
		return r, env.Wrap(err, "source %s", name)
	}
	if q.DryRun {
		return restore.New(a.env, a.dir, nil, a.destinations, a.inodes).Import(ctx, name, from, q)
	}
	err = a.as(ctx, importRole, func(m *member) error {
		name, err := a.beginImport(m, q.Address)
		if err != nil {
			return err
		}
		if r, err = m.restorer.Import(ctx, name, from, q); err != nil {
			return err
		}
		// No object has the names of files without copies. The commit also lets a status find the
		// files if it finds the note.
		if err := m.tasks.RequestDump(); err != nil {
			return err
		}
		return a.dir.SetNote(importNote(name), lastImport{q.Address, r.Failed == 0, r.Skipped})
	})
	return r, err
}

// literalPath returns a path from the root of the volume. It resolves no symbolic link in the
// volume, since a user may have made that.
func (a *Archive) literalPath(hostPath string) (string, error) {
	path, err := filepath.Abs(hostPath)
	if err != nil {
		return "", err
	}
	top := "/"
	for name := range strings.SplitSeq(path, "/") {
		top = filepath.Join(top, name)
		if rel, _ := a.env.Volume.Relative(top); rel == "." {
			return filepath.Rel(top, path)
		}
	}
	return "", invalidf("%s does not lead through %s: name it without symbolic links", path, a.env.Volume.Dir())
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9_-]+`)

// withSource returns the name of the source at an address, and a policy that has it.
func (a *Archive) withSource(address string) (string, *policy.Policy, error) {
	p := a.dir.Policy()
	if err := env.Ignore(a.dir.PolicyError(), unix.ENOENT); err != nil {
		return "", nil, fmt.Errorf("correct the policy first: %w", err)
	}
	if v := a.env.Volume; destination.IsDirectory(address) {
		real, _ := client.Resolve(address)
		if rel, _ := filepath.Rel(real, v.Dir()); filepath.IsLocal(rel) || v.Contains(address) ||
			inode.IsBelow(real, v.Dir()) {
			return "", nil, invalidf("%s overlaps the volume itself: name a source outside of it", address)
		}
	}
	known := source.Addresses(p)
	for _, name := range slices.Sorted(maps.Keys(known)) {
		if absolute([]string{known[name]})[0] == address {
			return name, p, nil
		}
	}
	place, _, _ := strings.Cut(strings.TrimPrefix(address, "exec:"), "?")
	place = place[strings.LastIndexByte(place, '@')+1:] // the error for credentials shows the name
	stem := fmt.Sprintf("%.24s", notInName.ReplaceAllString(filepath.Base(place), "_"))
	for name, n := stem, 2; ; name, n = fmt.Sprint(stem, "-", n), n+1 {
		last := lastImport{Address: address}
		if err := a.dir.Note(importNote(name), &last); err != nil {
			return "", nil, err
		}
		if known[name] == "" && last.Address == address {
			p, err := state.ParsePolicy(a.PolicyFile(), []byte(source.AddTo(p.Text, name, address)))
			return name, p, err
		}
	}
}

// beginImport records a source in the policy, which no earlier release can read from then on.
func (a *Archive) beginImport(m *member, address string) (string, error) {
	if err := env.First(a.mayImport(m), a.dir.LoadPolicy()); err != nil {
		return "", err
	}
	name, p, err := a.withSource(address)
	if err == nil {
		err = a.dir.SetNote(importNote(name), lastImport{Address: address})
	}
	if err == nil && p != a.dir.Policy() {
		err = a.dir.ReplacePolicy(p)
	}
	return name, env.First(err, a.mayImport(m)) // an old agent may have started meanwhile
}

func (a *Archive) mayImport(m *member) error {
	alive, _, err := a.queue.Members()
	for _, other := range alive {
		switch {
		case other.Role != "" && !other.KnowsSources():
			return fmt.Errorf("process %d on %s is of release 0.3 or older, and cannot read imported files: "+
				"upgrade all agents first: %w", other.PID, other.Host, text.Explained(unix.EBUSY))
		case other.Role == importRole && other.Name != m.worker.Name:
			return fmt.Errorf("process %d on %s imports too, try again afterwards: %w",
				other.PID, other.Host, unix.EBUSY)
		}
	}
	return err
}
