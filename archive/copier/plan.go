// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// action is what a destination needs of an inode.
type action int

const (
	noAction action = iota
	writeEntry
	writeData
	verifyCopy
	awaitAge
	addDigest
	passOver // like noAction, but the round does not record the state of the file either
)

// WantedCopies returns the destinations of an inode. Each one gets all directories.
func WantedCopies(p *policy.Policy, f *inode.File) (list []policy.Copy) {
	if f.Type() == unix.S_IFDIR {
		for _, name := range p.Names() {
			list = append(list, policy.Copy{To: name})
		}
	} else if f.Rule != nil {
		list = f.Rule.Copies
	}
	return list
}

// actionFor also returns until when awaitAge waits.
func actionFor(e *env.Env, f *inode.File, want policy.Copy, anyAge bool) (action, time.Time) {
	c := f.CopyAt(want.To)
	if !f.HasData() {
		return writeEntry, time.Time{}
	}
	if f.Differs() && !hasPresentCopy(f) { // the file comes back through the index when it is healed
		return noAction, time.Time{}
	}
	if c == nil && !anyAge && want.Age.Duration > 0 && f.Origin() == nil {
		until := f.Changed().Add(want.Age.Duration)
		if latest := latestCopy(f, want.To); latest.Before(until) {
			until = latest
		}
		// A change that lies in the future is from a wrong clock, and would hold the copy up as
		// long.
		if e.Since(until) < 0 && e.Since(f.Changed()) > -maxSkew {
			return awaitAge, until
		}
	}
	switch trust := f.Trust(c); {
	case trust <= inode.Bad:
		return writeData, time.Time{}
	case trust == inode.Unverified:
		return verifyCopy, time.Time{}
	}
	return entryAction(e, f, c), time.Time{}
}

// NeedsData reports whether a destination must get the data of a file, and whether that waits for
// the age of the copy.
func NeedsData(e *env.Env, f *inode.File, want policy.Copy) (needs, waits bool) {
	action, _ := actionFor(e, f, want, false)
	return action == writeData || action == awaitAge, action == awaitAge
}

func hasPresentCopy(f *inode.File) bool {
	return slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return c.Version == f.Version })
}

// entryAction returns what a destination needs of a file whose data it has in the copy c.
func entryAction(e *env.Env, f *inode.File, c *container.Copy) action {
	switch {
	case c.Metadata != inode.MetadataSum(e.Volume.Fsid(), &f.Entry):
		return writeEntry
	case lacksDigest(f, c) && f.Trust(c) == inode.Verified:
		return addDigest
	}
	return noAction
}

// maxSkew is how far the clocks of hosts may differ without counting as wrong.
const maxSkew = time.Hour

// latestCopy returns when a file gets a copy in a destination even if it does not rest.
func latestCopy(f *inode.File, to string) time.Time {
	if f.Trust(inode.NewestCopyAt(&f.Entry, to)) == inode.Bad {
		return time.Unix(0, 0) // a restore would have no data, or older data than the rule allows
	}
	since := lastCopy(f, to)
	if f.Outdated().After(since) {
		since = f.Outdated()
	}
	return since.Add(f.Rule.Within(to))
}

// lastCopy returns when a file was last copied to a destination, or else when it was created.
func lastCopy(f *inode.File, to string) time.Time {
	last := time.Unix(f.Crtime[0], 0)
	for _, c := range f.Copies {
		if made := env.TimeOf(c.Object); c.Destination == to && made.After(last) {
			last = made
		}
	}
	return last
}

// ageLimits returns the ages at which a file may come under another rule, in ascending order.
func ageLimits(p *policy.Policy) (ages []time.Duration) {
	for _, r := range p.Rules {
		for _, limit := range []*policy.Duration{r.MinAge, r.MaxAge} {
			if limit != nil {
				ages = append(ages, limit.Duration)
			}
		}
	}
	slices.Sort(ages)
	return ages
}

// nextRule returns when a file without copies comes under a rule with copies by its age.
func nextRule(e *env.Env, p *policy.Policy, f *inode.File) (_ time.Time, ok bool) {
	if f.Type() == unix.S_IFDIR || len(WantedCopies(p, f)) > 0 || e.Since(time.Unix(f.Mtime[0], 0)) < -maxSkew {
		return time.Time{}, false
	}
	for _, age := range ageLimits(p) {
		at := time.Unix(f.Mtime[0]+1, 0).Add(age)
		if r := f.RuleAt(p, at); e.Since(at) < 0 && r != nil && !r.NoArchive {
			return at, true
		}
	}
	return time.Time{}, false
}

