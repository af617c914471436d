// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/text"
	"scoutfs/format"
)

// ExplainNoEvents says why a query that has found nothing could not match. It returns nil if the
// query is sound, and no such event has happened. isSum says that it was for [Archive.SumLog].
func (a *Archive) ExplainNoEvents(ctx context.Context, q LogQuery, isSum bool) error {
	top := "."
	if q.Path != "" {
		var err error
		top, err = a.Env.Volume.Relative(q.Path)
		if err != nil {
			return err
		}
	}
	hasOnly := func(kinds []string) bool {
		isOther := func(kind string) bool { return !slices.Contains(kinds, kind) }
		return len(q.Kinds) > 0 && !slices.ContainsFunc(q.Kinds, isOther)
	}
	switch kinds := strings.Join(q.Kinds, " or "); {
	case isSum && hasOnly(controlKinds):
		return invalidf("events of the kind %s have no files or bytes to add up: leave out --by", kinds)
	case top != "." && hasOnly(kindsWithoutPath):
		return invalidf("events of the kind %s name no file: give the mount point as the path", kinds)
	case q.Destination != "" && hasOnly(kindsWithoutDestination):
		return invalidf("events of the kind %s name no destination: leave out --destination", kinds)
	case q.User != nil && hasOnly(kindsWithoutUser):
		return invalidf("events of the kind %s name no user: leave out --user", kinds)
	}
	if err := a.checkLogPeriod(q); err != nil {
		return err
	}
	if err := a.checkLogPath(ctx, top); err != nil || top == "." || !hasOnly([]string{activity.Verify}) {
		return err
	}
	return invalidf("no such verification has named this path or one below it, and the others name no file: give " +
		"the mount point as the path, or see 'scoutfs archive audit'")
}

func (a *Archive) checkLogPeriod(q LogQuery) error {
	keep, _ := a.Dir.Policy().LogLimits()
	now := a.Env.Now()
	cut, err := a.log.Cut()
	show := func(t time.Time) string { return t.Local().Format(time.DateTime) }
	switch {
	case keep == 0:
		return invalidf("the audit log is switched off: change keep under [log] in %s", a.PolicyFile())
	case q.Since.After(now):
		return invalidf("the period begins at %s, which is in the future: give an earlier --since", show(q.Since))
	case q.Until.IsZero():
	case q.Until.Before(now.Add(-keep)):
		return invalidf("the period ends before %s, and the log keeps no older events: see keep under [log] in the "+
			"policy", show(now.Add(-keep)))
	case q.Until.Before(cut):
		return invalidf("the size limit has removed the events up to %s from the log: see size under [log] in the "+
			"policy", show(cut))
	}
	return err
}

// checkLogPath refuses a path that neither the volume nor the log has.
func (a *Archive) checkLogPath(ctx context.Context, top string) error {
	if top == "." {
		return nil
	}
	ino := format.Ino(format.RootIno)
	for name := range strings.SplitSeq(top, "/") {
		st, err := a.Env.Volume.Lookup(ino, name)
		if err == nil {
			ino = st.Ino
			continue
		}
		if !env.Is(err, unix.ENOENT, unix.ENOTDIR) {
			return env.Wrap(err, "look up %s", text.SafeName(top))
		}
		if has, err := a.logHas(ctx, func(e *Event) bool { return inode.IsBelow(e.Path, top) }); has || err != nil {
			return err
		}
		return fmt.Errorf("neither the volume nor the log has the path '%s': check its spelling: %w",
			text.SafeName(top), text.Explained(unix.ENOENT))
	}
	return nil
}

// checkLogDestination refuses a destination that neither the policy nor the log knows.
func (a *Archive) checkLogDestination(ctx context.Context, name string) error {
	known := slices.Concat(a.Dir.Policy().Names(), a.Destinations.Sources())
	if name == "" || slices.Contains(known, name) {
		return nil
	}
	if has, err := a.logHas(ctx, func(e *Event) bool { return e.Destination == name }); has || err != nil {
		return err
	}
	return invalidf("neither the policy nor the log has the destination '%s': name one of %s", text.SafeName(name),
		strings.Join(known, ", "))
}

// DamagedLogFiles returns the damaged files that the queries so far have read. Their events may be
// wrong or missing.
func (a *Archive) DamagedLogFiles() []string { return a.log.Damaged() }

var errFoundEvent = errors.New("the log has such an event")

// logHas searches the events of all times.
func (a *Archive) logHas(ctx context.Context, matches func(*Event) bool) (bool, error) {
	_, err := a.log.Read(ctx, time.Time{}, time.Time{}, func(e *Event) error {
		if matches(e) {
			return errFoundEvent
		}
		return nil
	})
	return errors.Is(err, errFoundEvent), env.Ignore(err, errFoundEvent)
}
