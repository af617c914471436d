// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package restore makes inodes again from what destinations know: all of a lost volume, or deleted
// ones.
//
// It runs as root among directories that users own and may change at any time. So it names each
// directory by its inode, and puts a file only where no other user can reach it than before.
package restore

import (
	"context"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/archive/state"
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

// builder is what a restore and an undelete share.
type builder struct {
	*Restorer
	*maker.Maker
	timeline *catalog.Timeline

	user      *User      // nil for root
	allowance *allowance // nil until a user makes an inode

	flag    format.Ino                  // the flag file of an undelete, which a repack removes to stop a batch
	planned map[maker.SpotKey]*occupant // nil except in a dry run
	isExact bool                        // another version of a file is another file
	made    []string                    // the paths of what an undelete has made
	mixed   int64                       // the failures that only name a mixed file
}

func (m *Restorer) newBuilder(ctx context.Context, tl *catalog.Timeline, r *env.Report) *builder {
	b := &builder{Restorer: m, timeline: tl}
	timelineErr := func() error { return b.timeline.Err() } // an undelete has one for each branch
	b.Maker = maker.New(ctx, m.env, m.state, m.worker, m.inodes, r, timelineErr)
	return b
}

func (b *builder) count(e *container.Entry) {
	b.env.Count(b.Report, e.Size)
	if !maker.IsDir(e) {
		b.env.Meter.Finish(0, 0, 0) // the data stays offline
	}
}

func (b *builder) done(e *container.Entry, at maker.Spot) {
	var ino format.Ino
	if b.planned == nil && !maker.IsDir(e) {
		st, _ := b.env.Volume.Lookup(at.Dir.Ino, at.Name) // the user may have moved it already
		ino = st.Ino
	}
	b.undeleted(e, at, ino)
}

func (b *builder) doneInBatch(q *maker.Queued) { b.undeleted(&q.Entry, q.At, q.Ino) }

// undeleted tells the report, the caller and the audit log of an inode that is back.
func (b *builder) undeleted(e *container.Entry, at maker.Spot, ino format.Ino) {
	b.count(e)
	b.made = append(b.made, at.Path())
	if b.planned != nil || maker.IsDir(e) {
		return
	}
	cause := activity.Command(0)
	if b.user != nil {
		cause = activity.Command(b.user.UID)
	}
	b.env.Record(activity.WithCause(b.Ctx, cause), activity.Event{
		Kind: activity.Undelete, Owner: new(e.UID), Group: new(e.GID), Project: e.Project, Ino: ino,
		Path: at.Path(), Files: 1, Bytes: e.Size,
	})
}

// isMadeFrom reports whether an earlier run has made an inode from e. Only root can set crtime.
func (b *builder) isMadeFrom(o *occupant, e *container.Entry) bool {
	if o.ino == 0 || o.Mode&unix.S_IFMT != e.Type() || o.UID != e.UID {
		return false
	}
	attrs, err := b.env.Volume.Attrs(o.ino)
	if b.isExact && e.Type() == unix.S_IFREG && (attrs.Size != e.Size || e.HasData() && attrs.Version != e.Version ||
		(o.ino != e.Ino || b.timeline.IsAbandoned()) && attrs.Mtime != e.Mtime) {
		return false
	}
	if e.Type() == unix.S_IFREG || maker.IsDir(e) {
		return err == nil && attrs.Crtime == e.Crtime
	}
	return err == nil && attrs.Mtime == e.Mtime
}

// survey sorts out the names of a file. ino is its inode if an earlier run has made it.
func (b *builder) survey(e *container.Entry, names []maker.Spot) (ino format.Ino, free, taken []maker.Spot) {
	for _, at := range names {
		switch o, err := b.look(at); {
		case err != nil:
			b.Fail("cannot look up a name", at.Path(), err)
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
func (b *builder) makeFile(e *container.Entry, ino format.Ino, free []maker.Spot, isHarmless bool) error {
	if ino == 0 {
		isOlder, err := b.timeline.ChooseVersion(b.Ctx, e)
		if err != nil {
			return err
		}
		var dropped []string
		mode := e.Mode & 0o7777
		if isHarmless {
			dropped = maker.DropPrivileges(e)
		}
		if ino, err = b.put(e, free[0], nil); err != nil {
			return err
		}
		if isOlder {
			b.Warn("a file has older contents: its last change was not copied; tell its owner", free[0].Path())
		}
		if dropped != nil {
			b.Warn("a file comes back without its "+strings.Join(dropped, " and ")+": add them again if it is safe",
				free[0].Path(), "old_mode", octal(mode))
		}
		free = free[1:]
	}
	for _, at := range free {
		if err := b.user.mayUse(b.env.Volume, at.Dir.Ino, unix.W_OK|unix.X_OK); err != nil {
			b.Fail("cannot make a hard link", at.Path(), err)
		} else if b.planned != nil {
			b.planned[at.Key()] = &occupant{Access: maker.AccessOf(e)}
		} else if err := b.env.Volume.Link(ino, at.Dir.Ino, at.Name); err != nil {
			b.Fail("cannot make a hard link", at.Path(), err)
		}
	}
	if b.planned != nil || b.user != nil {
		return nil
	}
	return b.retain(ino, e)
}

func octal(mode uint32) string { return strconv.FormatUint(uint64(mode), 8) }

// setTimes gives a directory its times again, after its entries were made.
func (b *builder) setTimes(d *maker.Dir, e *container.Entry) {
	if b.user != nil {
		if st, err := b.env.Volume.Stat(d.Ino); err != nil || st.UID != b.user.UID {
			return
		}
	}
	if err := env.IgnoreGone(b.env.Volume.SetTimes(d.Ino, e.Atime, e.Mtime)); err != nil {
		b.Fail("cannot set the times of a directory", d.Path, err)
	}
}

// retain comes last, since a file under retention cannot get names. It can be repeated.
func (b *builder) retain(ino format.Ino, e *container.Entry) error {
	v := b.env.Volume
	if !e.Retention {
		return nil
	}
	if attrs, err := v.Attrs(ino); err != nil || attrs.Retention {
		return err
	}
	x := format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention}
	return env.Wrap(v.SetAttrX(ino, x), "set retention")
}

// shortcut returns nil for an inode that must take the long way. parent may be nil.
func (b *builder) shortcut(e container.Entry, parent *maker.Dir) *maker.Queued {
	isDryRun := b.planned != nil
	if parent == nil || isDryRun || len(e.Links) != 1 || e.Retention || !maker.IsPlain(&e) || b.IsFirstWithData(&e) {
		return nil
	}
	at, err := maker.SpotIn(parent, baseOf(e.Links[0]))
	if err != nil {
		return nil
	}
	if isOlder, err := b.timeline.ChooseVersion(b.Ctx, &e); isOlder || err != nil || inode.IsMixed(&e) {
		return nil
	}
	return maker.NewQueued(&e, at)
}
