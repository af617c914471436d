// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"math"
	"strconv"
)

// This file says how the limits and the usage of projects are stored. It uses only quota
// rules and tagged xattrs, which every program for format version 2 knows. See
// doc/reference/semantics.md#project-limits.

// ProjectTotal is the first part of the names of the totals and rules of projects.
const ProjectTotal = 7703

// The second parts of these names. The third is the project.
const (
	totalUsage    = 1
	totalCounting = 2 // no xattr adds to this total, so its rule refuses nothing
	totalOffline  = 3 // its rule limits the sum of this total and of the usage
)

const (
	// ProjectUsagePrefix starts the names of the xattrs that have the bytes of an inode.
	ProjectUsagePrefix = "scoutfs.hide.srch.totl.project.7703.1."
	// ProjectTopXattr marks the top directory of a project. Its value is the project, in decimal.
	ProjectTopXattr = "scoutfs.hide.srch.project.top"
)

// NoProjectLimit is the limit that refuses nothing.
const NoProjectLimit = math.MaxUint64

// ProjectUsageXattr returns the name of the xattr with which an inode counts for a project.
func ProjectUsageXattr(id uint64) string { return ProjectUsagePrefix + strconv.FormatUint(id, 10) }

// ProjectUsageTotal returns the name of the total whose sum is the bytes of a project, and whose
// count is its inodes.
func ProjectUsageTotal(id uint64) [3]uint64 { return [3]uint64{ProjectTotal, totalUsage, id} }

// ProjectOfflineXattr returns the name of the xattr that has the offline bytes of a counted inode.
// Because of its prefix, earlier releases protect it too, and keep it out of their archives.
func ProjectOfflineXattr(id uint64) string {
	return ProjectUsagePrefix + "offline.7703.3." + strconv.FormatUint(id, 10)
}

// ProjectOfflineTotal returns the name of the total whose sum is the offline bytes of a project.
func ProjectOfflineTotal(id uint64) [3]uint64 { return [3]uint64{ProjectTotal, totalOffline, id} }

// ProjectUse is what counts for a project.
type ProjectUse struct {
	Bytes, Inodes uint64
	Total         uint64 // Bytes and the offline bytes
}

// ProjectLimits is what the rules say about a project. It limits the fields of [ProjectUse].
type ProjectLimits struct {
	Bytes, Inodes, Total uint64
	Counting             bool // the tree may still have inodes that are not counted
}

// NoProjectLimits returns the limits that refuse nothing.
func NoProjectLimits() ProjectLimits {
	return ProjectLimits{Bytes: NoProjectLimit, Inodes: NoProjectLimit, Total: NoProjectLimit}
}

func projectRule(kind, id uint64, op uint8, limit uint64) QuotaRule {
	r := QuotaRule{
		NameVal: [3]uint64{ProjectTotal, kind, id}, Op: op, Limit: limit,
		NameSource: [3]uint8{2: QuotaProj}, NameFlags: [3]uint8{2: QuotaSelect},
	}
	if op == QuotaOpInode {
		r.RuleFlags = QuotaCount
	}
	return r
}

// CountingRule returns the rule that marks the count of a project as unfinished.
func CountingRule(id uint64) QuotaRule {
	return projectRule(totalCounting, id, QuotaOpInode, NoProjectLimit)
}

// Rules returns the rules that store l, in the order in which they have to be added.
func (l ProjectLimits) Rules(id uint64) (rules []QuotaRule) {
	if l.Counting {
		rules = append(rules, CountingRule(id))
	}
	if l.Inodes != NoProjectLimit {
		rules = append(rules, projectRule(totalUsage, id, QuotaOpInode, l.Inodes))
	}
	if l.Total != NoProjectLimit {
		rules = append(rules, projectRule(totalOffline, id, QuotaOpData, l.Total))
	}
	return append(rules, projectRule(totalUsage, id, QuotaOpData, l.Bytes))
}

// ProjectOf returns the project whose limits r is a part of, or 0 for any other rule.
func ProjectOf(r *QuotaRule) uint64 {
	kind, id := r.NameVal[1], r.NameVal[2]
	isKnown := kind == totalUsage || kind == totalCounting || kind == totalOffline && r.Op == QuotaOpData
	if !isKnown || r.Clean() != projectRule(kind, id, r.Op, r.Limit) {
		return 0
	}
	return id
}

// SplitQuotaRules returns the limits of all projects, and the other rules. A project has two rules
// of a kind while its limit is being changed, and then the smaller limit applies.
func SplitQuotaRules(rules []QuotaRule) (projects map[uint64]ProjectLimits, others []QuotaRule) {
	for _, r := range rules {
		id := ProjectOf(&r)
		if id == 0 {
			others = append(others, r)
			continue
		}
		if projects == nil {
			projects = make(map[uint64]ProjectLimits)
		}
		l, ok := projects[id]
		if !ok {
			l = NoProjectLimits()
		}
		switch {
		case r.NameVal[1] == totalCounting:
			l.Counting = true
		case r.NameVal[1] == totalOffline:
			l.Total = min(l.Total, r.Limit)
		case r.Op == QuotaOpData:
			l.Bytes = min(l.Bytes, r.Limit)
		default:
			l.Inodes = min(l.Inodes, r.Limit)
		}
		projects[id] = l
	}
	return projects, others
}
