// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package auditlog keeps the events of all archivers of a volume as files of JSON lines in the
// state directory. Each process appends to a file of its own, so no writer waits for another one.
// The name of a file begins with a time that is not later than that of its first line.
// Small files are joined later, as join.go describes.
package auditlog

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
)

const (
	// Dir is the directory of the files, in the state directory.
	Dir    = "log"
	suffix = ".jsonl"
	// lostMark and a number end the name of an empty file, which counts the lines that a process
	// could not write before it exited.
	lostMark = ".lost-"

	// A file ends after so many bytes, or after a day. The log loses whole files, the oldest first.
	maxFile  = 8 << 20
	fileTime = 24 * time.Hour
	// closedMode is the mode of a file to which its writer adds nothing more.
	closedMode = 0o400
	// deviceShare says that the log takes at most a hundredth of the data device.
	deviceShare = 100
	// spareSpace is how many free bytes the log leaves to recalls. Its writes then need not wait
	// for space either.
	spareSpace = 8 << 20
)

// Log is the audit log as one process uses it.
type Log struct {
	env *env.Env
	dir *state.Dir

	damaged sync.Map // see [Log.Damaged]

	writing env.Lock // guards the rest
	file    format.Ino
	size    int64
	began   time.Time
}

// New returns the log of an archive.
func New(e *env.Env, dir *state.Dir) *Log { return &Log{env: e, dir: dir, writing: env.NewLock(1)} }

// Flush writes the pending events. After a failure they stay pending.
func (l *Log) Flush() error {
	defer l.writing.Acquire()()
	if err := l.writePending(); err != nil {
		return env.Wrap(err, "write to %s", l.dir.Path(Dir))
	}
	if lost := l.env.Events.TakeLost(); lost > 0 {
		l.env.Events.Add(activity.Event{Time: l.env.Now(), Kind: activity.Lost, Host: l.env.Process.Host, Files: lost})
	}
	return nil
}

// Close is the last [Log.Flush] of a command, after which a further event begins a new file.
// If it fails, it counts the events as lost, in a way that needs no data block.
func (l *Log) Close() {
	err := l.Flush()
	if err == nil {
		err = l.Flush() // the count of lost events
	}
	defer l.writing.Acquire()()
	l.closeFile()
	if err == nil {
		return
	}
	lines, _ := l.env.Events.Pending()
	l.env.Events.Discard(len(lines))
	lost := int64(bytes.Count(lines, []byte("\n"))) + l.env.Events.TakeLost()
	l.env.Log.Warn("the audit log lacks the last events of this process", "lines", lost, "err", err)
	_, _ = l.create(fmt.Sprint(l.env.NewID(), lostMark, lost)) // the warning is all that is left then
}

// closeFile allows other processes to join the present file. The caller holds l.writing.
func (l *Log) closeFile() {
	if l.file != 0 {
		_ = l.env.Volume.Chmod(l.file, closedMode) // otherwise it counts as closed after a day
		l.file = 0
	}
}

func (l *Log) writePending() error {
	lines, since := l.env.Events.Pending()
	if len(lines) == 0 {
		return nil
	}
	if keep, _ := l.dir.Policy().LogLimits(); keep == 0 {
		l.env.Events.Discard(len(lines))
		return nil
	}
	space, err := l.env.Volume.Space()
	if err != nil {
		return err
	}
	if space.Total-space.Used < spareSpace+int64(len(lines)) {
		return unix.ENOSPC
	}
	fileLimit := l.fileLimit(space.Total)
	for len(lines) > 0 {
		if err := l.rotate(since, fileLimit); err != nil {
			return err
		}
		n := min(int64(len(lines)), fileLimit-l.size) - 1
		n += int64(bytes.IndexByte(lines[n:], '\n')) + 1
		// The next attempt overwrites what a failed one has left.
		err := l.env.Volume.WriteAt(l.file, lines[:n], l.size)
		if env.IsGone(err) {
			l.file = 0
		}
		if err != nil {
			return err
		}
		l.size += n
		l.env.Events.Discard(int(n))
		lines = lines[n:]
	}
	return nil
}

// limit returns the bytes of the whole log.
func (l *Log) limit(device int64) int64 {
	_, size := l.dir.Policy().LogLimits()
	return max(min(size, device/deviceShare), 8*smallFile)
}

// fileLimit returns the bytes after which a file ends.
func (l *Log) fileLimit(device int64) int64 { return min(maxFile, l.limit(device)/8) }

// rotate begins a new file if there is none, or if the present one is full or old.
func (l *Log) rotate(since time.Time, fileLimit int64) (err error) {
	if l.file != 0 && l.size < fileLimit && l.env.Since(l.began).Abs() < fileTime {
		return nil
	}
	if l.file != 0 {
		l.closeFile()
		if err := l.trim(); err != nil {
			return err
		}
	}
	l.size = 0
	l.began = l.env.Now()
	l.file, err = l.create(env.IDAt(since) + "-" + env.RandomName() + suffix)
	if err != nil {
		l.file = 0
	}
	return err
}

func (l *Log) create(name string) (format.Ino, error) {
	if err := l.dir.Check(); err != nil { // users might read a directory that fails it
		return 0, err
	}
	dir, err := l.dir.Sub(Dir)
	if err != nil {
		return 0, err
	}
	return l.env.Volume.Mknod(dir, name, unix.S_IFREG|0o600, 0)
}

// file is a file of the log, or a part of a joined file.
type file struct {
	name     string
	ino      format.Ino // 0 for a part
	size     int64
	changed  time.Time
	isClosed bool   // no process appends to it any more
	lines    []byte // the contents of a part
}

func compareNames(x, y file) int { return cmp.Compare(x.name, y.name) }

// files returns the files by the order of their names. It leaves out the names in known, which may
// be nil, and adds the others to it.
func (l *Log) files(known map[string]bool) (dir format.Ino, list []file, _ error) {
	if known == nil {
		known = make(map[string]bool)
	}
	// A file that vanishes may have gone into a joined file, which only the next listing has.
	for hasVanished := true; hasVanished; {
		hasVanished = false
		ino, entries, err := l.dir.List(Dir)
		if err != nil {
			return 0, nil, err
		}
		dir = ino
		for _, e := range entries {
			if known[e.Name] || env.TimeOf(e.Name).IsZero() {
				continue
			}
			known[e.Name] = true
			switch st, err := l.env.Volume.Stat(e.Ino); {
			case env.IsGone(err):
				hasVanished = true
			case err != nil:
				return 0, nil, env.Wrap(err, "read %s", l.dir.Path(Dir, e.Name))
			case st.Type() == unix.S_IFREG:
				f := file{name: e.Name, ino: e.Ino, size: int64(st.Size), changed: st.Modified()}
				// A killed writer sets no mode, and neither does one of release 0.7.
				f.isClosed = st.Mode&0o777 == closedMode || strings.Contains(f.name, lostMark) ||
					l.env.Since(f.changed) > fileTime+time.Hour
				list = append(list, f)
			}
		}
	}
	slices.SortFunc(list, compareNames)
	return dir, list, nil
}

func (l *Log) remove(dir format.Ino, name string) error {
	return env.Wrap(env.IgnoreGone(l.env.Volume.Remove(dir, name)), "remove %s", l.dir.Path(Dir, name))
}

// setChanged sets the time from which the age of a file counts.
func (l *Log) setChanged(ino format.Ino, t time.Time) error {
	at := client.Time{t.Unix(), int64(t.Nanosecond())}
	return l.env.Volume.SetTimes(ino, at, at)
}
