// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"

	"scoutfs/format"
)

// WarnUnkept prints a warning for each rule that can refuse nothing, because the volume has none of
// the totals that it names. A total of any user shows that a program keeps those of all users.
func WarnUnkept(w io.Writer, rules []format.QuotaRule, totals iter.Seq2[format.IocXattrTotal, error]) {
	rules = slices.DeleteFunc(slices.Clone(rules), func(r format.QuotaRule) bool {
		id := format.ProjectOf(&r) // a project without offline data lacks that total
		return id != 0 && (r.Limit == format.NoProjectLimit || r.NameVal == format.ProjectOfflineTotal(id))
	})
	for t, err := range totals {
		if err != nil {
			fmt.Fprintf(w, "warning: cannot read the totals to see whether the rules have an effect: %v\n", err)
			return
		}
		if rules = slices.DeleteFunc(rules,
			func(r format.QuotaRule) bool { return names(&r, t.Name) }); len(rules) == 0 {
			return
		}
	}
	for i := range rules {
		r := &rules[i]
		advice := "set scoutfs.totl xattrs on files, or limit a directory with `scoutfs project set`"
		switch r.NameVal[0] {
		case format.ArchiveOnlineTotal, format.ArchiveSizeTotal:
			advice = "set `by` in the section [quota] of the archive's policy, and run an agent"
		case format.ProjectTotal:
			advice = "run `scoutfs project set` or `scoutfs project recount` for the directory"
		}
		fmt.Fprintf(w, "warning: nothing keeps the total %s so far, so the rule '%s' has no effect: %s\n",
			totalName(r), strings.TrimSpace(RuleText(r)), advice)
	}
}

// isVariable reports whether part i of the rule's total may be that of any project, user or group.
func isVariable(r *format.QuotaRule, i int) bool {
	return r.NameSource[i] != format.QuotaLiteral && r.NameSource[i] <= format.QuotaGID &&
		r.NameVal[0] != format.ProjectTotal // each project is counted by itself
}

func names(r *format.QuotaRule, total [3]uint64) bool {
	for i, part := range total {
		if part != r.NameVal[i] && !isVariable(r, i) {
			return false
		}
	}
	return true
}

func totalName(r *format.QuotaRule) string {
	var parts [3]string
	for i, val := range r.NameVal {
		parts[i] = strconv.FormatUint(val, 10)
		if isVariable(r, i) && r.NameFlags[i]&format.QuotaSelect == 0 {
			parts[i] = [...]string{
				format.QuotaProj: "PROJECT", format.QuotaUID: "UID", format.QuotaGID: "GID",
			}[r.NameSource[i]]
		}
	}
	return strings.Join(parts[:], ".")
}
