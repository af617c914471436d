// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"slices"

	"scoutfs/btree/view"
	"scoutfs/format"
)

// uncountProjects marks the counts of all projects as unfinished. A file may have lost its blocks,
// its place in a tree or the xattr with which it counts, and then nothing need show its project.
func (p *Plan) uncountProjects() error {
	var rules []format.QuotaRule
	isTaken := make(map[format.Key]bool)
	note := func(it *view.Item) {
		isTaken[it.Key] = true
		if rule, ok := format.Load[format.QuotaRule](it.Value); ok {
			rules = append(rules, rule)
		}
	}
	if err := p.r.each(zoneSpan(format.ZoneQuota, format.ZoneQuota), note); err != nil {
		return err
	}
	for i := range p.r.rules {
		note(&p.r.rules[i])
	}
	projects, _ := format.SplitQuotaRules(rules)
	if len(projects) == 0 {
		return nil
	}
	for id, limits := range projects {
		if limits.Counting {
			continue
		}
		rule := format.CountingRule(id)
		value := format.Bytes(&rule)
		key := format.KeyQuota(format.Hash64(value), 0)
		for isTaken[key] {
			key.Third++
		}
		isTaken[key] = true
		p.edits = append(p.edits, view.Item{Key: key, Seq: p.r.seq, Value: value})
	}
	slices.SortFunc(p.edits, func(a, b view.Item) int { return a.Key.Compare(&b.Key) })
	p.Items = len(p.edits)
	p.Notes = append(p.Notes, "the usage of projects may be wrong after the salvage: mount the volume, and run "+
		"'scoutfs project recount' for each directory that 'scoutfs project list' shows as unfinished")
	return nil
}
