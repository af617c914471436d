// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination/ownership"
	"scoutfs/archive/env"
	"scoutfs/archive/policy"
	"scoutfs/base/text"
)

// MediaNote is the note with the [Media]. The daemon decides on a release by it, since it must not
// wait for a destination.
const MediaNote = "media"

// errBadPlace is in the errors of [CheckPlace].
var errBadPlace = fmt.Errorf("%w", text.Explained(unix.EINVAL))

// Medium is what keeps the copies of a destination.
type Medium struct {
	// Place is the same for destinations that are lost together. It is empty if it is unknown.
	Place         string `json:"place,omitempty"`
	IsCold        bool   `json:"cold,omitempty"` // a read needs a fetch or a drive
	VerifiesLater bool   `json:"verifies_later,omitempty"`
}

// IsApartFrom reports whether two media are known to fail independently.
func (m Medium) IsApartFrom(other Medium) bool {
	return m.Place != "" && other.Place != "" && m.Place != other.Place
}

// Media is what the inquiries have found, keyed by destination. Each place is the name of the first
// destination there, so that all hosts agree on it.
type Media map[string]sighting

// sighting is what an inquiry has found at an address.
type sighting struct {
	Medium
	Address   string `json:"address"`
	IsRefused bool   `json:"refused,omitempty"` // it fails [CheckPlace], or another volume may own it
}

// Of returns the zero medium for a destination that no inquiry has seen at its present address.
func (m Media) Of(p *policy.Policy, name string) (Medium, error) {
	switch s := m[name]; {
	case s.Address != p.Destinations[name]:
		return Medium{}, nil
	case s.IsRefused:
		return Medium{}, fmt.Errorf("the volume cannot rely on destination %s: %w", name, unix.EPERM)
	default:
		return s.Medium, nil
	}
}

// Shared returns the groups of destinations in which a rule has several copies in one place.
func (m Media) Shared(p *policy.Policy) (groups [][]string) {
	places := make(map[string][]string)
	for _, name := range p.Names() {
		if medium, _ := m.Of(p, name); medium.Place != "" {
			places[medium.Place] = append(places[medium.Place], name)
		}
	}
	for _, place := range slices.Sorted(maps.Keys(places)) {
		usesSeveral := func(r policy.Rule) bool {
			isUnused := func(name string) bool { return r.Rank(name) < 0 }
			return len(slices.DeleteFunc(slices.Clone(places[place]), isUnused)) > 1
		}
		if slices.ContainsFunc(p.Rules, usesSeveral) {
			groups = append(groups, places[place])
		}
	}
	return groups
}

// IsDirectory reports whether an address of a policy is that of a directory.
func IsDirectory(address string) bool { return filepath.IsAbs(address) }

// CheckPlace returns the file system, the bucket or the program of an address. It fails for a
// directory whose copies would be lost with the volume, or at a reboot.
func CheckPlace(e *env.Env, address string) (place string, _ error) {
	if !IsDirectory(address) {
		if u, err := url.Parse(address); err == nil && u.Scheme == "s3" {
			return policy.ServerOf(u) + " " + u.Host, nil
		}
		return address, nil
	}
	if e.Volume.Contains(address) {
		return "", fmt.Errorf("%s is in the volume itself: choose another disk: %w", address, errBadPlace)
	}
	fs := e.FileSystemOf(address)
	if fs.IsInMemory {
		return "", fmt.Errorf("%s is in memory, so a reboot would erase its copies: mount its disk, or choose "+
			"another directory: %w", address, errBadPlace)
	}
	return fs.ID, nil
}

// Medium returns what the last inquiry of this process has found.
func (set *Set) Medium(name string) Medium {
	d := set.Get(name)
	set.mu.Lock()
	defer set.mu.Unlock()
	return d.seen.Medium
}

// Media reads the note.
func (set *Set) Media() (m Media, _ error) {
	err := set.dir.Note(MediaNote, &m)
	return m, err
}

// see remembers the medium of a destination. An outage shows nothing new.
func (q *inquiry) see(v ownership.Verdict) {
	if v.State == ownership.Unknown && !env.Is(v.Refusal, errBadPlace) {
		return
	}
	d, t := q.set.Get(q.name), q.store.Traits()
	q.set.mu.Lock()
	defer q.set.mu.Unlock()
	d.seen = sighting{Medium{q.place, t.HasDrives(), t.VerifiesLater}, d.Address, v.Refusal != nil}
}

// noteMedia stores what this process has seen, if that has changed since it last did so.
func (set *Set) noteMedia() error {
	defer set.noting.Acquire()()
	names, seen := set.dir.Policy().Names(), Media{}
	for _, name := range names {
		d := set.Get(name)
		set.mu.Lock()
		if d.seen.Address != "" {
			seen[name] = d.seen
		}
		set.mu.Unlock()
	}
	if maps.Equal(seen, set.noted) {
		return nil
	}
	old, err := set.Media()
	if err != nil {
		return err
	}
	media := Media{}
	for _, name := range names {
		s, isSeen := seen[name]
		switch {
		case !isSeen:
			s = old[name]
		case len(seen) == len(names) && s.Place != "":
			s.Place = names[slices.IndexFunc(names, func(other string) bool { return seen[other].Place == s.Place })]
		case old[name].Address == s.Address: // only a process that has seen all can compare them
			s.Place = old[name].Place
		default:
			s.Place = ""
		}
		media[name] = s
	}
	if !maps.Equal(media, old) {
		if err := set.dir.SetNote(MediaNote, media); err != nil {
			return err
		}
	}
	set.noted = seen
	return nil
}
