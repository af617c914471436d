// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package hold

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/format"
)

// Apply gives each inode of a tree the flag. A directory gets it before it is read, so no entry can
// escape the walk.
func (m *Holder) Apply(ctx context.Context, top format.Ino) error {
	v := m.Env.Volume
	st, err := v.Stat(top)
	if err != nil {
		return err
	}
	failed := m.Report.Failed
	w := &walk{Holder: m, change: fmt.Sprint("+", top), batch: []client.DirEntry{{Ino: top, Type: st.Type()}}}
	if err := w.flush(ctx); err != nil {
		return err
	}
	if m.Report.Failed == failed {
		if err := checkFlag(v, top); err != nil {
			return err
		}
	}
	err = w.descend(ctx)
	hasFailures := m.Report.Failed > failed
	if hasFailures { // an earlier walk may have left the mark
		err = env.First(err, env.Ignore(v.RemoveHidden(top, inode.AppliedMark), unix.ENODATA))
	}
	if err != nil || hasFailures {
		return env.First(err, v.Commit())
	}
	if err := v.SetHidden(top, inode.AppliedMark, "", 0); err != nil {
		return err
	}
	return v.Commit()
}

// checkFlag notices a daemon that stores the xattr and knows nothing of it.
func checkFlag(v env.Volume, top format.Ino) error {
	attrs, err := v.Peek(top)
	if err != nil || attrs.Retention {
		return err
	}
	_ = v.RemoveHidden(top, format.HeldName) // otherwise it means nothing
	return fmt.Errorf("the daemon of this mount is too old for holds: run 'scoutfs upgrade': %w",
		text.Explained(unix.EOPNOTSUPP))
}

// free takes a hold off all inodes that have it.
func (m *Holder) free(ctx context.Context, top format.Ino) error {
	v := m.Env.Volume
	if err := env.Ignore(v.RemoveHidden(top, inode.AppliedMark), unix.ENODATA); err != nil {
		return err
	}
	if err := v.Commit(); err != nil {
		return err
	}
	w := &walk{Holder: m, change: fmt.Sprint("-", top)}
	err := v.Search(format.HeldName, func(inos []format.Ino) error {
		for _, ino := range inos {
			if err := w.add(ctx, client.DirEntry{Ino: ino}); err != nil {
				return err
			}
		}
		return nil
	})
	return env.First(err, w.flush(ctx))
}

// walk makes one change to the holds of many inodes, with one request for each batch.
type walk struct {
	*Holder
	change string // a value of [format.HeldName]
	batch  []client.DirEntry
	dirs   []format.Ino // changed, and not read yet
}

func (w *walk) descend(ctx context.Context) error {
	for len(w.dirs) > 0 {
		dir := w.dirs[len(w.dirs)-1]
		w.dirs = w.dirs[:len(w.dirs)-1]
		var stopped error
		err := w.Env.Volume.ReadDir(dir, func(e client.DirEntry) error {
			stopped = w.add(ctx, e)
			return stopped
		})
		if stopped == nil && err != nil {
			w.fail(dir, err)
		}
		if stopped == nil && len(w.dirs) == 0 {
			stopped = w.flush(ctx)
		}
		if stopped != nil {
			return stopped
		}
	}
	return nil
}

func (w *walk) add(ctx context.Context, e client.DirEntry) error {
	if e.Ino != w.State {
		w.batch = append(w.batch, e)
	}
	if len(w.batch) < env.MaxTogether {
		return nil
	}
	return w.flush(ctx)
}

// flush fails only if the other inodes would fail too.
func (w *walk) flush(ctx context.Context) error {
	batch, errs := w.batch, make([]error, len(w.batch))
	w.batch = nil
	env.Together(w.Env.Volume, batch, func(v env.Volume, i int, e client.DirEntry) {
		errs[i] = v.SetHidden(e.Ino, format.HeldName, w.change, 0)
	})
	for i, e := range batch {
		switch err := errs[i]; {
		case env.Is(err, unix.ENOSPC, unix.EROFS, unix.ENOTCONN):
			return err
		case env.IsGone(err):
			continue
		case err != nil:
			w.fail(e.Ino, err)
		default:
			w.Env.Count(w.Report, 0)
		}
		if e.Type == unix.S_IFDIR {
			w.dirs = append(w.dirs, e.Ino)
		}
	}
	return ctx.Err()
}

func (w *walk) fail(ino format.Ino, err error) {
	path, pathErr := w.Env.Volume.Path(ino)
	if pathErr != nil {
		path = fmt.Sprint("inode ", ino)
	}
	w.Env.Fail(w.Report, "cannot change the hold of a file", path, err)
}
