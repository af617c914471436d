// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"maps"
	"math"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bmatcuk/doublestar/v4"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maintenance"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
)

// Review returns what leaves files with less protection than the author of the policy probably
// meant. It compares the policy, which may be that of [Archive.UsePolicy], with the volume and the
// destinations.
func (a *Archive) Review(ctx context.Context) ([]policy.Finding, error) {
	p := a.Dir.Policy()
	list, err := a.reviewRules(p)
	if err != nil {
		return nil, err
	}
	for _, f := range a.probe(ctx, p.Names(), destination.ProbeTime) {
		list = append(list, policy.Finding{Text: fmt.Sprintf("destination %s cannot be used, so it gets no copies and "+
			"serves no recalls: correct its name or address: %v", f.name, f.err)})
	}
	former, err := a.formerDestinations(ctx, p)
	for _, f := range former {
		list = append(list, f.findings()...)
		if f.use != state.Needed {
			list = append(list, a.reviewHistory(ctx, p, f.name)...)
		}
	}
	return list, err
}

// Downloads is about how many bytes the policy reads from a bucket in a year, by task. Recalls,
// repacks and the read-back of new copies come on top.
type Downloads struct {
	Destination string `json:"destination"`
	Verify      int64  `json:"verify_bytes"`
	Drill       int64  `json:"drill_bytes"`
	Dump        int64  `json:"dump_bytes"`
	ReadsBack   bool   `json:"reads_back"` // each new copy is read once
}

// YearlyDownloads returns an estimate for each bucket, by the copies of the last dump.
func (a *Archive) YearlyDownloads() (list []Downloads, _ error) {
	var s Status
	if err := a.addTotals(&s); err != nil {
		return nil, err
	}
	var files, bytes int64
	for _, t := range s.States {
		files += t.Files
		bytes = env.SumOf(bytes, t.Bytes)
	}
	p := a.Dir.Policy()
	for _, name := range p.Names() {
		u, err := url.Parse(p.Destinations[name])
		if err != nil || u.Scheme != "s3" {
			continue
		}
		d, err := maintenance.YearlyDownloads(a.Dir, name, bytes/max(files, 1))
		if err != nil {
			return nil, err
		}
		readsBack := !strings.EqualFold(u.Query().Get("verify"), "upload")
		list = append(list, Downloads{name, d.Verify, d.Drill, d.Dump, readsBack})
	}
	return list, nil
}

// reviewRules is the part of a review that asks no destination, and takes the same time in any
// volume.
func (a *Archive) reviewRules(p *policy.Policy) ([]policy.Finding, error) {
	list := append(p.Review(a.Env.Volume.Dir()), reviewClearText(p)...)
	for i := range p.Rules {
		r := &p.Rules[i]
		found, err := a.mayMatch(r)
		if err != nil {
			return nil, env.Wrap(err, "look for the path of rule %d", r.Nr)
		}
		if !found { // an exclusion that excludes nothing costs no file its copies
			list = append(list, policy.Finding{Warning: r.NoArchive, Text: fmt.Sprintf("rule %d: the path %q matches "+
				"nothing in the volume, so the rule is not used: correct it, or make the directory", r.Nr, r.Path)})
		}
	}
	return list, nil
}

// maxSearched is how many entries are compared with the pattern of a rule.
const maxSearched = 20_000

// mayMatch reports false if a rule's path surely matches no file or directory.
func (a *Archive) mayMatch(r *policy.Rule) (bool, error) {
	v, pattern, top := a.Env.Volume, path.Clean("/" + r.Path)[1:], r.Top()
	if pattern == "" {
		return true, nil
	}
	st, err := inode.Resolve(v, path.Clean(top))
	switch {
	case env.Is(err, unix.EXDEV, unix.ENOENT, unix.ESTALE, unix.ENOTDIR, unix.ELOOP, unix.ENAMETOOLONG, unix.EINVAL):
		return false, nil
	case err != nil || st.Type() == unix.S_IFLNK: // rules follow no link
		return false, err
	case top == "" && strings.Trim(pattern, "*/") == "", top != "" && doublestar.MatchUnvalidated(pattern, top):
		return true, nil
	}
	type directory struct {
		ino  format.Ino
		path string
	}
	depth, searched := strings.Count(pattern, "/"), 0
	if strings.Contains(pattern, "**") {
		depth = math.MaxInt
	}
	for todo := []directory{{st.Ino, top}}; len(todo) > 0; todo = todo[1:] {
		err := v.ReadDir(todo[0].ino, func(e client.DirEntry) error {
			name := path.Join(todo[0].path, e.Name)
			if name == container.Dir {
				return nil
			}
			if searched++; searched > maxSearched || doublestar.MatchUnvalidated(pattern, name) {
				return filepath.SkipAll
			}
			if e.Type == unix.S_IFDIR && strings.Count(name, "/") < depth {
				todo = append(todo, directory{e.Ino, name})
			}
			return nil
		})
		if err == filepath.SkipAll {
			return true, nil
		}
		if env.Ignore(err, unix.ENOENT, unix.ESTALE, unix.ENOTDIR) != nil {
			return false, err
		}
	}
	return false, nil
}

