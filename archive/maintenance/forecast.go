// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/copier"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
)

// Sum counts files and their bytes.
type Sum struct {
	Files int64 `json:"files"`
	Bytes int64 `json:"bytes"`
}

func (s *Sum) add(bytes int64) { s.Files, s.Bytes = s.Files+1, env.SumOf(s.Bytes, bytes) }

// Forecast is what a policy would do with the regular files as they are now.
type Forecast struct {
	Sum
	Destinations []*DestinationForecast `json:"destinations"`
	// Release has the online bytes that release_after frees. The files of ReleaseOnceCopied are old
	// enough too, but lack a copy.
	Release           Sum             `json:"release"`
	ReleaseOnceCopied Sum             `json:"release_once_copied"`
	Rules             []*RuleForecast `json:"rules"`
}

// DestinationForecast is the part of a [Forecast] for one destination.
type DestinationForecast struct {
	Name      string `json:"name"`
	Copy      Sum    `json:"copy"`
	CopyLater Sum    `json:"copy_later"` // the files are younger than the age of the copy
	Expire    Sum    `json:"expire"`
}

// RuleForecast has the files of one rule.
type RuleForecast struct {
	Rule string `json:"rule"`
	Sum
	KeepDeleted int64 `json:"keep_deleted_seconds"`
	// Former is the longest keep_deleted that the policy in force has for these files. It is 0
	// unless that is longer.
	Former int64 `json:"former_keep_deleted_seconds,omitempty"`
}

// forecaster adds files to a [Forecast].
type forecaster struct {
	Forecast
	env       *env.Env
	old, next *policy.Policy
	rules     map[*policy.Rule]*RuleForecast // the stages of a rule share its entry
}

// Foresee sums up what the policy of dir would do in place of old with the files at and below
// paths of the host, or with all files if there are none. r gets those that cannot be read.
func Foresee(ctx context.Context, e *env.Env, dir *state.Dir, inodes *inode.Table, old *policy.Policy,
	paths []string) (_ *Forecast, r env.Report, err error) {
	c := &forecaster{env: e, old: old, next: dir.Policy(), rules: make(map[*policy.Rule]*RuleForecast)}
	for _, name := range c.next.Names() {
		c.Destinations = append(c.Destinations, &DestinationForecast{Name: name})
	}
	for _, rule := range c.next.AllRules() {
		c.entry(rule, rule.String)
	}
	defaultRule := c.Rules[len(c.Rules)-1]
	for _, pair := range c.next.Successions(old) {
		c.succeed(c.rules[pair[1]], pair[0])
	}
	m := &Tasks{env: e, dir: dir, inodes: inodes}
	if len(paths) == 0 {
		err = walk{Tasks: m, report: &r, visit: c.add}.scan(ctx, inode.Moment{})
	} else {
		err = m.eachFile(ctx, paths, &r, c.add)
	}
	c.Rules = slices.DeleteFunc(c.Rules, func(x *RuleForecast) bool {
		return x == defaultRule && x.Files == 0 && x.Former == 0
	})
	return &c.Forecast, r, err
}

func (c *forecaster) entry(rule *policy.Rule, name func() string) *RuleForecast {
	if c.rules[rule] == nil {
		i := slices.IndexFunc(c.Rules, func(x *RuleForecast) bool { return x.Rule == name() })
		if i < 0 {
			i = len(c.Rules)
			c.Rules = append(c.Rules, &RuleForecast{Rule: name(), KeepDeleted: seconds(c.next.KeepDeleted(rule))})
		}
		c.rules[rule] = c.Rules[i]
	}
	return c.rules[rule]
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }

// succeed notes that a rule gets files from a rule of the policy in force, which may be nil.
func (c *forecaster) succeed(entry *RuleForecast, old *policy.Rule) {
	if keep := seconds(c.old.KeepDeleted(old)); old != nil && !old.NoArchive && keep > entry.KeepDeleted {
		entry.Former = max(entry.Former, keep)
	}
}

func (c *forecaster) add(f *inode.File) error {
	if f.Type() != unix.S_IFREG {
		return nil
	}
	now, entry := c.env.Now(), c.entry(f.Rule, f.RuleName)
	c.Sum.add(f.Size)
	entry.add(f.Size)
	c.succeed(entry, f.RuleAt(c.old, now))
	if f.Rule == nil || f.IsForeign() {
		return nil
	}
	for _, want := range f.Rule.Copies {
		if needs, waits := copier.NeedsData(c.env, f, want); waits {
			c.destination(want.To).CopyLater.add(f.Size)
		} else if needs {
			c.destination(want.To).Copy.add(f.Size)
		}
	}
	for _, expired := range f.Expired() {
		c.destination(expired.Destination).Expire.add(expired.Size)
	}
	if f.IsIdle(c.next, now) {
		if f.State() == inode.Releasable {
			c.Release.add(f.Online)
		} else if !f.NeedsDecision() {
			c.ReleaseOnceCopied.add(f.Online)
		}
	}
	return nil
}

// destination returns the entry of a destination that a rule names.
func (c *forecaster) destination(name string) *DestinationForecast {
	return c.Destinations[slices.IndexFunc(c.Destinations, func(d *DestinationForecast) bool { return d.Name == name })]
}
