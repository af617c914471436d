// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/base/text"
)

// differenceKind has the texts for one kind of difference between a source and the volume.
type differenceKind struct {
	name    string
	count   int64
	summary string // for the status; # stands for the count
	advice  string // empty if the kind does not stand in the way
}

func differenceKinds(n archive.DifferenceCounts) []differenceKind {
	const keep, giveUp = "keep the volume's with --keep", "give up with --give-up"
	return []differenceKind{
		{"incomplete", n.Incomplete, "an import is not complete", "import again, or " + giveUp + " --kind incomplete"},
		{"changed", n.Changed, "it has changed since its import", "make the source read-only, and import again"},
		{"failed", n.Failed, "# failed", "fix the cause and import again, or " + giveUp},
		{"conflict", n.Conflict, "# skipped for a conflict",
			"take the source's file with 'import --take PATTERN', or " + keep},
		{"skipped", n.Skipped, "# skipped", "copy the file yourself if you need it, and " + giveUp},
		{"hidden", n.Hidden, "# hidden by the same name", "import with --tar-dirs or under another path, or " + giveUp},
		{"unlisted", n.Unlisted, "# in no list", "import a list that names the object, or " + giveUp},
		{"vanished", n.Vanished, "# vanished",
			"remove the name with 'import --delete' or 'import --take PATTERN', or " + keep},
		{"absent", n.Absent, "# absent",
			"mount the file system and import again, remove the name with 'import --delete-absent', or " + keep},
		{"damaged", n.Damaged, "# damaged", "take the source's file with 'import --take PATTERN', or remove the file"},
		{"deleted", n.Deleted, "# deleted on the volume, which only the source may have", ""},
		{"excluded", n.Excluded, "# excluded", ""},
		{"settled", n.Settled, "# kept or given up", ""},
	}
}

func newArchiveReconcile() *cobra.Command {
	c := &cobra.Command{
		Use:   "reconcile [--keep] [--give-up] [--kind KIND] [--source NAME] [PATH...]",
		Short: "list and settle what keeps the source of an import from being switched off",
		Long: `List the sources again, and print how they differ from the volume at and below each PATH,
and how to settle each kind of difference. No file is changed.

--keep and --give-up accept these differences. A decision holds until the entry changes at
the source. If you give up a whole import, later changes are ignored until you repeat it.
To take the source's file instead, use 'scoutfs archive import --take'.`,
		Example: `  scoutfs archive reconcile /mnt/archive
  scoutfs archive reconcile --keep /mnt/archive/old/papers`,
	}
	var o archive.ReconcileOptions
	c.Flags().BoolVar(&o.Keep, "keep", false, "keep the volume's files: settle conflict, vanished and absent")
	c.Flags().BoolVar(&o.GiveUp, "give-up", false, "do without entries: settle failed, skipped, hidden and unlisted")
	c.Flags().StringVar(&o.Kind, "kind", "", "choose only the differences of this `KIND`")
	c.Flags().StringVar(&o.Source, "source", "", "choose only the differences of the source `NAME`")
	c.RunE = func(c *cobra.Command, args []string) error {
		var names []string
		for _, k := range differenceKinds(archive.DifferenceCounts{}) {
			names = append(names, k.name)
		}
		if o.Kind != "" && !slices.Contains(names, o.Kind) {
			return usagef("--kind must be one of %s", strings.Join(names, ", "))
		}
		if (o.Keep || o.GiveUp) && (len(args) == 0 || slices.Contains(args, "")) {
			return usagef("--keep and --give-up need a PATH")
		}
		o.Paths = args
		return onArchive(func(a *archiveCall) error { return a.reconcile(o) })(c, args)
	}
	return c
}

func (a *archiveCall) reconcile(o archive.ReconcileOptions) error {
	seen := make(map[string]bool)
	sources, err := a.Reconcile(a.ctx, o, func(d archive.Difference) {
		seen[d.Kind] = true
		a.print(struct {
			archive.Difference
			Raw []byte `json:"path_base64,omitempty"`
		}{d, notText([]byte(d.Path))}, "%-11s %s (%s)", d.Kind, text.SafeName(d.Path),
			text.SafeLine(strings.TrimSuffix(d.Source+": "+d.Why, ": ")))
	})
	if err != nil {
		return err
	}
	var page string
	for _, k := range differenceKinds(archive.DifferenceCounts{}) {
		if seen[k.name] && k.advice != "" {
			page += fmt.Sprintf("%-11s %s: %s\n", "to settle", k.name, k.advice)
		}
	}
	if slices.ContainsFunc(sources, func(s archive.SourceStatus) bool { return s.Files > 0 }) {
		page += "to settle   needed: wait for the copies, and stage the files whose rule has none\n"
	}
	if slices.ContainsFunc(sources, func(s archive.SourceStatus) bool { return s.IsUnchecked }) && o.Source == "" {
		page += "to settle   not listed: make the source readable, or remove it from the policy if it is retired\n"
	}
	page += cmp.Or(strings.ReplaceAll(describeSources(sources), seeReconcile, ""), "the policy has no sources")
	a.print(map[string]any{"sources": sources}, "%s", strings.TrimSuffix(page, "\n"))
	return nil
}

const seeReconcile = "; see 'scoutfs archive reconcile'"

func describeSources(list []archive.SourceStatus) string {
	var page strings.Builder
	for _, s := range list {
		line := "still needed"
		switch size := fmt.Sprintf("%s, %s", plural(s.Files, "file"), text.Size(s.Bytes)); {
		case s.CanSwitchOff:
			line = "no file depends on it, so it can be switched off"
		case s.IsUnchecked:
			line = "no file depends on it, but it was not listed again"
		case s.IsEstimate:
			line = "needed for at least " + size
		case s.Files > 0:
			line = "needed for " + size
		case s.SharesWith != "":
			line += ", since it shares its storage with source " + s.SharesWith
		case s.Arrived == 0 && s.Differences.Incomplete == 0:
			line += ", since the volume has no file from it"
		}
		var more string
		for _, k := range differenceKinds(s.Differences) {
			if k.count > 0 {
				more += "; " + strings.Replace(k.summary, "#", fmt.Sprint(k.count), 1)
			}
		}
		if s.IsUnchecked {
			more += "; changes and deleted files since " + s.AsOf.Local().Format(time.DateTime) + " are not known"
		}
		if more != "" {
			line += more + seeReconcile
		}
		fmt.Fprintf(&page, "%-11s %s (%s): %s\n", "source", s.Name, text.SafeName(s.Address), line)
	}
	return page.String()
}