// failedProbe is a destination that cannot be used.
type failedProbe struct {
	name string
	err  error
}

// probe looks at all the destinations at once, and returns those that fail.
func (a *Archive) probe(ctx context.Context, names []string, limit time.Duration) []failedProbe {
	list := make([]failedProbe, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() { list[i] = failedProbe{name, a.Destinations.Probe(ctx, name, limit)} })
	}
	wg.Wait()
	return slices.DeleteFunc(list, func(f failedProbe) bool { return f.err == nil })
}

// former is a destination that the policy has lost.
type former struct {
	name    string
	use     state.Use
	example string // a file that needs it
}

func (f *former) findings() []policy.Finding {
	switch f.use {
	case state.Needed:
		return []policy.Finding{{Text: fmt.Sprintf("destination %s was renamed or removed, but files such as %q "+
			"have their only copy there: list it under its old name again", f.name, f.example)}}
	case state.Spare:
		return []policy.Finding{{Warning: true, Text: fmt.Sprintf("destination %s was renamed or removed, so "+
			"files have lost their copies there, and depend on their others: list it under its old name again, "+
			"unless you meant that", f.name)}}
	}
	return nil
}

// formerDestinations finds out what files have in the destinations that p has lost. It looks at
// files only if there are such destinations, and no agent has found that files can do without them.
func (a *Archive) formerDestinations(ctx context.Context, p *policy.Policy) (list []*former, _ error) {
	uses, err := a.Dir.Uses()
	if err != nil {
		return nil, err
	}
	counts, err := a.Destinations.Verifications() // an archive of release 0.2 has no notes of uses
	if err != nil {
		return nil, err
	}
	for _, c := range counts {
		if uses[c.Destination] == "" {
			uses[c.Destination] = state.Unknown
		}
	}
	if good, err := a.Dir.GoodPolicy(); err == nil {
		for name := range good.Destinations {
			uses[name] = state.Unknown
		}
	}
	open := make(map[string]*former)
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		if p.Destinations[name] != "" {
			continue
		}
		f := &former{name: name, use: uses[name]}
		if list = append(list, f); f.use == state.Unknown || f.use == state.Needed {
			f.use, open[name] = state.Unused, f
		}
	}
	if err := a.findUses(ctx, p, open); err != nil {
		return nil, env.Wrap(err, "look for copies in former destinations")
	}
	return list, nil
}

// findUses looks at files until it knows that all open destinations are needed.
func (a *Archive) findUses(ctx context.Context, p *policy.Policy, open map[string]*former) error {
	if len(open) == 0 {
		return nil
	}
	err := maintenance.EachInode(ctx, a.Env, a.Dir, a.Inodes, func(f *inode.File) error {
		noteUses(p, f, open)
		if len(open) == 0 {
			return filepath.SkipAll
		}
		return nil
	})
	return env.Ignore(err, filepath.SkipAll)
}

func noteUses(p *policy.Policy, f *inode.File, open map[string]*former) {
	isGood := func(name string) bool { return f.Trust(f.CopyAt(name)) > inode.Bad }
	for name, d := range open {
		switch {
		case !isGood(name):
		case slices.ContainsFunc(p.Names(), isGood):
			d.use = state.Spare
		default:
			d.use, d.example = state.Needed, f.Path()
			delete(open, name)
		}
	}
}

// reviewPause is how often an agent looks whether files still need a destination that the policy
// has lost.
const reviewPause = 10 * time.Minute

// reviewed is what an agent remembers of its last review.
type reviewed struct {
	text  string    // the text of the policy
	again time.Time // zero if only another policy needs another review
}

// review logs the findings of a policy that is new. The probes of the agent report destinations.
func (g *agent) review(ctx context.Context, last *reviewed) error {
	p := g.Dir.Policy()
	if p.Text == last.text && (last.again.IsZero() || time.Now().Before(last.again)) {
		return nil
	}
	start, isNew := time.Now(), p.Text != last.text
	*last = reviewed{p.Text, start.Add(reviewPause)} // in case it fails
	if isNew {
		list, err := g.reviewRules(p)
		g.logFindings(list)
		if err != nil {
			return err
		}
	}
	former, err := g.formerDestinations(ctx, p)
	if err != nil || g.Dir.Policy().Text != p.Text {
		return err
	}
	last.again = time.Time{}
	for _, f := range former {
		g.logFindings(f.findings())
		err = env.First(err, g.Dir.SetUses(f.use, f.name))
		if err != nil || f.use == state.Needed {
			last.again = time.Now().Add(max(reviewPause, 10*time.Since(start)))
		}
	}
	return err
}

func (a *Archive) logFindings(list []policy.Finding) {
	for _, f := range list {
		if f.Warning {
			a.Env.Log.Warn("the policy may protect less than you meant: "+f.Text, "policy", a.PolicyFile())
		} else {
			a.Env.Log.Error("the policy has a mistake: "+f.Text, "policy", a.PolicyFile())
		}
	}
}
