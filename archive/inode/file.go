// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package inode is what the archive knows of an inode of the volume: its attributes, the marks in
// which it records its copies, and the state that follows from them and from its rule.
package inode

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// State is what the archive has done with a file that has data.
type State int

// States of files. The numbers are parts of xattr names.
const (
	Pending    State = iota + 1 // a required copy is missing or not verified
	Releasable                  // online, with all copies
	Pinned                      // like Releasable, but its rule keeps it online
	Released                    // offline, with all copies
	NoArchive                   // its rule excludes it
	Unmatched                   // it has no path, or an agent of release 0.7 has found no rule for it
	Damaged                     // its online data or a required copy is damaged, or it is offline without a good copy
)

// String returns the name that commands print.
func (s State) String() string {
	return [...]string{"nodata", "pending", "releasable", "pinned", "released", "noarchive", "unmatched", "damaged"}[s]
}

// File is an inode of any type as it was at one moment.
type File struct {
	container.Entry
	Marks
	DataVersion      uint64 // the version that calls of the volume need; Entry.Version may be older, see adoptGrowth
	DataSeq, MetaSeq uint64
	Online, Offline  int64 // bytes
	Rule             *policy.Rule
	// Pos is the position of the first name in its directory. Each rename changes it.
	Pos uint64
	// IsPartial says that some names or xattrs of users are left out.
	IsPartial bool
	// IsPathless says that the file is from [Table.Pathless], so its state is unknown.
	IsPathless bool

	ctime     int64
	rulePaths []string // the paths of Links as rules see them; Links shortens a very deep path
	weight    int
}

// Weight is about how many bytes the names and xattrs take in memory.
func (f *File) Weight() int { return f.weight }

// DataBytes is the size without the holes. A restore makes the holes of a file offline too, so
// only its copy knows them.
func (f *File) DataBytes() int64 {
	n := min(f.Size, f.Online+f.Offline)
	for i := range f.Copies {
		if c := &f.Copies[i]; c.Version == f.Version && c.IsSparse() {
			n = min(n, c.Stored)
		}
	}
	return n
}

// Event returns a line of the audit log about the file.
func (f *File) Event(kind string, bytes int64) activity.Event {
	return activity.Event{
		Kind: kind, Owner: new(f.UID), Group: new(f.GID), Project: f.Project, Ino: f.Ino, Path: f.Path(),
		Files: 1, Bytes: bytes,
	}
}

// RuleAt returns the rule that the file has at a time, if it does not change. It is that of the
// first name that gets copies: a link in a scratch directory must not exclude a file.
func (f *File) RuleAt(p *policy.Policy, t time.Time) (first *policy.Rule) {
	if f.refusesCopies() {
		return noCopiesRule
	}
	for i, path := range f.rulePaths {
		r := p.Match(&policy.File{
			Path: path, Size: f.Size, UID: f.UID, GID: f.GID, Age: t.Sub(time.Unix(f.Mtime[0], 0)),
		})
		if r != nil && !r.NoArchive {
			return f.stageAt(r, t)
		}
		if i == 0 {
			first = r
		}
	}
	return first
}

// adoptGrowth keeps the copies of a released file valid that fallocate has made longer. That is the
// only call which changes the data version without waiting for the data, and it only adds zeros.
func (f *File) adoptGrowth() {
	if f.Offline == 0 || len(f.Copies) == 0 {
		return
	}
	c := slices.MaxFunc(f.Copies, func(x, y container.Copy) int { return cmp.Compare(x.Version, y.Version) })
	if c.Version < f.Version && c.Size <= f.Size && f.hasOnlyGrown(&c) {
		f.Version = c.Version
	}
}

// hasOnlyGrown reports whether a file is proven to have the data of an earlier copy.
func (f *File) hasOnlyGrown(c *container.Copy) bool {
	// Each other change of the data moves data_seq. So do a restore and a truncation that keeps
	// the size.
	if c.DataSeq == f.DataSeq || f.growth.Covers(c.Version, f.DataVersion) {
		return true
	}
	// Releases up to 0.7 and the kernel module keep no record. Their file must be longer than a
	// copy, and still have exactly the offline data that an agent has seen with all its copies.
	isUntouched := f.Online == 0 && slices.ContainsFunc(f.Copies, func(x container.Copy) bool {
		return x.Version == c.Version && x.Size < f.Size && f.Offline < x.Size+format.SmallSize
	})
	return f.growth == format.Growth{} && isUntouched && hasTotal(f.totals, StateMark(Released))
}

// Changed is when the contents last changed. Programs set mtime to any time, so it counts only
// within the inode's life.
func (f *File) Changed() time.Time { return time.Unix(min(max(f.Mtime[0], f.Crtime[0]), f.ctime), 0) }

// Touched is when the contents or the attributes last changed.
func (f *File) Touched() time.Time { return time.Unix(f.ctime, 0) }

// Trust is how far a copy can be relied on.
type Trust int

// Degrees of trust.
const (
	Missing Trust = iota
	Bad           // damaged, or it dissents
	Unverified
	Verified
)

// TrustIn returns the trust in one of the copies of e, which may be nil.
func TrustIn(e *container.Entry, c *container.Copy) Trust {
	switch {
	case c == nil:
		return Missing
	case c.Damaged || Dissents(e, c):
		return Bad
	case c.Verified == 0:
		return Unverified
	}
	return Verified
}

