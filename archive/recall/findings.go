// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
)

const (
	// findingsDir in the state directory has a file with a note for each finding. Its name
	// is the inode number of the kept bytes.
	findingsDir = "healed"
	findingNote = "finding"

	// MaxFindings bounds the files with kept bytes, and the result of [Findings].
	MaxFindings = 1000
)

// keptNote is the note of findingsDir that has the inode of the kept bytes of a file.
func keptNote(ino format.Ino) string { return fmt.Sprint("kept.", ino) }

// Finding is a file that was healed. Its paths are from the root of the volume.
type Finding struct {
	Ino  format.Ino `json:"ino"`
	Path string     `json:"path"` // the path that the file had when it was healed
	Kept string     `json:"kept"` // the file that has the bytes which were replaced
	Time time.Time  `json:"time"`

	// These are the place of the first block that was replaced. Releases up to 0.4 left them 0.
	Offset       int64 `json:"offset"`
	DeviceOffset int64 `json:"device_offset"`

	// IsUnfinished is set until all blocks are replaced. It stays if that has failed.
	IsUnfinished bool `json:"unfinished,omitempty"`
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

// ForgetFindings removes the records whose kept bytes are gone.
func (r *Recaller) ForgetFindings() error {
	return eachFinding(r.env, r.dir, func(dir format.Ino, record client.DirEntry, kept string) error {
		if kept != "" {
			return nil
		}
		v := r.env.Volume
		var f Finding
		var noted format.Ino
		_ = state.ReadNote(v, record.Ino, findingNote, &f) // a note that stays behind does no harm
		if state.ReadNote(v, dir, keptNote(f.Ino), &noted) == nil && recordName(noted) == record.Name {
			_ = v.RemoveXattr(dir, state.NotePrefix+keptNote(f.Ino))
		}
		return env.IgnoreGone(v.Remove(dir, record.Name))
	})
}

// publish moves the kept bytes to lost+found. It comes last, because a rename can block behind a
// program that waits for the file. If it fails, [Findings] still says where the bytes are.
func (r *Recaller) publish(d *damage) {
	if d.evidence == nil {
		return
	}
	kept := d.evidence.kept
	if first, err := r.dir.Sub(inode.LostDir); err != nil || kept.dir != first { // it was published earlier
		return
	}
	dir, err := r.lostAndFound()
	if err == nil && dir != kept.dir && r.env.Volume.Rename(kept.dir, kept.name, dir, kept.name) == nil {
		_ = r.env.Volume.Commit()
	}
}

// lostAndFound returns a directory that only root can enter. It is used by its number, so the owner
// of the root directory cannot redirect it. If a user has taken the name, the directory is in the
// state directory.
func (r *Recaller) lostAndFound() (format.Ino, error) {
	v := r.env.Volume
	if _, err := v.Lookup(format.RootIno, inode.LostDir); err == unix.ENOENT {
		// In the root directory it would inherit a default ACL and a project.
		home, err := r.worker.Home()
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
	return r.dir.Sub(inode.LostDir)
}
