// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/layout"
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
		return env.IgnoreGone(r.env.Volume.Remove(dir, record.Name))
	})
}

// keep saves ranges of the online data in the state directory, and records them. Both are durable
// when it returns. The record is unfinished.
func (p *patch) keep(ctx context.Context, ranges layout.Map) (err error) {
	f := p.file
	dir, err := p.dir.Sub(inode.LostDir)
	if err != nil {
		return err
	}
	kept, err := p.newFileBuffer(f.File, p.online, dir, fmt.Sprintf("scrub-%d-%s", f.Ino, p.env.NewID()))
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			kept.drop()
		}
	}()
	found := &p.found
	*found = Finding{Ino: f.Ino, Path: f.Path(), Time: p.env.Now(), Offset: p.differs[0].Off, IsUnfinished: true}
	if list, _ := p.env.Volume.Extents(f.Ino, found.Offset); len(list) > 0 {
		found.DeviceOffset = list[0].DeviceOff + found.Offset - list[0].Off
	}
	if err := p.addFinding(kept.ino); err != nil {
		return err
	}
	for r := range ranges.Cut(healStep) {
		err := p.inodes.ReadAround(f.File, r.Off, p.buf[:r.End-r.Off], func(b []byte, off int64) error {
			_, err := kept.WriteAt(b, off)
			return err
		})
		if err := env.First(err, ctx.Err()); err != nil {
			return err
		}
	}
	if err := p.env.Volume.Commit(); err != nil {
		return err
	}
	f.damage.kept = append(f.damage.kept, kept)
	p.env.Log.Warn("a file differs from its copy and is being healed: check the data device",
		"path", f.Path(), "offset", found.Offset, "device_offset", found.DeviceOffset, "kept", kept.name)
	return nil
}

func (p *patch) addFinding(kept format.Ino) error {
	records, err := p.dir.Sub(findingsDir)
	if err != nil {
		return err
	}
	p.record, err = p.env.Volume.Mknod(records, strconv.FormatUint(uint64(kept), 10), unix.S_IFREG|0o600, 0)
	if err != nil {
		return err
	}
	return state.WriteNote(p.env.Volume, p.record, findingNote, &p.found)
}

// finish records that all blocks are replaced, and commits that with them.
func (p *patch) finish() error {
	p.found.IsUnfinished = false
	err := state.WriteNote(p.env.Volume, p.record, findingNote, &p.found)
	return env.First(p.env.Volume.Commit(), env.IgnoreGone(err))
}

// publish moves the kept bytes to lost+found. It comes last, because a rename can block behind a
// program that waits for the file. If it fails, [Findings] still says where the bytes are.
func (r *Recaller) publish(d *damage) {
	for _, kept := range d.kept {
		dir, err := r.lostAndFound()
		if err == nil && dir != kept.dir && r.env.Volume.Rename(kept.dir, kept.name, dir, kept.name) == nil {
			_ = r.env.Volume.Commit()
		}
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
