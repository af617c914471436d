// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package auditlog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-json"
	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/format"
)

// clockSlack is how far the times of a file's lines may lie from those of its name and its inode.
const clockSlack = time.Minute

// errDamaged says that a file has a bad chunk, or has lost its data. Such a file is never joined or
// written to, since that would give its wrong bytes good checksums.
var errDamaged = errors.New("the file is damaged")

// contents returns the whole lines of a file. Its writer may be in the middle of a further one.
// With errDamaged come the lines that can be read unchecked.
func (l *Log) contents(dir format.Ino, f file) ([]byte, error) {
	b, err := l.env.Volume.ReadFile(dir, f.name, 2*maxFile)
	if errors.Is(err, unix.EIO) {
		b, err = l.damagedContents(f)
		err = cmp.Or(env.Ignore(err, unix.EIO), errDamaged)
	}
	return b[:bytes.LastIndexByte(b, '\n')+1], env.Wrap(err, "read %s", l.dir.Path(Dir, f.name))
}

// damagedContents reads a file with a bad chunk, which would otherwise hide the whole log. Readers
// pass over the lines that make no sense.
func (l *Log) damagedContents(f file) ([]byte, error) {
	b := make([]byte, min(f.size, 2*maxFile))
	off := 0
	for part := range slices.Chunk(b, 1<<20) {
		n, err := l.env.Volume.ReadUnchecked(f.ino, 0, int64(off), part)
		if err != nil {
			return b[:off], err
		}
		off += n
	}
	return b[:off], nil
}

func decode(line []byte) (e activity.Event, ok bool) {
	if json.Unmarshal(line, &e) != nil || e.Kind == "" {
		return e, false
	}
	if e.RawPath != nil {
		e.Path = string(e.RawPath)
	}
	return e, true
}

// cursor is a place in a file.
type cursor struct {
	event activity.Event
	rest  []byte
}

// advance reports whether the file has another event. It counts damaged lines as lost.
func (c *cursor) advance(lost *int64) bool {
	for len(c.rest) > 0 {
		line, rest, _ := bytes.Cut(c.rest, []byte("\n"))
		c.rest = rest
		var ok bool
		if c.event, ok = decode(line); ok {
			return true
		}
		*lost++
	}
	return false
}

// Read calls fn for the events from since up to, and without, until, in the order of their times. A
// zero time is no bound. It returns how many lines are known to be lost. Only the files whose times
// overlap are in memory together.
func (l *Log) Read(ctx context.Context, since, until time.Time, fn func(*activity.Event) error) (lost int64, _ error) {
	r := &reader{
		Log: l, since: since, until: until, listed: make(map[string]bool), opened: make(map[string]bool),
	}
	if err := r.list(); err != nil {
		return 0, err
	}
	for ctx.Err() == nil && len(r.open)+len(r.unread) > 0 {
		var first *cursor
		if len(r.open) > 0 {
			first = slices.MinFunc(r.open, func(x, y *cursor) int { return x.event.Time.Compare(y.event.Time) })
		}
		if len(r.unread) > 0 && (first == nil || !env.TimeOf(r.unread[0].name).After(first.event.Time)) {
			if err := r.openNext(); err != nil {
				return r.lost, err
			}
			continue
		}
		switch e := first.event; {
		case e.Time.Before(since) || r.isLate(e.Time):
		case e.Kind == activity.Lost:
			r.lost += e.Files
		default:
			if err := fn(&e); err != nil {
				return r.lost, err
			}
		}
		if !first.advance(&r.lost) {
			r.open = slices.DeleteFunc(r.open, func(c *cursor) bool { return c == first })
		}
	}
	return r.lost, ctx.Err()
}

// Damaged returns the paths of the damaged files that [Log.Read] has met. Their events may be wrong
// or missing.
func (l *Log) Damaged() (paths []string) {
	for path := range l.damaged.Range {
		paths = append(paths, path.(string))
	}
	slices.Sort(paths)
	return paths
}

// reader is one call of [Log.Read].
type reader struct {
	*Log
	since, until time.Time

	logDir format.Ino
	listed map[string]bool // the names that the directory has had
	opened map[string]bool // the files and parts whose events are taken
	unread []file          // by name, and a part before the file from which it was made
	open   []*cursor
	lost   int64
}

func (r *reader) isLate(t time.Time) bool { return !r.until.IsZero() && !t.Before(r.until) }

