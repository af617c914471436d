// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"fmt"
	"io"
	"strings"

	"scoutfs/format"
)

// maxHiddenWarnings keeps a general rule from printing a line for each user's rule.
const maxHiddenWarnings = 10

// WarnHidden prints a warning for each pair of rules of which one was added and one hides the
// other. An exception to a general limit of the same total is intended, and gets no warning.
func WarnHidden(w io.Writer, added, all []format.QuotaRule) {
	_, all = format.SplitQuotaRules(all)
	SortRules(all)
	isAdded := make(map[format.QuotaRule]bool)
	for _, r := range added {
		isAdded[r] = true
	}
	warnings := 0
	for i := range all {
		if !isAdded[all[i]] {
			continue
		}
		for j := range all {
			greater, lesser := &all[min(i, j)], &all[max(i, j)]
			if i == j || j < i && isAdded[all[j]] || !hides(greater, lesser) {
				continue
			}
			warnings++
			if warnings > maxHiddenWarnings {
				fmt.Fprintln(w, "warning: further rules hide each other: see `scoutfs quota-list`")
				return
			}
			fmt.Fprintf(w, "warning: the rule '%s' hides the rule '%s', since only one applies where both match: "+
				"delete one with `scoutfs quota-del`\n",
				strings.TrimSpace(RuleText(greater)), strings.TrimSpace(RuleText(lesser)))
		}
	}
}

// hides reports whether the greater rule takes the place of the lesser one for all of its owners,
// or for some of them with a limit of something different.
func hides(greater, lesser *format.QuotaRule) bool {
	if !greater.CompetesWith(lesser) {
		return false
	}
	owners := format.QuotaOwners{0, 1 << 63, 1<<63 + 1, 1<<63 + 2} // these stand for any owner
	selectOwners(lesser, &owners)
	_, coversAll := greater.TotalFor(&owners)
	selectOwners(greater, &owners)
	total, _ := greater.TotalFor(&owners)
	hidden, overlaps := lesser.TotalFor(&owners)
	return coversAll || overlaps && (total != hidden || greater.RuleFlags != lesser.RuleFlags)
}

func selectOwners(r *format.QuotaRule, owners *format.QuotaOwners) {
	for i, source := range r.NameSource {
		if r.NameFlags[i]&format.QuotaSelect != 0 && int(source) < len(owners) {
			owners[source] = r.NameVal[i]
		}
	}
}
