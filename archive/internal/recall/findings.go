// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
	"scoutfs/internal/client"
)

const (
	// findingsDir in the state directory has an empty file with a note for each finding. Its name
	// is the inode number of the kept bytes.
	findingsDir = "healed"
	findingNote = "finding"

	// MaxFindings bounds the result of [Findings], and so its time.
	MaxFindings = 1000
)

// Finding is a file that a scrub has healed. Its paths are from the root of the volume.
type Finding struct {
	Ino  format.Ino `json:"ino"`
	Path string     `json:"path"` // the path that the file had when it was healed
	Kept string     `json:"kept"` // the file that has the bytes which were replaced
	Time time.Time  `json:"time"`
}

// Findings returns the files that were healed and whose kept bytes the administrator has not
// removed yet, the oldest first. It asks no destination and changes nothing.
func Findings(e *env.Env, dir *state.Dir) (list []Finding, _ error) {
	err := eachFinding(e, dir, func(_ format.Ino, record client.DirEntry, kept string) error {
		var f Finding
		if kept == "" {
			return nil
		}
		if err := state.ReadNote(e.Volume, record.Ino, findingNote, &f); err != nil || f.Ino == 0 {
			return env.IgnoreGone(err)
		}
		f.Kept = kept
		if list = append(list, f); len(list) == MaxFindings {
			return fs.SkipAll
		}
		return nil
	})
	slices.SortFunc(list, func(x, y Finding) int { return cmp.Or(x.Time.Compare(y.Time), cmp.Compare(x.Ino, y.Ino)) })
	return list, env.Ignore(err, fs.SkipAll)
}

// eachFinding calls fn for the records, with the path of their kept bytes, or "" if these are
// removed.
func eachFinding(e *env.Env, dir *state.Dir, fn func(dir format.Ino, record client.DirEntry, kept string) error) error {
	if dir.Ino() == 0 {
		return nil
	}
	st, err := e.Volume.Lookup(dir.Ino(), findingsDir)
	if err == nil {
		err = e.Volume.ReadDir(st.Ino, func(record client.DirEntry) error {
			ino, err := strconv.ParseUint(record.Name, 10, 64)
			if err != nil {
				return nil
			}
			kept, err := e.Volume.Path(format.Ino(ino))
			if env.IsGone(err) {
				kept = ""
			} else if err != nil {
				kept = fmt.Sprint("inode ", ino)
			}
			return fn(st.Ino, record, kept)
		})
	}
	return env.Wrap(env.IgnoreGone(err), "read %s", dir.Path(findingsDir))
}

// forgetFindings removes the records whose kept bytes are gone.
func (m *Tasks) forgetFindings() error {
	return eachFinding(m.env, m.dir, func(dir format.Ino, record client.DirEntry, kept string) error {
		if kept != "" {
			return nil
		}
		return env.IgnoreGone(m.env.Volume.Remove(dir, record.Name))
	})
}

// addFinding moves the kept bytes of a file to lost+found and records them. Both are durable when
// it returns their path.
func (m *Tasks) addFinding(f *inode.File, kept *scratch) (string, error) {
	v, now := m.env.Volume, m.env.Now()
	dir, err := m.lostAndFound()
	if err != nil {
		return "", err
	}
	if err := v.Rename(kept.dir, kept.name, dir, fmt.Sprintf("scrub-%d-%s", f.Ino, m.env.NewID())); err != nil {
		return "", err
	}
	records, err := m.dir.Sub(findingsDir)
	if err != nil {
		return "", err
	}
	record, err := v.Mknod(records, strconv.FormatUint(uint64(kept.ino), 10), unix.S_IFREG|0o600, 0)
	if err != nil {
		return "", err
	}
	if err := state.WriteNote(v, record, findingNote, &Finding{Ino: f.Ino, Path: f.Path(), Time: now}); err != nil {
		return "", err
	}
	if err := v.Commit(); err != nil {
		return "", err
	}
	path, err := v.Path(kept.ino)
	return filepath.Join(v.Dir(), path), err
}

// lostAndFound returns a directory that only root can enter. It is used by its number, so the owner
// of the root directory cannot redirect it. If a user has taken the name, the directory is in the
// state directory.
func (m *Tasks) lostAndFound() (format.Ino, error) {
	v := m.env.Volume
	if _, err := v.Lookup(format.RootIno, inode.LostDir); err == unix.ENOENT {
		// In the root directory it would inherit a default ACL and a project.
		home, err := m.worker.Home()
		if err != nil {
			return 0, err
		}
		if _, err := state.MakeDir(v, home, inode.LostDir); err != nil {
			return 0, err
		}
		if v.Rename(home, inode.LostDir, format.RootIno, inode.LostDir) != nil {
			_ = v.Remove(home, inode.LostDir) // the lookup below decides what to use
		}
	}
	isRoots := func(st client.Stat, denied uint32) bool {
		return st.UID == 0 && st.Mode&(unix.S_IFMT|denied) == unix.S_IFDIR
	}
	st, err := v.Lookup(format.RootIno, inode.LostDir)
	if err == nil && isRoots(st, 0o022) && !isRoots(st, 0o077) { // users can look into it
		const private = "scrub"
		if _, err = state.MakeDir(v, st.Ino, private); err == nil {
			st, err = v.Lookup(st.Ino, private)
		}
	}
	if err == nil && isRoots(st, 0o077) {
		return st.Ino, nil
	}
	if errors.Is(err, unix.ENOSPC) {
		return 0, err
	}
	return m.dir.Sub(inode.LostDir)
}
