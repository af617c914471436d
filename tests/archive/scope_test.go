// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"regexp"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// scopeChecks has a script for each archive command that takes a path of a volume. The directory a
// has one file, b has two, and c has four. Each command must keep to its paths, refuse them, or say
// that it works on the whole volume.
var scopeChecks = map[string]string{
	"verify": `says 'of 1 file' A verify a; says 'of 3 files' A verify a b; says 'of 2 files' A verify . b
		says 'of 7 files' A verify .; says 'of 7 files' A verify -p a; says 'of 2 files' A verify -p a b
		(cd a; says 'of 1 file' A verify .); refuses missing A verify missing a`,
	"scrub": `A stage .; says 'compared 1 file' A scrub a; says 'compared 3 files' A scrub a b
		says 'compared 2 files' A scrub . b; says 'compared 7 files' A scrub .; says 'compared 7 files' A scrub -p a`,
	"repack": `declined A repack --purge a; declined A repack -n a; A repack -n -p a; A repack -n .`,
	"cancel": `A release c; A stage --no-wait c; declined A cancel a all; says '^request' A status .
		says 'cancelled 4 files' A cancel -p a all; A cancel . all`,
	"init":           `declined A init --take-over --abandon a; warns A init`,
	"restore":        `refuses 'restore works on the whole volume' A restore --from ../one a`,
	"run":            `warns A run --once`,
	"dump":           `warns A dump`,
	"drill":          `warns A drill --sample 1`,
	"status":         `warns A status; (cd a; lacks warning A status)`,
	"top":            `warns A top`,
	"pause":          `declined A pause a; A pause -p a; A resume .`,
	"hold":           `says 'held 2 files' A hold a; lacks /a A hold --list b; chmod u+w b/1; A hold --lift a`,
	"resume":         `warns A resume`,
	"log":            `A release a b; soon says b/2 A log .; says a/1 A log a; lacks b/2 A log a`,
	"ls":             `both A ls; A stage .; lacks . A ls --unchecked .`,
	"audit":          `says 'copy1 +3 ' A audit --by user a b; says 'copy1 +1 ' A audit --by user a`,
	"check":          `both A check`,
	"manifest":       `both A manifest`,
	"stage":          `A release .; says 'staged 3 files' A stage a b; all released c`,
	"release":        `A stage .; says 'released 3 files' A release a b; all releasable c`,
	"versions":       `says a/1 A versions a/1; refuses 'accepts 1 arg' A versions a/1 b/1`,
	"undelete":       `lacks 'b/' A undelete -n --at now --to new a; refuses 'accepts 1 arg' A undelete a b`,
	"read-unchecked": `A stage a; says a1 A read-unchecked a/1; refuses 'accepts 1 arg' A read-unchecked a/1 b/1`,
	"accept":         `refuses missing A accept missing a; refuses missing A accept a missing`,
	"reconcile":      `refuses 'does not lead through' A reconcile a /proc`,
	"import":         `refuses 'accepts 2 arg' A import ../one a b`,

	"mount":            `true`, // these two take no path of a volume
	"test-destination": `true`,
}

const scopeShorthands = `declined() { refuses "only on the whole volume, and 'a' is no mount point" "$@"; }
warns() { says "whole volume, and not only on 'a'" "$@" a; lacks 'whole volume' "$@" .; lacks 'whole volume' "$@" -p a; }
both() { says a/1 "$@" a b; says b/2 "$@" a b; lacks c/1 "$@" a b; }
`

func TestArchiveCommandsKeepToTheirPaths(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`sed -i 's/^copies = /fixity = "sha256"\n&/' $policy
		mkdir a b c; for f in a/1 b/{1,2} c/{1,2,3,4}; do echo ${f/\//} > $f; done; A run --now .`)
	_, list, _ := strings.Cut(a.Do(`A --help`), "Available Commands:")
	commands := regexp.MustCompile(`(?m)^  ([a-z][a-z-]+) +\w`).FindAllStringSubmatch(list, -1)
	if len(commands) != len(scopeChecks) {
		t.Errorf("the help has the commands %q, and the table has %d", commands, len(scopeChecks))
	}
	for _, c := range commands {
		if scopeChecks[c[1]] == "" {
			t.Fatalf("the table does not say what archive %s does with a path", c[1])
		}
		a.Do(scopeShorthands + scopeChecks[c[1]])
	}
}