// list adds the files that are new in the directory.
func (r *reader) list() error {
	dir, list, err := r.files(r.listed)
	r.logDir = dir
	r.add(list)
	return err
}

// add queues the files that can have events of the period.
func (r *reader) add(list []file) {
	list = slices.DeleteFunc(list, func(f file) bool {
		begin, end := env.TimeOf(f.name), f.changed
		if strings.Contains(f.name, lostMark) {
			end = begin
		}
		return !end.IsZero() && end.Add(clockSlack).Before(r.since) || r.isLate(begin.Add(-clockSlack))
	})
	r.unread = append(list, r.unread...)
	slices.SortStableFunc(r.unread, compareNames)
}

// openNext takes the first of the unread files.
func (r *reader) openNext() (err error) {
	f := r.unread[0]
	r.unread[0] = file{} // frees the lines
	r.unread = r.unread[1:]
	if r.opened[f.name] {
		return nil
	}
	if _, count, isCount := strings.Cut(f.name, lostMark); isCount {
		n, _ := strconv.ParseInt(count, 10, 64)
		r.lost += n
	} else if f.ino != 0 {
		f.lines, err = r.contents(r.logDir, f)
		if errors.Is(err, errDamaged) {
			r.damaged.Store(r.dir.Path(Dir, f.name), nil)
			err = nil
		}
		switch {
		case env.IsGone(err): // it may be a part of a new joined file
			return r.list()
		case err != nil:
			return err
		case isJoined(f.name):
			r.add(partsOf(f.name, f.lines))
			return nil
		}
	}
	r.opened[f.name] = true
	if c := (&cursor{rest: f.lines}); c.advance(&r.lost) {
		r.open = append(r.open, c)
	}
	return nil
}

// ErasePaths takes the paths of deleted files out of the log, and blanks damaged lines. Each line
// keeps its length, so the writers can go on appending, and a kill spoils at most one line. If a
// file is damaged, it does the other files and then fails.
func (l *Log) ErasePaths(ctx context.Context) error {
	if err := l.Flush(); err != nil {
		return err
	}
	known := make(map[string]bool)
	var damage error
	dir, list, err := l.files(known)
	for err == nil {
		for _, f := range list {
			switch err := env.IgnoreGone(l.erasePathsOf(ctx, dir, f)); {
			case errors.Is(err, errDamaged):
				damage = fmt.Errorf("paths of deleted files may stay in the audit log: remove this file of it, "+
					"and purge again: %w", err)
			case err != nil:
				return env.Wrap(err, "erase the paths in %s", l.dir.Path(Dir, f.name))
			}
		}
		// A join may have read the paths before. It either loses its draft, or has made a new file.
		if _, err := l.removeDrafts(0); err != nil {
			return err
		}
		dir, list, err = l.files(known)
		list = slices.DeleteFunc(list, func(f file) bool { return !isJoined(f.name) })
		if len(list) == 0 {
			break
		}
	}
	return cmp.Or(err, damage)
}

func (l *Log) erasePathsOf(ctx context.Context, dir format.Ino, f file) error {
	b, err := l.contents(dir, f)
	if err != nil {
		return err
	}
	if hasChanged, err := l.erasePathsIn(ctx, b); err != nil || !hasChanged {
		return err
	}
	if err := l.env.Volume.WriteAt(f.ino, b, 0); err != nil || !f.isClosed {
		return err
	}
	return l.setChanged(f.ino, f.changed)
}

func (l *Log) erasePathsIn(ctx context.Context, b []byte) (hasChanged bool, _ error) {
	for line := range bytes.Lines(b) {
		line = line[:len(line)-1]
		e, isValid := decode(line)
		if isValid && e.Path == "" {
			continue
		}
		var erased []byte
		if isValid {
			exists, err := l.exists(e.Ino)
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return false, err
			}
			if exists {
				continue
			}
			e.Path = ""
			e.RawPath = nil
			erased, _ = json.Marshal(&e) // it was decoded, so it can be encoded
		}
		n := copy(line, erased)
		copy(line[n:], bytes.Repeat([]byte(" "), len(line)-n))
		hasChanged = true
	}
	return hasChanged, nil
}

func (l *Log) exists(ino format.Ino) (bool, error) {
	if ino == 0 {
		return false, nil
	}
	attrs, err := l.env.Volume.Peek(ino)
	return err == nil && attrs.Nlink > 0, env.IgnoreGone(err)
}
