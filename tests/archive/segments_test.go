// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"os"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// TestArchiverSegments also runs the recipe of the manual.
func TestArchiverSegments(t *testing.T) {
	page, err := os.ReadFile("../doc/guide/restore.md")
	NoError(t, "read the manual", err)
	_, recipe, _ := strings.Cut(string(page), "cd /srv/recovery/files\n")
	recipe, _, _ = strings.Cut(recipe, "\n\n")
	if !strings.Contains(recipe, "segments") {
		t.Fatal("the manual has no recipe")
	}
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(CutInto + `cut_into 2M; mkdir -p t/d; random 9000001 t/d/big; ln t/d/big t/link; random 100 t/small
		setfattr -n user.a -v b t/d/big; chown 7:8 t/d/big
		random 2500000 t/sparse; dd if=t/link of=t/sparse bs=1M seek=9 count=2 status=none; truncate -s 20M t/sparse
		A run --now .; says '^8$' sh -c 'ls ../one/segments | wc -l'
		mv t/link t/renamed; ln t/renamed t/link; A run --now .; cp -a t ../want
		mkdir ../plain; (cd ../plain; ` + strings.ReplaceAll(recipe, "/mnt/nas/archive", "../one") + `)
		rm -r ../plain/.scoutfs-archive
		diff -r ../plain/t ../want; diff <(cd ../want; describe d/big) <(cd ../plain/t; describe d/big)
		test $(stat -c %b ../plain/t/sparse) -lt 20000
		A release t; A verify .; A drill .; A stage t; diff -r t ../want`)
	a.ReplaceVolume()
	a.Do(`A restore --from ../two .`)
	a.Agent()
	a.Do(`diff -r t ../want`)
}
