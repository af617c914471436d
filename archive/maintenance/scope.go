// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/text"
	"scoutfs/format"
)

// tops are the files and trees that a command has named, keyed by their paths from the root.
type tops map[string]*inode.Top

// add finds a path of the host.
func (t tops) add(m *Tasks, hostPath string) error {
	rel, err := m.env.Volume.Relative(hostPath)
	if err != nil {
		return err
	}
	if inode.IsBelow(rel, container.Dir) {
		return fmt.Errorf("%s belongs to the archiver, which makes no copies of its own files: %w",
			text.SafeName(hostPath), text.Explained(unix.EINVAL))
	}
	st, err := inode.Resolve(m.env.Volume, rel)
	if err != nil {
		return fmt.Errorf("%s: %w", text.SafeName(hostPath), err)
	}
	t[rel] = &inode.Top{Ino: st.Ino, Path: rel}
	return nil
}

// above returns the nearest top at or above a clean path from the root, or nil.
func (t tops) above(name string) *inode.Top {
	for t[name] == nil && name != "." {
		name = path.Dir(name)
	}
	return t[name]
}

// scanTops calls fn once for each regular file that has a name at or below the paths of the host.
// It tells missed of the inodes that it cannot read or place, since they may be among these files.
func (m *Tasks) scanTops(ctx context.Context, paths []string, fn func(path string, f *inode.File) error,
	missed func(first, last format.Ino)) error {
	named, err := m.findTops(paths)
	if err != nil {
		return err
	}
	unseen := maps.Clone(named)
	delete(unseen, ".")
	hasMissed := false
	w := walk{Tasks: m, report: new(env.Report), missed: func(first, last format.Ino) {
		hasMissed = true
		missed(first, last)
	}}
	w.visit = func(f *inode.File) error {
		if f.IsPathless {
			if f.Type() == unix.S_IFREG {
				w.missed(f.Ino, f.Ino)
			}
			return nil
		}
		if len(unseen) > 0 {
			f.FindPath(func(path string) bool { delete(unseen, path); return false })
		}
		path, ok := f.FindPath(func(path string) bool { return named["."] != nil || named.above(path) != nil })
		if !ok || f.Type() != unix.S_IFREG {
			return nil
		}
		return fn(path, f)
	}
	if err := w.scan(ctx, inode.Moment{}); err != nil {
		return err
	}
	// The files of a tree that has moved had other paths, and would be missed without a word.
	after, err := m.findTops(paths)
	isSame := maps.EqualFunc(named, after, func(x, y *inode.Top) bool { return *x == *y })
	if err == nil && (!isSame || len(unseen) > 0 && !hasMissed) {
		return fmt.Errorf("a path was renamed meanwhile: repeat the command: %w", text.Explained(unix.ESTALE))
	}
	return err
}

func (m *Tasks) findTops(paths []string) (tops, error) {
	named := tops{}
	for _, path := range paths {
		if err := named.add(m, path); err != nil {
			return nil, err
		}
	}
	return named, nil
}

// checkDestinations refuses a name that the policy lacks. Naming all is the same as naming none.
func (m *Tasks) checkDestinations(o *Options) error {
	known := m.dir.Policy().Names()
	for _, name := range o.Destinations {
		if !slices.Contains(known, name) {
			return fmt.Errorf("the policy has no destination '%s': name one of %s: %w", text.SafeName(name),
				strings.Join(known, ", "), text.Explained(unix.EINVAL))
		}
	}
	if !slices.ContainsFunc(known, o.leavesOut) {
		o.Destinations = nil
	}
	return nil
}

func (o *Options) leavesOut(destination string) bool {
	return len(o.Destinations) > 0 && !slices.Contains(o.Destinations, destination)
}

// isPartial reports whether a run must not count as the periodic task.
func (o *Options) isPartial() bool { return len(o.Paths)+len(o.Destinations) > 0 }
