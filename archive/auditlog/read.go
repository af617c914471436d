// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package auditlog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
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

// contents returns the whole lines of a file. Its writer may be in the middle of a further one.
func (l *Log) contents(dir format.Ino, f file) ([]byte, error) {
	b, err := l.env.Volume.ReadFile(dir, f.name, 2*maxFile)
	if errors.Is(err, unix.EIO) {
		b, err = l.damagedContents(f)
	}
	return b[:bytes.LastIndexByte(b, '\n')+1], env.Wrap(env.IgnoreGone(err), "read %s", l.dir.Path(Dir, f.name))
}

// damagedContents reads a file with a bad chunk, which would otherwise hide the whole log. Readers
// pass over the lines that make no sense.
func (l *Log) damagedContents(f file) ([]byte, error) {
	b := make([]byte, min(f.size, 2*maxFile))
	off := 0
	for part := range slices.Chunk(b, 1<<20) {
		n, err := l.env.Volume.ReadUnchecked(f.ino, 0, int64(off), part)
		if err != nil {
			return nil, err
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
	dir, unread, err := l.files()
	if err != nil {
		return 0, err
	}
	isLate := func(t time.Time) bool { return !until.IsZero() && !t.Before(until) }
	unread = slices.DeleteFunc(unread, func(f file) bool {
		return f.changed.Add(clockSlack).Before(since) || isLate(env.TimeOf(f.name).Add(-clockSlack))
	})
	var open []*cursor
	for ctx.Err() == nil && len(open)+len(unread) > 0 {
		var first *cursor
		if len(open) > 0 {
			first = slices.MinFunc(open, func(x, y *cursor) int { return x.event.Time.Compare(y.event.Time) })
		}
		if len(unread) > 0 && (first == nil || !env.TimeOf(unread[0].name).After(first.event.Time)) {
			c, err := l.open(dir, unread[0], &lost)
			if err != nil {
				return lost, err
			}
			if c != nil {
				open = append(open, c)
			}
			unread = unread[1:]
			continue
		}
		switch e := first.event; {
		case e.Time.Before(since) || isLate(e.Time):
		case e.Kind == activity.Lost:
			lost += e.Files
		default:
			if err := fn(&e); err != nil {
				return lost, err
			}
		}
		if !first.advance(&lost) {
			open = slices.DeleteFunc(open, func(c *cursor) bool { return c == first })
		}
	}
	return lost, ctx.Err()
}

// open returns nil for a file without events.
func (l *Log) open(dir format.Ino, f file, lost *int64) (*cursor, error) {
	if _, count, isCount := strings.Cut(f.name, lostMark); isCount {
		n, _ := strconv.ParseInt(count, 10, 64)
		*lost += n
		return nil, nil
	}
	b, err := l.contents(dir, f)
	c := &cursor{rest: b}
	if !c.advance(lost) {
		return nil, err
	}
	return c, err
}

// ErasePaths takes the paths of deleted files out of the log, and blanks damaged lines. Each line
// keeps its length, so the writers can go on appending, and a kill spoils at most one line.
func (l *Log) ErasePaths(ctx context.Context) error {
	if err := l.Flush(); err != nil {
		return err
	}
	dir, list, err := l.files()
	if err != nil {
		return err
	}
	for _, f := range list {
		b, err := l.contents(dir, f)
		if err != nil {
			return err
		}
		hasChanged, err := l.erasePathsIn(ctx, b)
		if err == nil && hasChanged {
			err = env.IgnoreGone(l.env.Volume.WriteAt(f.ino, b, 0))
		}
		if err != nil {
			return env.Wrap(err, "erase the paths in %s", l.dir.Path(Dir, f.name))
		}
	}
	return nil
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
