// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
)

const stateLost = "files have copies in an archive, but " + container.Dir + " is missing, so none can be recalled: " +
	"run 'scoutfs archive init --to ADDRESS MOUNT' with the addresses of the old destinations"

var errStateLost = fmt.Errorf("%s: %w", stateLost, unix.ENOENT)

// whyNoArchive returns the error for a volume that has no state directory.
func whyNoArchive(e *env.Env) error {
	isMarked, err := inode.AnyMarked(e.Volume)
	switch {
	case err != nil:
		return env.Wrap(err, "look for files with marks of an archive")
	case isMarked:
		return errStateLost
	}
	return ErrNoArchive
}

// storedPolicy is a policy that a destination keeps.
type storedPolicy struct {
	text string
	time time.Time
}

// adopt returns the archive that this volume has had at the addresses of a policy. It returns nil
// if none of them belongs to this volume.
func (a *Archive) adopt(ctx context.Context, given *policy.Policy) (*setup, error) {
	s, addresses := new(setup), make(map[string]string)
	var stores []destination.Store
	var owners []storedPolicy
	byName := make(map[string]destination.Store)
	var stranger string
	for _, name := range given.Names() {
		address := given.Destinations[name]
		store, m, err := a.Destinations.Open(ctx, address)
		var o destination.Owner
		if err == nil && m.Archive != "" {
			o, _, err = store.Owner(ctx)
		}
		switch {
		case err != nil:
			return nil, err
		case !o.IsVolume(a.Env.Volume.Fsid()):
			stranger = address
			continue
		case s.id != "" && s.id != m.Archive:
			return nil, fmt.Errorf("%v and %v are of different archives: name only those of the last one: %w",
				stores[0], store, unix.EEXIST)
		case addresses[m.Destination] != "":
			return nil, fmt.Errorf("%s and %v are both destination %s: name one of them: %w",
				addresses[m.Destination], store, m.Destination, unix.EEXIST)
		}
		s.id, s.names, addresses[m.Destination] = m.Archive, append(s.names, m.Destination), address
		stores, owners = append(stores, store), append(owners, storedPolicy{o.Policy, o.Since})
		byName[m.Destination] = store
		s.adopted = uint64(o.Generation)
	}
	if s.id == "" {
		return nil, nil
	}
	if stranger != "" { // it may be the mount point of an old destination
		return nil, fmt.Errorf("%v is a destination of this volume, but %s is not: mount its disk, or leave it out "+
			"and add it to the policy afterwards: %w", stores[0], stranger, unix.EEXIST)
	}
	if err := a.checkEncrypted(ctx, byName, addresses); err != nil {
		return nil, err
	}
	stored, err := a.newestPolicy(ctx, s.adopted, stores, owners)
	if err != nil {
		return nil, err
	}
	text, err := policy.WithAddresses(stored.text, addresses)
	if err == nil {
		s.policy, err = policy.Parse([]byte(text))
	}
	if err != nil {
		return nil, fmt.Errorf("the policy that the destinations keep cannot be used: %w", err)
	}
	a.Env.Log.Warn("taking up the archive of this volume with the policy that it has stored: repeat later changes "+
		"of the policy, and restart the agents", "stored", stored.time, "policy", a.PolicyFile())
	return s, nil
}

// resume lets a new state directory continue the generation that [Archive.adopt] has found. The
// volume then takes all that the destinations have for its own. But a volume without marks may have
// been rolled back to the time before its archive, so it has to pass the test of a take-over.
func (a *Archive) resume(s *setup) (needsTakeOver bool, _ error) {
	if s.adopted == 0 {
		return false, nil
	}
	isMarked, err := inode.AnyMarked(a.Env.Volume)
	if err := env.First(err, a.Dir.SetGeneration(s.adopted)); err != nil || !isMarked {
		return true, err
	}
	for _, name := range s.policy.Names() {
		err = env.First(err, a.Destinations.NoteLostRegister(name))
	}
	return false, err
}

// newestPolicy returns the policy of the last dump. An owner's record has the policy of the day on
// which its destination was added, which may be later.
func (a *Archive) newestPolicy(
	ctx context.Context, generation uint64, stores []destination.Store, owners []storedPolicy,
) (storedPolicy, error) {
	var dumps []*catalog.Summary
	for _, s := range stores {
		h, err := catalog.ReadHeads(ctx, s)
		if err != nil {
			return storedPolicy{}, err
		}
		dumps = append(dumps, h.Volumes[generation]...)
	}
	owner := slices.MaxFunc(owners, func(x, y storedPolicy) int { return x.time.Compare(y.time) })
	if len(dumps) == 0 {
		return owner, nil
	}
	dump := slices.MaxFunc(dumps, catalog.OldestFirst)
	if lacksDestinations(dump.Policy, owner.text) && owner.time.After(dump.Start) {
		return owner, nil
	}
	return storedPolicy{dump.Policy, dump.Start}, nil
}

// lacksDestinations reports whether a stored policy lacks a destination of another one. Clocks may
// be wrong, so a later time alone does not show that an owner's record is newer than a dump.
func lacksDestinations(text, other string) bool {
	p, err := policy.Parse([]byte(policy.Redacted(text)))
	if err != nil {
		return true
	}
	q, err := policy.Parse([]byte(policy.Redacted(other)))
	return err == nil && slices.ContainsFunc(q.Names(), func(name string) bool { return p.Destinations[name] == "" })
}

// policyWithNewNames is the first policy of a volume whose files record copies in a lost archive.
// With the usual names those copies would seem to be in the new destinations.
func policyWithNewNames(addresses []string) (*policy.Policy, error) {
	name := env.RandomName() + "-"
	text := regexp.MustCompile(`(\n|\{ to = ")copy(\d)`).ReplaceAllString(policy.New(addresses), "${1}"+name+"${2}")
	return policy.Parse([]byte(text))
}
