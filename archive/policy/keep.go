// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Stage is what a rule means for the files from some age on. Each copy with the setting keep adds a
// stage to its rule.
type Stage struct {
	Age     time.Duration
	Rule    *Rule    // the rule without the expired copies
	Expired []string // the destinations of the expired copies
}

// Stages returns the stages of the rule, by ascending age. A rule that keeps all its copies has
// none. The caller must not change the result.
func (r *Rule) Stages() []Stage { return r.stages }

// ruleText is the layout of a rule in the file.
type ruleText struct {
	Rule
	Copies      []copyText
	CheckReads  *bool     `toml:"check_reads"`
	KeepDeleted *keepTime `toml:"keep_deleted"`
}

type copyText struct {
	Copy
	Keep *keepTime
}

func (t *ruleText) rule(checksReads bool) Rule {
	r := t.Rule
	r.keepDeleted = t.KeepDeleted
	r.checksReads = *cmp.Or(t.CheckReads, &checksReads) && !r.NoArchive
	for _, c := range t.Copies {
		r.Copies = append(r.Copies, c.Copy)
		if c.Keep != nil && c.Keep.Duration < forever {
			r.stages = append(r.stages, Stage{Age: c.Keep.Duration, Expired: []string{c.To}})
		}
	}
	return r
}

// prepareStages checks the stages, and makes each one include those before it.
func (r *Rule) prepareStages() error {
	if len(r.stages) > 0 && len(r.stages) == len(r.Copies) {
		return errors.New("all its copies have keep, so none would be left: remove keep from one of them")
	}
	slices.SortStableFunc(r.stages, func(x, y Stage) int { return cmp.Compare(x.Age, y.Age) })
	var expired []string
	for i := range r.stages {
		s := &r.stages[i]
		to := s.Expired[0]
		if s.Age != 0 && s.Age <= r.Copies[r.Rank(to)].Age.Duration {
			return fmt.Errorf(`the copy in %s would go before it is made: set keep above its age, or to "0"`, to)
		}
		expired = append(expired, to)
		s.Expired = expired
	}
	r.deriveStages()
	return nil
}

// deriveStages must follow each change of the rule.
func (r *Rule) deriveStages() {
	for i := range r.stages {
		s, later := &r.stages[i], *r
		isExpired := func(c Copy) bool { return slices.Contains(s.Expired, c.To) }
		later.Copies = slices.DeleteFunc(slices.Clone(r.Copies), isExpired)
		s.Rule = &later
	}
}

// lasting returns the copies that never expire.
func (r *Rule) lasting() []Copy {
	if n := len(r.stages); n > 0 {
		return r.stages[n-1].Rule.Copies
	}
	return r.Copies
}

// KeepDeleted returns how long the deleted files and earlier versions of a rule stay. The rule may
// be nil.
func (p *Policy) KeepDeleted(r *Rule) time.Duration {
	if r != nil && r.keepDeleted != nil {
		return r.keepDeleted.Duration
	}
	return p.Maintenance.KeepDeleted.Duration
}
