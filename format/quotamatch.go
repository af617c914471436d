// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"iter"
	"slices"
)

// This file says which quota rules apply to an operation. See doc/reference/semantics.md#quota.

// The first parts of the totals that the agents of the archive keep. The second part is the source
// of the owner, and the third one is the owner.
const (
	ArchiveOnlineTotal = 7701
	ArchiveSizeTotal   = 7702
)

// QuotaOwners has the project, the user and the group of an operation, indexed by a rule's source.
type QuotaOwners [4]uint64

// TotalFor returns the total that r limits for some owners, and whether r selects them.
func (r *QuotaRule) TotalFor(owners *QuotaOwners) (name [3]uint64, matches bool) {
	name = r.NameVal
	for i, source := range r.NameSource {
		if source != QuotaLiteral && int(source) < len(owners) {
			name[i] = owners[source]
		}
		if r.NameFlags[i]&QuotaSelect != 0 && name[i] != r.NameVal[i] {
			return name, false
		}
	}
	return name, true
}

// family is the same for rules that compete. Each kind of the totals of the archive and of projects
// has a family of its own, and all other rules share one.
func (r *QuotaRule) family() [2]uint64 {
	first := r.NameVal[0]
	isLiteral := r.NameSource[0] == QuotaLiteral && r.NameSource[1] == QuotaLiteral
	if isLiteral && (first == ArchiveOnlineTotal || first == ArchiveSizeTotal || ProjectOf(r) != 0) {
		return [2]uint64{first, r.NameVal[1]}
	}
	return [2]uint64{}
}

// CompetesWith reports whether only the greater one of two rules applies where both match.
func (r *QuotaRule) CompetesWith(o *QuotaRule) bool { return r.Op == o.Op && r.family() == o.family() }

// ApplyingRules yields the rules that apply to some owners, with the totals that they limit. The
// rules must be sorted with the greatest first.
func ApplyingRules(rules []QuotaRule, owners *QuotaOwners) iter.Seq2[*QuotaRule, [3]uint64] {
	return func(yield func(*QuotaRule, [3]uint64) bool) {
		applying := make([]*QuotaRule, 0, 8)
		for i := range rules {
			r := &rules[i]
			name, matches := r.TotalFor(owners)
			if !matches || slices.ContainsFunc(applying, r.CompetesWith) {
				continue
			}
			applying = append(applying, r)
			if !yield(r, name) {
				return
			}
		}
	}
}
