// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import "slices"

// Forever is the value of keep_deleted = "forever".
const Forever = forever

// AllRules returns the rules in their order, and the default rule last.
func (p *Policy) AllRules() (list []*Rule) {
	for i := range p.Rules {
		list = append(list, &p.Rules[i])
	}
	return append(list, &p.defaultRule)
}

// Successions returns pairs of a rule of old and a rule of p that takes over files from it, as far
// as the conditions alone show that. So they also cover the files that are deleted.
func (p *Policy) Successions(old *Policy) (pairs [][2]*Rule) {
	before, after := old.reachable(), p.reachable()
	for _, s := range before {
		pairs = append(pairs, [2]*Rule{s.Rule, covering(after, s)})
	}
	for _, s := range after {
		pairs = append(pairs, [2]*Rule{covering(before, s), s.Rule})
	}
	return pairs
}

// reachable returns the scopes of the rules that can apply. The last one takes all files.
func (p *Policy) reachable() (list []scope) {
	all := scope{Rule: &p.defaultRule, size: anyValue, age: anyValue,
		path: newPatterns("", pathCovers), name: newPatterns("", nameCovers)}
	for _, s := range append(p.scopes(), all) {
		if !slices.ContainsFunc(list, func(earlier scope) bool { return earlier.includes(s) }) {
			list = append(list, s)
		}
	}
	return list
}

// covering returns the first of the reachable rules that matches all files of s.
func covering(reachable []scope, s scope) *Rule {
	for _, other := range reachable {
		if other.includes(s) || other.String() == s.String() {
			return other.Rule
		}
	}
	return reachable[len(reachable)-1].Rule
}