// horizon is how far off a job can be due while the clocks are right.
func horizon(p *policy.Policy) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	longest := slices.Max(append(ageLimits(p), 2*retryFile))
	for _, r := range p.Rules {
		for _, c := range r.Copies {
			longest = max(longest, c.Age.Duration)
		}
	}
	return min(longest, century) + min(p.Objects.Wait.Duration, century) + maxSkew + time.Minute
}

// Obstacles is what keeps the agents from making copies.
type Obstacles struct {
	Of          map[string]string // a clause for each destination or source that is paused or fails
	HasNoWorker bool
}

// explainCopy returns the next step of a file in one destination, or "".
func explainCopy(e *env.Env, f *inode.File, want policy.Copy, o Obstacles) (step string) {
	action, until := actionFor(e, f, want, false)
	why := o.Of[want.To]
	if origin := f.Origin(); origin != nil && len(f.Copies) == 1 {
		why = cmp.Or(why, o.Of[origin.Destination])
	}
	if why == "" && o.HasNoWorker && action != awaitAge {
		why = "no agent runs"
	}
	switch action {
	case awaitAge:
		step = fmt.Sprintf("copy to %s in %v, at the age of %v", want.To, -e.Since(until).Round(time.Second), want.Age)
	case writeData:
		step = "copy to " + want.To
	case verifyCopy:
		step = "verify the copy in " + want.To
	case addDigest:
		step = "record the SHA-256 in " + want.To
	case writeEntry:
		step = "copy its name and attributes to " + want.To
	default:
		return ""
	}
	if why != "" {
		return step + ", but " + why
	}
	if action == writeData {
		return step + " now"
	}
	return step
}

// Explain says what agents will do with a file.
func Explain(e *env.Env, p *policy.Policy, f *inode.File, o Obstacles) (next []string) {
	wanted := WantedCopies(p, f)
	if f.IsForeign() {
		return []string{"wait until 'scoutfs archive import' says where its data is"}
	}
	if f.NeedsDecision() {
		next = append(next, "wait until the file is written again, removed or accepted")
	} else if f.Differs() {
		next = append(next, "heal the online data at the next scrub")
	}
	for _, want := range wanted {
		if step := explainCopy(e, f, want, o); step != "" {
			next = append(next, step)
		}
	}
	for _, c := range f.Expired() {
		next = append(next, "drop the copy in "+c.Destination+" at a repack, if the others are good")
	}
	switch {
	case len(wanted) == 0:
		next = append(next, "never copy or release")
	case f.Offline > 0 && p.Recall.OnAccess:
		next = append(next, "recall on access")
	case f.Offline > 0:
		next = append(next, "recall by 'scoutfs archive stage' only")
	case f.Rule.NoRelease:
		next = append(next, "never release")
	case f.HasData():
		next = append(next, explainRelease(e, p, f))
	}
	return next
}

func explainRelease(e *env.Env, p *policy.Policy, f *inode.File) string {
	full := fmt.Sprintf("when the volume is %v%% full", p.Release.High)
	at, ok := f.ReleaseTime(p)
	switch {
	case !ok:
		return "release " + full
	case e.Since(at) < 0:
		return fmt.Sprintf("release after a dump if unused until %s, or %s", at.Local().Format(time.DateTime), full)
	case f.State() == inode.Releasable:
		return "release after the next dump"
	}
	return "release after the first dump that finds all its copies, or " + full
}

// agenda collects inodes for later jobs.
type agenda map[state.JobSpec][]format.Ino

// postpone notes an inode for the first multiple of the policy's wait after a time, so that inodes
// share objects.
func (a agenda) postpone(p *policy.Policy, to string, until time.Time, ino format.Ino) {
	wait := max(p.Objects.Wait.Duration, time.Second)
	due := time.Unix(until.Truncate(wait).Add(wait).Unix(), 0)
	spec := state.JobSpec{Kind: state.CopyJob, Group: dueGroup, Due: due, Destination: to}
	a[spec] = append(a[spec], ino)
}

// publish queues the jobs.
func (a agenda) publish(w *state.Worker) error {
	for spec, inos := range a {
		slices.Sort(inos)
		if err := w.Add(spec, slices.Compact(inos)); err != nil {
			return err
		}
	}
	return nil
}
