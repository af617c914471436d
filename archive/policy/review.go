// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"scoutfs/base/text"
)

// Finding is something in a valid policy that leaves files with less protection than its author
// probably meant.
type Finding struct {
	Text    string // one line that says what, why and what to do
	Warning bool   // it may be intended; otherwise it is a mistake
}

type findings []Finding

func (f *findings) add(warning bool, format string, args ...any) {
	*f = append(*f, Finding{fmt.Sprintf(format, args...), warning})
}

func (f *findings) mistake(format string, args ...any) { f.add(false, format, args...) }
func (f *findings) warn(format string, args ...any)    { f.add(true, format, args...) }

// Review returns what the text alone shows to be wrong with the policy of the volume at mountPoint,
// which is an absolute path or empty.
func (p *Policy) Review(mountPoint string) []Finding {
	var f findings
	scopes := p.scopes()
	var used []*Rule // the rules that can apply, and have copies
	for i, s := range scopes {
		f.reviewMountPoint(s.Rule, mountPoint)
		f.reviewExclusion(s)
		if f.reviewReach(s, scopes[:i]) && len(s.Copies) > 0 {
			used = append(used, s.Rule)
		}
	}
	if !slices.ContainsFunc(scopes, scope.takesAll) {
		used = append(used, &p.defaultRule)
	}
	if used == nil {
		f.mistake("no rule that can apply asks for a copy, so nothing is archived: add a rule with copies")
	}
	for _, r := range used {
		if len(r.lasting()) == 1 && !r.NoRelease {
			f.warn("%s has a single copy, so its released files are lost if %s fails: "+
				"add a copy in another destination, or no_release = true", r.title(), r.lasting()[0].To)
		}
	}
	f.reviewDestinations(p, used)
	if p.Maintenance.DumpEvery.Duration == 0 {
		f.warn(`dump_every = "0" switches dumps off, so a restore misses renames, deletions and changes ` +
			`of attributes: set a time such as "1d"`)
	}
	f.reviewTimes(p)
	f.reviewRates(p)
	for _, line := range p.Unclear() {
		f.warn("%s", line)
	}
	return f
}

// relatimeStep is how far atime can lag behind the last read with the default options of a mount.
const relatimeStep = 24 * time.Hour

// reviewTimes finds the times of protection that are too short for the tasks which they rely on.
func (f *findings) reviewTimes(p *Policy) {
	const advice = "choose a longer time, such as 180d"
	m := &p.Maintenance
	reviewKeep := func(where string, keep time.Duration) {
		if keep/2 < m.DumpEvery.Duration {
			f.warn("%skeep_deleted is %v, which is less than two dumps of dump_every = %v, so a repack gives up "+
				"nearly all deleted files and earlier versions: %s", where, keep, m.DumpEvery, advice)
		}
	}
	reviewKeep("", m.KeepDeleted.Duration)
	for _, r := range p.Rules {
		if r.keepDeleted != nil {
			reviewKeep(r.title()+": ", r.keepDeleted.Duration)
		}
		switch {
		case r.ReleaseAfter == nil:
		case m.DumpEvery.Duration == 0:
			f.warn("rule %d: no regular dump finds the files for release_after, so they stay online: "+
				"set dump_every", r.Nr)
		case r.ReleaseAfter.Duration <= relatimeStep:
			f.warn("rule %d: release_after is %v, but with relatime only one read a day counts as a use, so files "+
				"that are in use can be released: %s", r.Nr, r.ReleaseAfter, advice)
		}
	}
	for _, name := range p.Names() {
		switch lock, _ := text.ParseDuration(lockOption(p.Destinations[name])); {
		case lock == 0:
		case lock/2 < m.DumpEvery.Duration:
			f.warn("the lock of destination %s is %v, which is less than two dumps of dump_every = %v, so it can run "+
				"out before a dump extends it: %s", name, lock, m.DumpEvery, advice)
		case m.DumpEvery.Duration == 0:
			f.warn("no regular dump extends the locks of destination %s, so they can run out: set dump_every", name)
		}
	}
}

// lockOption returns the option lock of an address, or "". The store refuses one that is not valid.
func lockOption(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "s3" {
		return ""
	}
	return u.Query().Get("lock")
}

// span is a range of sizes or ages, with both ends.
type span struct{ min, max int64 }

func (s span) includes(t span) bool { return s.min <= t.min && t.max <= s.max }

var anyValue = span{0, math.MaxInt64}

// scope is a rule with the files that it can match.
type scope struct {
	*Rule
	path, name patterns
	size, age  span
	written    map[string]any // the rule's settings; Rule cannot tell an empty one from a missing one
}

func (p *Policy) scopes() (list []scope) {
	var file struct{ Rule []map[string]any }
	toml.Unmarshal([]byte(p.Text), &file) // Parse has accepted the text
	for i := range p.Rules {
		r := &p.Rules[i]
		s := scope{Rule: r, size: anyValue, age: anyValue, written: make(map[string]any)}
		s.path, s.name = newPatterns(r.cleanPath(), pathCovers), newPatterns(r.Name, nameCovers)
		if r.MinSize != nil {
			s.size.min = r.MinSize.Bytes
		}
		if r.MaxSize != nil {
			s.size.max = r.MaxSize.Bytes
		}
		if r.MinAge != nil {
			s.age.min = int64(r.MinAge.Duration)
		}
		if r.MaxAge != nil {
			s.age.max = int64(r.MaxAge.Duration)
		}
		if i < len(file.Rule) {
			for key, value := range file.Rule[i] {
				s.written[strings.ToLower(key)] = value
			}
		}
		list = append(list, s)
	}
	return list
}

