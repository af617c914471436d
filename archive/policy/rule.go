// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bmatcuk/doublestar/v4"
)

// Rule says what happens to the files that meet all of its conditions.
type Rule struct {
	Nr          int `toml:"-"` // the place of the rule in the file, from 1; 0 for the default rule
	Path, Name  string
	User, Group Owner
	MinSize     *Size     `toml:"min_size"`
	MaxSize     *Size     `toml:"max_size"`
	MinAge      *Duration `toml:"min_age"`
	MaxAge      *Duration `toml:"max_age"`

	Copies    []Copy // recalls try the copies in this order
	NoArchive bool   `toml:"no_archive"`
	NoRelease bool   `toml:"no_release"`

	// CopyWithin is nil unless the rule has the setting: see [Rule.Within].
	CopyWithin *Duration `toml:"copy_within"`
	// VerifyBeforeRelease makes a release read the copies again, unless they were verified within
	// this time. Zero means always, and nil never.
	VerifyBeforeRelease *Duration `toml:"verify_before_release"`
	// ReleaseAfter is the time without use after which a file is released although there is room.
	// Nil means never.
	ReleaseAfter *Duration `toml:"release_after"`
	// Fixity is "sha256" if the copies record that digest, and otherwise empty.
	Fixity string

	keepDeleted    *keepTime // nil if that of [maintenance] applies
	checksReads    bool
	conditions     []condition
	stages         []Stage
	owners         OwnerIDs
	hasRemoteOwner bool
}

// Copy is a copy that a rule requires.
type Copy struct {
	To  string
	Age Duration
}

// Owner is the name or number of a user or group.
type Owner struct{ name string }

// UnmarshalText implements encoding.TextUnmarshaler.
func (o *Owner) UnmarshalText(b []byte) error {
	o.name = string(b)
	return nil
}

// File is what rules know of a file.
type File struct {
	Path     string // below the root of the volume
	Size     int64
	UID, GID uint32
	Age      time.Duration // the time since the contents changed
}

type condition struct {
	text  string
	holds func(*File) bool
}

func (r *Rule) when(name string, value any, holds func(*File) bool) {
	r.conditions = append(r.conditions, condition{fmt.Sprint(name, " = ", value), holds})
}

// prepare checks the rule and builds its conditions.
func (r *Rule) prepare(p *Policy) error {
	if r.NoArchive == (len(r.Copies) > 0) {
		return errors.New("it needs either copies or no_archive = true")
	}
	if r.NoArchive && (r.CopyWithin != nil || r.VerifyBeforeRelease != nil) {
		return errors.New("copy_within and verify_before_release need copies: remove them, or no_archive")
	}
	if r.ReleaseAfter != nil && (r.NoArchive || r.NoRelease) {
		return errors.New("release_after cannot stand with no_release or no_archive, which keep files online: " +
			"remove one of them")
	}
	if r.keepDeleted != nil && r.NoArchive {
		return errors.New("keep_deleted needs copies: remove it, or no_archive")
	}
	if r.Fixity != "" && r.Fixity != "sha256" {
		return fmt.Errorf(`fixity is %q: the only choice is "sha256"`, r.Fixity)
	}
	if r.Fixity != "" && r.NoArchive {
		return errors.New("fixity needs copies: remove it, or no_archive")
	}
	for i, c := range r.Copies {
		if p.Destinations[c.To] == "" {
			return fmt.Errorf("there is no destination %q, only %s", hideAddress(c.To), strings.Join(p.Names(), ", "))
		}
		if r.Rank(c.To) < i {
			return fmt.Errorf("two copies go to %s", c.To)
		}
	}
	if !doublestar.ValidatePattern(r.Path) || !doublestar.ValidatePattern(r.Name) || strings.Contains(r.Name, "/") {
		return errors.New("path or name is not a valid pattern: brackets must be closed, and a name has no /")
	}
	if top := r.cleanPath(); top != "" {
		below := top + "/**"
		r.when("path", r.Path, func(f *File) bool {
			return doublestar.MatchUnvalidated(top, f.Path) || doublestar.MatchUnvalidated(below, f.Path)
		})
	}
	if r.Name != "" {
		r.when("name", r.Name, func(f *File) bool { return doublestar.MatchUnvalidated(r.Name, path.Base(f.Path)) })
	}
	if r.MinSize != nil {
		r.when("min_size", r.MinSize.Bytes, func(f *File) bool { return f.Size >= r.MinSize.Bytes })
	}
	if r.MaxSize != nil {
		r.when("max_size", r.MaxSize.Bytes, func(f *File) bool { return f.Size <= r.MaxSize.Bytes })
	}
	if r.MinAge != nil {
		r.when("min_age", r.MinAge, func(f *File) bool { return f.Age >= r.MinAge.Duration })
	}
	if r.MaxAge != nil {
		r.when("max_age", r.MaxAge, func(f *File) bool { return f.Age <= r.MaxAge.Duration })
	}
	return r.prepareStages()
}

