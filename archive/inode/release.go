// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/policy"
	"scoutfs/base/text"
)

// This file decides whether the online data of a file may be freed, for the agent, for the commands
// and for the ioctl. See doc/reference/archiver.md#releases.

// trustedFor is how long after its last reading a copy may be the only one of a file.
const trustedFor = 24 * time.Hour

var (
	errNotReadBack = fmt.Errorf("none of its copies was read back from tape yet, try again later: %w", unix.EBUSY)
	errUnreadable  = fmt.Errorf("the last verification of its copies has failed: check their destinations, and run "+
		"'scoutfs archive verify': %w", text.Explained(unix.EIO))
)

// Evidence is what the caller of [File.CheckRelease] can find out without reading a copy. The last
// two methods are called only if their answers matter.
type Evidence interface {
	// Medium says what keeps a copy. It fails if the volume cannot rely on the destination, or if
	// the object is gone.
	Medium(*container.Copy) (destination.Medium, error)
	// IsReadBack reports whether a medium that verifies later has done that.
	IsReadBack(*container.Copy) (bool, error)
	// HasLostDevice reports whether the data device was replaced or erased, and the files are not
	// marked yet.
	HasLostDevice() bool
}

// Reading is a copy that must be read before a release.
type Reading struct {
	Copy *container.Copy
	Why  Reason
}

// Reason says why a copy must be read, and so what follows if it turns out to be cold.
type Reason int

// The reasons.
const (
	AskedByRule Reason = iota // a cold copy is fetched, and the release waits for it
	InDoubt                   // a cold copy keeps the file online
	OnlyCopy                  // a cold copy counts unread
)

// keeper is a copy that counts for a release.
type keeper struct {
	*container.Copy
	destination.Medium
}

// HasVerifiedCopy reports whether any destination has a good copy of the present data. No release
// is possible without one, under any policy.
func (f *File) HasVerifiedCopy() bool {
	return slices.ContainsFunc(f.Copies, func(c container.Copy) bool {
		return c.Version == f.Version && f.Trust(&c) == Verified
	})
}

// CheckRelease fails if the online data of a file must stay. Otherwise the data may be freed as
// soon as each of the readings has succeeded.
func (f *File) CheckRelease(p *policy.Policy, now time.Time, e Evidence) (readings []Reading, _ error) {
	if f.stateOfCopies() != Releasable {
		return nil, fmt.Errorf("it is %v, see 'scoutfs archive ls': %w", f.State(), text.Explained(unix.EBUSY))
	}
	age := func(c *container.Copy) time.Duration { return now.Sub(time.Unix(c.Verified, 0)).Abs() }
	var keepers []keeper
	for _, want := range f.Rule.Copies {
		c := f.CopyAt(want.To)
		m, err := e.Medium(c)
		switch limit := f.Rule.VerifyBeforeRelease; {
		case err != nil:
			return nil, err
		case limit != nil && (age(c) >= limit.Duration || f.IsUnreadable(c)):
			readings = append(readings, Reading{c, AskedByRule})
		case f.IsUnreadable(c) && m.IsCold: // a fetch costs money, and another copy may suffice
			continue
		case f.IsUnreadable(c):
			readings = append(readings, Reading{c, InDoubt})
		}
		m.VerifiesLater = m.VerifiesLater && !p.ReleasesBeforeReadBack()
		keepers = append(keepers, keeper{c, m})
	}
	if keepers == nil {
		return nil, errUnreadable
	}
	slices.SortStableFunc(keepers, func(x, y keeper) int { return cmp.Compare(x.cost(), y.cost()) })
	keepers, err := fromFirstDurable(keepers, e)
	if err != nil {
		return nil, err
	}

	best := keepers[0]
	isRead := func(k keeper) bool {
		return !k.VerifiesLater && slices.ContainsFunc(readings, func(r Reading) bool { return r.Copy == k.Copy })
	}
	isFresh := func(k keeper) bool { return !k.VerifiesLater && age(k.Copy) < trustedFor }
	why := OnlyCopy
	switch {
	case slices.ContainsFunc(keepers, isRead), f.Differs() && f.damage.IsLost:
		return readings, nil
	case f.Differs(): // a scrub can join the good parts of the data and of a damaged copy
		why = InDoubt
	case best.IsCold, slices.ContainsFunc(keepers, isFresh):
		return readings, nil
	default:
		others := slices.DeleteFunc(keepers[1:], func(k keeper) bool { return !k.IsApartFrom(best.Medium) })
		if _, err := fromFirstDurable(others, e); err == nil {
			return readings, nil
		}
	}
	isListed := slices.ContainsFunc(readings, func(r Reading) bool { return r.Copy == best.Copy })
	if isListed || e.HasLostDevice() {
		return readings, nil
	}
	return append(readings, Reading{best.Copy, why}), nil
}

// cost orders copies by the effort to confirm them.
func (k keeper) cost() int {
	switch {
	case k.VerifiesLater:
		return 2
	case k.IsCold:
		return 1
	}
	return 0
}

// fromFirstDurable leaves out the first copies, as far as they still wait for their read-back.
func fromFirstDurable(list []keeper, e Evidence) ([]keeper, error) {
	for i, k := range list {
		if !k.VerifiesLater {
			return list[i:], nil
		}
		if isRead, err := e.IsReadBack(k.Copy); isRead || err != nil {
			return list[i:], err
		}
	}
	return nil, errNotReadBack
}