func (s scope) takesAll() bool {
	return s.path.all && s.name.all && s.size == anyValue && s.age == anyValue && s.User == Owner{} &&
		s.Group == Owner{}
}

// includes reports whether s surely matches all files of t.
func (s scope) includes(t scope) bool {
	return s.size.includes(t.size) && s.age.includes(t.age) &&
		(s.User == Owner{} || s.User == t.User) && (s.Group == Owner{} || s.Group == t.Group) &&
		s.name.includes(t.name) && s.path.includes(t.path)
}

func (f *findings) reviewMountPoint(r *Rule, mountPoint string) {
	mount := path.Clean("/" + mountPoint)[1:]
	rest, found := strings.CutPrefix(r.cleanPath()+"/", mount+"/")
	absolute := strings.HasPrefix(r.Path, "/")
	// A volume at /data may well have a directory data.
	if mount != "" && found && (absolute || strings.Contains(mount, "/")) {
		f.add(!absolute, "rule %d: the path %q begins with the mount point, but paths count from the root "+
			"of the volume: write %q", r.Nr, r.Path, path.Clean("/"+rest))
	}
}

// reviewExclusion finds the conditions of a rule with no_archive that restrict nothing. Beside a
// condition that does, only an empty one is a mistake: a script has lost its value.
func (f *findings) reviewExclusion(s scope) {
	for _, c := range []struct {
		key string
		all bool
	}{{"path", s.path.all}, {"name", s.name.all}, {"user", s.User == Owner{}}, {"group", s.Group == Owner{}}} {
		if value, ok := s.written[c.key].(string); ok && c.all && s.NoArchive {
			f.add(value != "" && !s.takesAll(), "rule %d: %s = %q matches every file, so no_archive may exclude "+
				"more than you meant: name the files to exclude, or remove the condition", s.Nr, c.key, value)
		}
	}
}

// reviewReach reports whether the rule can apply to any file.
func (f *findings) reviewReach(s scope, earlier []scope) bool {
	for _, c := range []struct {
		key string
		patterns
	}{{"path", s.path}, {"name", s.name}} {
		if c.list == nil {
			f.warn("rule %d: the braces of its %s give more than %d patterns, which are slow to match and are not "+
				"reviewed: use wildcards, or several rules", s.Nr, c.key, maxAlternatives)
		} else if i := slices.IndexFunc(c.list, impossible); i >= 0 && !c.all {
			f.mistake("rule %d: the %s %q can never match, because no file has a name that is empty, . or .., "+
				"or has a zero byte or over 255 bytes: correct it", s.Nr, c.key, c.list[i])
			if !slices.ContainsFunc(c.list, func(p string) bool { return !impossible(p) }) {
				return false
			}
		}
	}
	switch i := slices.IndexFunc(earlier, func(e scope) bool { return e.includes(s) }); {
	case s.size.min > s.size.max:
		f.mistake("rule %d can never apply, because min_size is above max_size: correct one of them", s.Nr)
	case s.age.min > s.age.max:
		f.mistake("rule %d can never apply, because min_age is above max_age: correct one of them", s.Nr)
	case i >= 0:
		f.mistake("rule %d can never apply, because rule %d comes first and takes all its files: "+
			"change their order or their conditions", s.Nr, earlier[i].Nr)
	default:
		return true
	}
	return false
}

func (f *findings) reviewDestinations(p *Policy, used []*Rule) {
	names := p.Names()
	places := make([]string, len(names))
	for i, name := range names {
		places[i] = place(p.Destinations[name])
	}
	for i, name := range names {
		for j, other := range names {
			if places[i] == places[j] && j < i {
				f.mistake("destinations %s and %s have the same address, so their copies are lost together: "+
					"give each its own place", other, name)
				break
			}
			if places[i] != places[j] && strings.HasPrefix(places[i], places[j]) {
				f.mistake("destination %s is inside destination %s, so their copies are lost together: "+
					"give each its own place", name, other)
				break
			}
		}
		if used != nil && !slices.ContainsFunc(used, func(r *Rule) bool { return r.Rank(name) >= 0 }) {
			f.warn("no rule uses destination %s, so it gets no new copies: add it to the copies of a rule, "+
				"unless it only keeps old ones", name)
		}
	}
}

// place spells an address in one way, so that a place inside another one has that as a prefix.
func place(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "s3" {
		return strings.TrimSuffix(path.Clean(address), "/") + "/"
	}
	return fmt.Sprintf("%q %s/", ServerOf(u), path.Join(u.Host, u.Path))
}

// ServerOf spells the server of a bucket in one way. Without an endpoint in the address, a profile
// may name one.
func ServerOf(address *url.URL) string {
	options := address.Query()
	return cmp.Or(strings.ToLower(strings.TrimRight(options.Get("endpoint"), "/")), options.Get("profile"))
}