// cleanPath is the pattern that paths below the root of the volume are compared with.
func (r *Rule) cleanPath() string { return path.Clean("/" + r.Path)[1:] }

// Top returns the leading names of the rule's path that have no wildcards, as a path below the root
// of the volume. All files of the rule are at or below it. It is empty if there are no such names.
func (r *Rule) Top() string {
	var names []string
	for pattern := range strings.SplitSeq(r.cleanPath(), "/") {
		name, ok := literal(pattern)
		if !ok {
			break
		}
		names = append(names, name)
	}
	return strings.Join(names, "/")
}

// Match returns the first rule for f, or the default rule. LookupOwners must have been called.
func (p *Policy) Match(f *File) *Rule {
	for i := range p.Rules {
		if r := &p.Rules[i]; !slices.ContainsFunc(r.conditions, func(c condition) bool { return !c.holds(f) }) {
			return r
		}
	}
	return &p.defaultRule
}

// ReleasesByAge reports whether any rule has release_after.
func (p *Policy) ReleasesByAge() bool {
	return slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.ReleaseAfter != nil })
}

// defaultAge is the age of the copies of the default rule, and of the rule that [New] writes.
const defaultAge = 4 * time.Minute

// defaultCopies returns a copy for each destination that the rules ask for, in their order. A
// destination that no rule uses may be on its way out, so it counts only if the rules use none.
func (p *Policy) defaultCopies() (list []Copy) {
	var names []string
	for _, r := range p.Rules {
		for _, c := range r.Copies {
			isUnwanted := func(s Stage) bool { return s.Age == 0 && slices.Contains(s.Expired, c.To) }
			if !slices.Contains(names, c.To) && !slices.ContainsFunc(r.stages, isUnwanted) {
				names = append(names, c.To)
			}
		}
	}
	if names == nil {
		names = p.Names()
	}
	for _, name := range names {
		list = append(list, Copy{name, Duration{defaultAge}})
	}
	return list
}

// Within returns how long a file that never rests may lack a current copy in a destination. The
// default is a day more than the age of the copy, so that it shortens no age. The rule may be nil.
func (r *Rule) Within(destination string) time.Duration {
	if r != nil && r.CopyWithin != nil {
		return r.CopyWithin.Duration
	}
	within := 24 * time.Hour
	if i := r.Rank(destination); i >= 0 {
		within += min(r.Copies[i].Age.Duration, forever)
	}
	return within
}

// Rank is the position of a destination among the rule's copies, or -1. The rule may be nil.
func (r *Rule) Rank(destination string) int {
	if r == nil {
		return -1
	}
	return slices.IndexFunc(r.Copies, func(c Copy) bool { return c.To == destination })
}

// String names the rule and its conditions.
func (r *Rule) String() string {
	if r == nil {
		return "no rule"
	}
	if r.Nr == 0 {
		return r.title()
	}
	var list []string
	for _, c := range r.conditions {
		list = append(list, c.text)
	}
	if list == nil {
		list = []string{"all files"}
	}
	return fmt.Sprintf("rule %d (%s)", r.Nr, strings.Join(list, ", "))
}

// title names the rule without its conditions.
func (r *Rule) title() string {
	if r.Nr == 0 {
		return "the default rule"
	}
	return fmt.Sprint("rule ", r.Nr)
}

// ChecksReads reports whether the files of a rule, which may be nil, get read checksums. That is
// check_reads of the rule, or else of [recall].
func (r *Rule) ChecksReads() bool { return r != nil && r.checksReads }
