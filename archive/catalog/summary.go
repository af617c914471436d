// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/client/quota"
	"scoutfs/format"
)

// Summary describes a dump. Its object also has [Lists], which are too long for memory. Summaries
// of release 0.2 lack the fields after Policy.
type Summary struct {
	ID         string        `json:"id"`
	Generation container.Sum `json:"fsid"`
	Seq        uint64        `json:"seq"`   // stable at its start
	Start      time.Time     `json:"start"` // the clock may be wrong, so this time orders nothing
	Entries    int64         `json:"entries"`
	Missing    int64         `json:"missing"` // failures to read an inode or a range of inodes
	Policy     string        `json:"policy"`

	// Uptime is of the writer's host at the end of the dump. It tells a repack the age of the dump
	// even if the time of day has jumped. Summaries of release 0.2 lack it.
	Uptime env.Uptime `json:"uptime,omitzero"`

	// Unreadable has the numbers of all inodes that the dump may lack because they could not be
	// read. A restore takes these from older dumps, back to one that could read them, and from the
	// objects which that dump does not cover. Missing is above 0 if there are any.
	Unreadable []Range `json:"unreadable,omitempty"`

	// HasEarlier says that each destination had a dump already. If this dump is now the oldest, a
	// repack has given up what was deleted before it, so an undelete need not read the objects
	// that it covers.
	HasEarlier bool `json:"has_earlier,omitempty"`

	// End is when the last inode was read. An entry from a view has Start as its time, although it
	// may show any change before End.
	End time.Time `json:"end,omitzero"`

	// Projects has the limits of projects. Summaries of releases up to 0.3 lack it.
	Projects []quota.Saved `json:"projects,omitempty"`
	// Archive is the name in the markers. Those releases do not write it either.
	Archive string `json:"archive,omitempty"`
	// Follows has the dumps of other generations that are older than this one, although a wrong
	// clock has given them later IDs. A repack can leave any of them as the last of its generation.
	Follows []string `json:"follows,omitempty"`

	covers      []string // the destinations in [Lists.Covered]; nil in a dump of release 0.2
	isBrief     bool     // the timeline has not read the dump's lists
	isNamedOnly bool     // it has only the fields that [summaryInID] sets
}

// summaryInID returns what the ID of a dump says of it, or nil if it says nothing.
func summaryInID(id string) *Summary {
	generation, seq := destination.ParseDumpID(id)
	if generation == 0 {
		return nil
	}
	return &Summary{
		ID: id, Generation: generation, Seq: seq, Start: env.TimeOf(id), isBrief: true, isNamedOnly: true,
	}
}

// Covers reports whether the dump says which objects of a destination it covers.
func (s *Summary) Covers(name string) bool { return slices.Contains(s.covers, name) }

// finished returns the end of a dump, or its start if the end is not known.
func (s *Summary) finished() time.Time {
	if s.End.After(s.Start) {
		return s.End
	}
	return s.Start
}

// Range is the inode numbers from First to Last, with both.
type Range struct {
	First format.Ino `json:"first"`
	Last  format.Ino `json:"last"`
}

// AddUnreadable notes one failure to read inodes. Calls must come in the order of the numbers.
func (s *Summary) AddUnreadable(first, last format.Ino) {
	s.Missing++
	if n := len(s.Unreadable) - 1; n >= 0 && first <= s.Unreadable[n].Last+1 {
		s.Unreadable[n].Last = max(s.Unreadable[n].Last, last)
		return
	}
	s.Unreadable = append(s.Unreadable, Range{first, last})
}

// MayLack reports whether the dump may lack an inode that existed. A dump of release 0.2 does
// not say which inodes it could not read.
func (s *Summary) MayLack(ino format.Ino) bool {
	if len(s.Unreadable) == 0 {
		return s.Missing > 0
	}
	i, _ := slices.BinarySearchFunc(s.Unreadable, ino, func(r Range, ino format.Ino) int {
		return cmp.Compare(r.Last, ino)
	})
	return i < len(s.Unreadable) && s.Unreadable[i].First <= ino
}

// IsValid reports whether a summary that was decoded makes sense.
func (s *Summary) IsValid() bool {
	for i, r := range s.Unreadable {
		if r.First > r.Last || i > 0 && r.First <= s.Unreadable[i-1].Last {
			return false
		}
	}
	return s.Generation != 0 && s.Entries >= 0 && s.Missing >= 0
}

// OldestFirst orders the dumps of one volume. Dumps with the same Seq began with the same inodes,
// so their IDs only make the order the same for all readers.
func OldestFirst(x, y *Summary) int {
	return cmp.Or(cmp.Compare(x.Seq, y.Seq), cmp.Compare(x.ID, y.ID))
}

// History is the dumps of one store.
type History struct {
	// Volumes has the dumps of each volume by its fsid, ordered by [OldestFirst]. Sequence numbers
	// of different volumes cannot be compared.
	Volumes map[uint64][]*Summary
	// Damaged says, by the ID of a dump, what is wrong with its summary.
	Damaged map[string]error
}

// ReadHistory reads the summaries of all dumps of a store. It fails only if the store does not
// answer.
func ReadHistory(ctx context.Context, s destination.Store) (History, error) {
	return readHistory(ctx, s, func(id string) (*Summary, error) { return ReadSummary(ctx, s, id) })
}

// ReadHeads is [ReadHistory] with [ReadHead].
func ReadHeads(ctx context.Context, s destination.Store) (History, error) {
	return readHistory(ctx, s, func(id string) (*Summary, error) { return ReadHead(ctx, s, id) })
}

// ListHistory is [ReadHistory] whose summaries may have only an ID, a generation, a Seq and an
// approximate Start. It reads only the summaries of releases up to 0.4.
func ListHistory(ctx context.Context, s destination.Store) (History, error) {
	return readHistory(ctx, s, func(id string) (*Summary, error) {
		if sum := summaryInID(id); sum != nil {
			return sum, nil
		}
		return ReadSummary(ctx, s, id)
	})
}

func readHistory(ctx context.Context, s destination.Store, read func(id string) (*Summary, error)) (History, error) {
	ids, err := s.Dumps(ctx)
	if err != nil {
		return History{}, err
	}
	h := History{Volumes: make(map[uint64][]*Summary), Damaged: make(map[string]error)}
	for _, id := range ids {
		switch sum, err := read(id); {
		case err == nil:
			h.Volumes[uint64(sum.Generation)] = append(h.Volumes[uint64(sum.Generation)], sum)
		case errors.Is(err, container.ErrDamaged):
			h.Damaged[id] = err
		case !errors.Is(err, unix.ENOENT): // a repack has deleted it since the listing
			return History{}, err
		}
	}
	for _, dumps := range h.Volumes {
		slices.SortFunc(dumps, OldestFirst)
	}
	return h, nil
}
