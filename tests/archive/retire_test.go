// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// archiverWithHistory has a deleted file and an earlier version in its only destination.
func archiverWithHistory(t *testing.T) Archiver {
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Do(`mkdir ../old ../new; A init --to ../old .; setting keep_deleted '"forever"'
		echo deleted > deleted; echo first > changed; A run --now .; date +%FT%T.%N%:z > ../then
		rm deleted; echo second > changed; A run --now .; A dump .; A release changed`)
	return a
}

// TestRetireDestination follows both ways of the guide.
func TestRetireDestination(t *testing.T) {
	t.Run("move", func(t *testing.T) {
		page, err := os.ReadFile("../doc/guide/destinations.md")
		NoError(t, "read the guide", err)
		_, steps, _ := strings.Cut(string(page), "## Retire a destination")
		_, steps, _ = strings.Cut(steps, "```sh\n")
		steps, _, _ = strings.Cut(steps, "```")
		a := archiverWithHistory(t)
		dir := filepath.Dir(a.Mnt)
		places := strings.NewReplacer("/mnt/nas/archive", dir+"/old", "/mnt/new/archive", dir+"/new",
			"/mnt/archive", a.Mnt)
		a.Do(places.Replace(steps))
		a.Do(`rm -r ../old; A repack .; A undelete deleted; A undelete --at $(< ../then) --to then changed; A stage .
			says deleted cat deleted; says first cat then/changed; says second cat changed`)
	})
	t.Run("add", func(t *testing.T) {
		archiverWithHistory(t).Do(`
			sed -i "/^copy1 = /a new = \"${PWD%/*}/new\"" $policy
			setting copies '[{ to = "new" }, { to = "copy1", keep = "0" }]'; A init .; A run --now .; A repack .
			sed '/^copy1 = /d; s/, { to = "copy1"[^}]*}//' $policy > ../next
			says 'only destination copy1 has 2 ' A check --policy ../next .
			A undelete deleted; A run --now .
			says 'only destination copy1 has 1 .*"changed"' A check --policy ../next .
			setting keep_deleted '"0"'; A repack . # in place of the wait
			lacks copy1 A check --policy ../next .
			cp ../next $policy; rm -r ../old; lacks copy1 A check .
			A run --now .; A stage .; says deleted cat deleted; says second cat changed`)
	})
}
