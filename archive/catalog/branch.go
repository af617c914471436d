// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/source"
	"scoutfs/archive/state"
)

// Branch is one line of a history that has forked. The volume's own branch has all that its
// generations have written. An abandoned branch has what another volume, or a lost future of this
// one, has written, and all before the fork.
type Branch struct {
	Abandoned    *Abandonment // nil for the own branch
	Destinations []string     // those that have the branch

	generations []uint64
	// The following fields are nil for a branch that has all dumps and objects of its generation.
	dir       *state.Dir
	set       *destination.Set
	registers map[string]*destination.Register
}

// Abandonment is a branch that a take-over has given up in one destination.
type Abandonment struct {
	Generation container.Sum `json:"generation"`
	Fork       string        `json:"fork"` // the last ID that the volume shares with it, or ""
	// The branch was the state of the archive between these times.
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// abandonedNote and the name of a destination are the note with its abandonments.
const abandonedNote = "abandoned."

// Abandonments returns the branches of a destination that no repack has deleted yet.
func Abandonments(dir *state.Dir, name string) (list []Abandonment, _ error) {
	err := dir.Note(abandonedNote+name, &list)
	return list, err
}

// SetAbandonments replaces the result of [Abandonments].
func SetAbandonments(dir *state.Dir, name string, list []Abandonment) error {
	return dir.SetNote(abandonedNote+name, list)
}

// OwnBranch returns the history of this volume. A branch serves one goroutine.
func OwnBranch(dir *state.Dir, set *destination.Set) (Branch, error) {
	generations, err := dir.Generations()
	return Branch{
		Destinations: dir.Policy().Names(), generations: generations, dir: dir, set: set,
		registers: make(map[string]*destination.Register),
	}, err
}

// Beside returns an abandoned branch of the same volume.
func (b Branch) Beside(a Abandonment, destinations ...string) Branch {
	b.Abandoned = &a
	b.Destinations = destinations
	b.generations = []uint64{uint64(a.Generation)}
	return b
}

// Branches returns the own branch, and then the abandoned ones from the newest on.
func Branches(dir *state.Dir, set *destination.Set) ([]Branch, error) {
	own, err := OwnBranch(dir, set)
	if err != nil {
		return nil, err
	}
	var others []Branch
	for _, name := range own.Destinations {
		list, err := Abandonments(dir, name)
		if err != nil {
			return nil, err
		}
		for _, a := range list {
			i := slices.IndexFunc(others, func(b Branch) bool { return b.Abandoned.Generation == a.Generation })
			if i < 0 {
				others = append(others, own.Beside(a, name))
			} else {
				others[i].Destinations = append(others[i].Destinations, name)
				others[i].Abandoned.Fork = max(others[i].Abandoned.Fork, a.Fork)
			}
		}
	}
	slices.SortStableFunc(others, func(x, y Branch) int { return y.Abandoned.From.Compare(x.Abandoned.From) })
	return append([]Branch{own}, others...), nil
}

// BranchAt returns the one of [Branches] that was the state of the archive at a time.
func BranchAt(branches []Branch, t time.Time) Branch {
	for _, b := range branches[1:] {
		if !t.Before(b.Abandoned.From) && t.Before(b.Abandoned.Until) {
			return b
		}
	}
	return branches[0]
}

// hasRegisters reports whether the branch is of a mounted volume, which knows what it has written.
func (b Branch) hasRegisters() bool { return b.set != nil }

func (b Branch) register(name string) (_ *destination.Register, err error) {
	if b.registers[name] == nil {
		b.registers[name], err = b.set.Register(name)
	}
	return b.registers[name], err
}

// IsAbandoned reports whether the numbers of the timeline's inodes mean nothing in the volume.
func (tl *Timeline) IsAbandoned() bool { return tl.branch.Abandoned != nil }

func (tl *Timeline) hasGeneration(generation uint64) bool {
	return slices.Contains(tl.branch.generations, generation)
}

func (tl *Timeline) hasDump(name string, sum *Summary) bool {
	return tl.hasGeneration(uint64(sum.Generation)) && tl.belongs(destination.Place{Destination: name, Object: sum.ID})
}

// belongs reports whether an object or a dump is in the branch, provided that its generation is.
func (tl *Timeline) belongs(at destination.Place) bool {
	if tl.IsAbandoned() {
		return at.Object <= tl.branch.Abandoned.Fork || !tl.isKnown(at)
	}
	return !tl.branch.hasRegisters() || tl.isKnown(at)
}

// isKnown reports whether an object or a dump is a part of the volume's own past.
func (tl *Timeline) isKnown(at destination.Place) bool {
	if answer, ok := tl.known.Get(placeKey(at)); ok {
		return answer == "true"
	}
	r, err := tl.branch.register(at.Destination)
	if err != nil {
		tl.failure = err
		return false
	}
	record, ok, err := r.Get(at.Object)
	tl.failure = cmp.Or(tl.failure, err)
	// A take-over gives a record to all that is the volume's own before it looks at other branches.
	isKnown := ok && record.Standing == destination.Known || !ok && !tl.IsAbandoned() && !r.WouldKnow(at.Object)
	tl.known.Put(placeKey(at), strconv.FormatBool(isKnown))
	return isKnown
}

// noteAge notes the inodes of an abandoned branch that existed at the fork.
func (tl *Timeline) noteAge(e *container.Entry) {
	if tl.IsAbandoned() && env.IDAt(time.Unix(0, e.Seen)) < tl.branch.Abandoned.Fork {
		tl.beforeFork.Add(e.Ino)
	}
}

// IsShared reports whether the volume has had an inode of an abandoned branch, with the same data.
// If its name is free, a user has renamed or deleted it, and the take-over has not given it up.
func (tl *Timeline) IsShared(e *container.Entry) bool {
	if !tl.IsAbandoned() {
		return false
	}
	best := tl.bestCopy(e)
	if best == nil || source.Is(best.Destination) {
		return tl.beforeFork.Has(e.Ino)
	}
	return slices.ContainsFunc(e.Copies, func(c container.Copy) bool {
		_, isListed := tl.stores[c.Destination]
		return c.Version == best.Version && tl.isKnown(destination.PlaceOf(&c)) && (!isListed || tl.Has(&c))
	})
}
