// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package restore makes inodes again from what destinations know: all of a lost volume, or deleted
// ones. It also makes those of an import.
//
// It runs as root among directories that users own and may change at any time. So it names each
// directory by its inode, and puts a file only where no other user can reach it than before.
package restore

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
)

// Restorer makes inodes as one worker.
type Restorer struct {
	env          *env.Env
	state        *state.Dir
	worker       *state.Worker
	destinations *destination.Set
	inodes       *inode.Table
}

// New returns the restorer of a worker.
func New(e *env.Env, dir *state.Dir, w *state.Worker, destinations *destination.Set, inodes *inode.Table) *Restorer {
	return &Restorer{e, dir, w, destinations, inodes}
}

// builder is what a restore, an undelete and an import share.
type builder struct {
	*Restorer
	ctx      context.Context
	timeline *catalog.Timeline
	report   *env.Report
	root     *dir
	prefix   string   // the start of the paths in messages
	voice    *env.Env // logs the messages about files, to the user who has asked if there is one

	user      *User      // nil for root
	allowance *allowance // nil until a user makes an inode

	isStill func() error          // fails if a repack may have begun; nil if none can
	flag    format.Ino            // the flag file of an undelete; a repack removes it, and so stops a batch on its way
	planned map[spotKey]*occupant // nil except in a dry run
	fatal   error                 // would make all other inodes fail too
	isExact bool                  // another version of a file is another file
	made    []string              // the paths of what an undelete has made

	batch    batch
	last     format.Ino // the greatest inode number that the note "restored" is known to cover
	newest   format.Ino // the highest number that a file with data has got
	prepared int
	home     format.Ino // the directory of this worker
	homeSeen time.Time
}

func (m *Restorer) newBuilder(ctx context.Context, tl *catalog.Timeline, r *env.Report) *builder {
	return &builder{
		Restorer: m, ctx: ctx, timeline: tl, report: r, root: &dir{ino: format.RootIno, path: "."}, voice: m.env,
		batch: batch{names: make(map[batchName]bool)},
	}
}

// stopped returns why no more inodes can be made.
func (b *builder) stopped() error { return env.First(b.ctx.Err(), b.fatal, b.timeline.Err()) }

// mayPublish must precede each rename that gives objects a new file. A repack does not see a file
// that is being prepared, and would delete its objects.
func (b *builder) mayPublish() error {
	if b.isStill != nil && b.fatal == nil {
		b.fatal = b.isStill()
	}
	return b.stopped()
}

func (b *builder) shown(path string) string {
	if b.prefix == "" {
		return path
	}
	return filepath.Join(b.prefix, path)
}

func (b *builder) warn(msg, path string, args ...any) {
	b.voice.Log.Warn(msg, append([]any{"path", b.shown(path)}, args...)...)
}

func (b *builder) fail(msg, path string, err error) {
	if b.stopped() != nil {
		return
	}
	b.voice.Fail(b.report, msg, b.shown(path), err)
	if env.Is(err, unix.ENOSPC, unix.ENOTCONN, unix.EROFS) {
		b.fatal = err
	}
}

func (b *builder) count(e *container.Entry) {
	b.env.Count(b.report, e.Size)
	b.env.Progress(e.Size)
}

func (b *builder) done(e *container.Entry, at spot) {
	b.count(e)
	b.made = append(b.made, at.path())
}

func (b *builder) doneInBatch(q *queued) { b.done(&q.entry, q.at) }

// isMadeFrom reports whether an earlier run has made an inode from e. Only root can set crtime.
func (b *builder) isMadeFrom(o *occupant, e *container.Entry) bool {
	if o.ino == 0 || o.mode&unix.S_IFMT != e.Type() || o.uid != e.UID {
		return false
	}
	attrs, err := b.env.Volume.Attrs(o.ino)
	if b.isExact && e.Type() == unix.S_IFREG && (attrs.Size != e.Size || e.HasData() && attrs.Version != e.Version ||
		(o.ino != e.Ino || b.timeline.IsAbandoned()) && attrs.Mtime != e.Mtime) {
		return false
	}
	if e.Type() == unix.S_IFREG || isDir(e) {
		return err == nil && attrs.Crtime == e.Crtime
	}
	return err == nil && attrs.Mtime == e.Mtime
}

// survey sorts out the names of a file. ino is its inode if an earlier run has made it.
func (b *builder) survey(e *container.Entry, names []spot) (ino format.Ino, free, taken []spot) {
	for _, at := range names {
		switch o, err := b.look(at); {
		case err != nil:
			b.fail("cannot look up a name", at.path(), err)
		case o == nil:
			free = append(free, at)
		case o.ino != 0 && o.ino == ino:
		case ino == 0 && b.isMadeFrom(o, e):
			ino = o.ino
		default:
			taken = append(taken, at)
		}
	}
	return ino, free, taken
}

// makeFile gives free names to an inode that is not a directory, and makes it first if ino is 0.
// Its data is released. With isHarmless it loses its privileges.
func (b *builder) makeFile(e *container.Entry, ino format.Ino, free []spot, isHarmless bool) error {
	if ino == 0 {
		isOlder, err := b.timeline.ChooseVersion(b.ctx, e)
		if err != nil {
			return err
		}
		var dropped []string
		mode := e.Mode & 0o7777
		if isHarmless {
			dropped = dropPrivileges(e)
		}
		if ino, err = b.put(e, free[0], nil); err != nil {
			return err
		}
		if isOlder {
			b.warn("a file has older contents: its last change was not copied; tell its owner", free[0].path())
		}
		if dropped != nil {
			b.warn("a file comes back without its "+strings.Join(dropped, " and ")+": add them again if it is safe",
				free[0].path(), "old_mode", octal(mode))
		}
		free = free[1:]
	}
	for _, at := range free {
		if err := b.user.mayUse(b.env.Volume, at.dir.ino, unix.W_OK|unix.X_OK); err != nil {
			b.fail("cannot make a hard link", at.path(), err)
		} else if b.planned != nil {
			b.planned[at.key()] = &occupant{access: accessOf(e)}
		} else if err := b.env.Volume.Link(ino, at.dir.ino, at.name); err != nil {
			b.fail("cannot make a hard link", at.path(), err)
		}
	}
	if b.planned != nil || b.user != nil {
		return nil
	}
	return b.retain(ino, e)
}

func octal(mode uint32) string { return strconv.FormatUint(uint64(mode), 8) }

// setTimes gives a directory its times again, after its entries were made.
func (b *builder) setTimes(d *dir, e *container.Entry) {
	if b.user != nil {
		if st, err := b.env.Volume.Stat(d.ino); err != nil || st.UID != b.user.UID {
			return
		}
	}
	if err := env.IgnoreGone(b.env.Volume.SetTimes(d.ino, e.Atime, e.Mtime)); err != nil {
		b.fail("cannot set the times of a directory", d.path, err)
	}
}