// Dissents reports whether a copy has other contents than the oldest copy of its version. Release
// 0.2 made such copies from online data that had rotted. They are kept, and never used. A mixed
// copy is compared with no other one.
func Dissents(e *container.Entry, c *container.Copy) bool {
	if source.LacksSum(c) || c.IsMixed {
		return false
	}
	oldest := c
	for i := range e.Copies {
		o := &e.Copies[i]
		isComparable := o.Version == c.Version && o.Size == c.Size && o.IsSparse() == c.IsSparse() &&
			!source.LacksSum(o) && !o.IsMixed
		if isComparable && o.Object < oldest.Object && !isRejected(e, o) {
			oldest = o
		}
	}
	return oldest.Sum != c.Sum || isRejected(e, c)
}

// CopyAt returns the best copy of the present data in a destination, or nil. All agents choose the
// same.
func CopyAt(e *container.Entry, destination string) (best *container.Copy) {
	for i := range e.Copies {
		c := &e.Copies[i]
		if c.Destination == destination && c.Version == e.Version && (best == nil || CompareCopies(e, c, best) > 0) {
			best = c
		}
	}
	return best
}

// NewestCopyAt is [CopyAt] for the newest version that a destination has of a file with data.
func NewestCopyAt(e *container.Entry, destination string) (best *container.Copy) {
	for i := range e.Copies {
		c := &e.Copies[i]
		if c.Destination == destination && e.HasData() && (best == nil || CompareCopies(e, c, best) > 0) {
			best = c
		}
	}
	return best
}

// CompareCopies orders copies of e from the worst to the best.
func CompareCopies(e *container.Entry, x, y *container.Copy) int {
	if x.Version != y.Version {
		return cmp.Compare(x.Version, y.Version)
	}
	trustX, trustY := TrustIn(e, x), TrustIn(e, y)
	if x.IsMixed != y.IsMixed && min(trustX, trustY) > Bad {
		return cmp.Compare(exactness(x), exactness(y))
	}
	return cmp.Or(cmp.Compare(trustX, trustY), cmp.Compare(x.Object, y.Object))
}

// CopyAt is the function [CopyAt].
func (f *File) CopyAt(destination string) *container.Copy { return CopyAt(&f.Entry, destination) }

// Trust is [TrustIn].
func (f *File) Trust(c *container.Copy) Trust { return TrustIn(&f.Entry, c) }

// State returns 0 for an inode without data.
func (f *File) State() State {
	isGood := func(c container.Copy) bool { return c.Version == f.Version && f.Trust(&c) != Bad }
	switch {
	case !f.HasData():
		return 0
	case f.Differs(), f.Offline > 0 && !slices.ContainsFunc(f.Copies, isGood):
		return Damaged
	case f.Rule == nil:
		return Unmatched
	case f.Rule.NoArchive:
		return NoArchive
	}
	complete := true
	for _, want := range f.Rule.Copies {
		t := f.Trust(f.CopyAt(want.To))
		if t == Bad {
			return Damaged
		}
		complete = complete && t == Verified
	}
	switch {
	case !complete:
		return Pending
	case f.Offline > 0 && f.Online == 0:
		return Released
	case f.Rule.NoRelease:
		return Pinned
	}
	return Releasable
}

// isObsolete reports whether the file need not record c any more. The copy of an older version
// stays until a verified one replaces it: it is what a restore has.
func (f *File) isObsolete(c *container.Copy) bool {
	best := f.CopyAt(c.Destination)
	switch {
	case c.Version > f.Version: // f is out of date
		return false
	case c.Version < f.Version && f.Differs(): // it may be the last good one
		return false
	case source.Is(c.Destination):
		return f.isIndependent()
	case c.Version == f.Version:
		isWorse := c.Damaged || c.Object < best.Object || exactness(c) < exactness(best)
		return isWorse && f.mayReplace(best, c) && !Dissents(&f.Entry, c)
	case f.Offline == 0 && (!f.HasData() || f.Rule.Rank(c.Destination) < 0 && !f.isExpired(c)):
		return true
	}
	return slices.ContainsFunc(f.Copies, func(o container.Copy) bool {
		isNewer := o.Destination == c.Destination && c.Version < o.Version && o.Version <= f.Version
		return isNewer && f.mayReplace(&o, c)
	})
}

// mayReplace reports whether a copy is good enough to take the place of an old one. So the last
// exact copy stays beside the mixed ones for as long as it is good.
func (f *File) mayReplace(c, old *container.Copy) bool {
	return f.Trust(c) == Verified && (exactness(c) >= exactness(old) || f.Trust(old) == Bad)
}

// StandsIn reports whether c has an earlier version that a restore or a healing may still need.
func (f *File) StandsIn(c *container.Copy) bool {
	return c.Version < f.Version && !f.isObsolete(c) && !Dissents(&f.Entry, c)
}

// Owners returns the file's values for [policy.Owners].
func (f *File) Owners() [3]uint64 { return [3]uint64{f.Project, uint64(f.UID), uint64(f.GID)} }

// MetadataSum changes with the names and attributes that a restore needs. The rename of a directory
// above leaves it alone.
func MetadataSum(fsid uint64, e *container.Entry) container.Sum {
	b := make(record, 0, 256).uint("", fsid).uint(" ", uint64(e.Ino)).uint(" ", uint64(e.Mode))
	b = b.uint(" ", uint64(e.UID)).uint(" ", uint64(e.GID)).int(" ", e.Size).int(" [", e.Mtime[0]).int(" ", e.Mtime[1])
	b = b.uint("] ", e.Project).text(" ", strconv.FormatBool(e.Retention)+"\n")
	for _, l := range e.Links {
		b = strconv.AppendQuote(append(b.uint("", uint64(l.Dir)), ' '), filepath.Base(string(l.Path)))
	}
	sum := xxhash.New()
	_, _ = sum.Write(b) // it cannot fail
	for _, x := range e.Xattrs {
		fmt.Fprintf(sum, "%q %x", x.Name, x.Value)
	}
	return container.Sum(sum.Sum64())
}
