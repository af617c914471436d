// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/restore"
	"scoutfs/base/text"
)

// Version is contents that a file has had, and that [Archive.UndeleteAt] can bring back.
type Version struct {
	Time         time.Time `json:"time"`                  // since when the archive has known the contents at Path
	Path         string    `json:"path"`                  // the path at that time
	RawPath      []byte    `json:"path_base64,omitempty"` // is set if Path is not UTF-8
	Size         int64     `json:"size"`
	Modified     time.Time `json:"mtime"`
	Ino          uint64    `json:"ino"`
	DataVersion  uint64    `json:"data_version"`
	Destinations []string  `json:"destinations"` // the destinations with a copy; none for an empty file
	IsCurrent    bool      `json:"current"`      // the file at the path has the contents now
	// IsMixed says that the file was overwritten while these contents were copied.
	IsMixed bool `json:"mixed,omitempty"`
}

// String returns the line that `scoutfs archive versions` prints.
func (v *Version) String() string {
	state := "earlier"
	if v.IsCurrent {
		state = "current"
	}
	modified := "unknown"
	if !v.Modified.IsZero() {
		modified = v.Modified.Local().Format(time.RFC3339) // it names its zone, as the first time does
	}
	line := fmt.Sprintf("%s  %s  %12d bytes  modified %s  %s", catalog.FormatTime(v.Time), state, v.Size,
		modified, text.SafeName(v.Path))
	if v.IsMixed {
		line += "  (mixed)"
	}
	return line
}

// Versions tells found of the contents of the regular files that have had a path, from the oldest
// on. That includes the contents that the file at the path had under other names.
func (a *Archive) Versions(ctx context.Context, path string, found func(*Version)) (r Report, _ error) {
	top, err := a.Env.Volume.Relative(path)
	if err != nil {
		return r, err
	}
	return a.versions(ctx, path, restore.Request{Path: top}, found)
}

func (a *Archive) versions(
	ctx context.Context, path string, q restore.Request, found func(*Version),
) (r Report, _ error) {
	list, err := restore.New(a.Env, a.Dir, nil, a.Destinations, a.Inodes).Versions(ctx, q, &r)
	if err != nil {
		return r, err
	}
	for _, x := range list {
		v := &Version{
			Time: x.Time.Add(time.Microsecond - 1).Truncate(time.Microsecond), // all that some programs keep
			Path: x.Path, Size: x.Size, Modified: x.Modified, Ino: uint64(x.Ino),
			DataVersion: x.DataVersion, Destinations: append([]string{}, x.Destinations...), IsCurrent: x.IsCurrent,
			IsMixed: x.IsMixed,
		}
		if !utf8.ValidString(v.Path) {
			v.RawPath = []byte(v.Path)
		}
		if year := v.Modified.Year(); year < 1 || year > 9999 { // JSON cannot have it
			v.Modified = time.Time{}
		}
		a.Env.Count(&r, v.Size)
		found(v)
	}
	r.Time = a.Env.Now()
	if r.Files+r.Failed == 0 {
		return r, fmt.Errorf("the archive has no contents of %s: see 'scoutfs archive ls': %w", path,
			text.Explained(unix.ENOENT))
	}
	return r, nil
}

// UndeleteAt makes a file or a tree as the archive knew it at a time, with offline data that shares
// the copies, and tells found of each new inode. It makes them in their old place, or in the
// directory to unless that is empty. It overwrites nothing. With dryRun it changes nothing.
func (a *Archive) UndeleteAt(
	ctx context.Context, path string, at time.Time, to string, dryRun bool, found func(path string),
) (r Report, err error) {
	q := restore.Request{At: at, DryRun: dryRun}
	if at.IsZero() {
		return r, fmt.Errorf("the time is missing: %w", unix.EINVAL)
	}
	q.Path, err = a.Env.Volume.Relative(path)
	if err != nil {
		return r, err
	}
	if to != "" {
		q.To, err = a.Env.Volume.Relative(to)
		if err != nil {
			return r, fmt.Errorf("the files share their copies, so they must go into the same volume: %w", err)
		}
	}
	err = a.As(ctx, "undelete", func(own *Parts) error { return own.Restorer.Undelete(ctx, q, &r, found) })
	r.Time = a.Env.Now()
	return r, err
}
